import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.Arrays;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataInputStream;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileStatus;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.hadoop.security.token.Token;

/** A client without Kerberos, which has the token in HADOOP_TOKEN. It answers each line `COMMAND ARGUMENT` with one line. */
public class TokenClient {
    private static final byte[] CONTENT = "0123456789".repeat(100_000).getBytes();
    private static FSDataInputStream opened;

    private static String run(FileSystem fs, String command, String argument) throws IOException {
        switch (command) {
            case "write":
                try (FSDataOutputStream out = fs.create(new Path(argument))) { out.write(CONTENT); }
                return "ok";
            case "open":
                opened = fs.open(new Path(argument));
                return "ok";
            case "read":
                byte[] bytes = new byte[Integer.parseInt(argument)];
                opened.readFully(0, bytes);
                return Arrays.equals(bytes, Arrays.copyOf(CONTENT, bytes.length)) ? "ok" : "wrong content";
            case "owner":
                FileStatus status = fs.getFileStatus(new Path(argument));
                return status.getOwner();
            case "token":
                Token<?> token = new Token<>();
                token.decodeFromUrlString(argument);
                UserGroupInformation.getCurrentUser().addToken(token.getService(), token);
                return "ok";
            default:
                throw new IllegalArgumentException(command);
        }
    }

    public static void main(String[] arguments) throws IOException {
        FileSystem fs = FileSystem.get(new Configuration());
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ", 2);
            try {
                System.out.println(run(fs, words[0], words[1]));
            } catch (IOException error) {
                System.out.println("failed: " + error.toString().replace('\n', ' '));
            }
        }
    }
}
