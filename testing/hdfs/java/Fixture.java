import static org.junit.Assert.*;

import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.security.PrivilegedExceptionAction;
import java.util.Random;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.DFSOutputStream;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.ipc.RemoteException;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.hadoop.util.Tool;
import org.apache.hadoop.util.ToolRunner;
import org.junit.Before;
import org.junit.Rule;
import org.junit.function.ThrowingRunnable;
import org.junit.rules.TestName;
import org.junit.rules.Timeout;

/** Gives each test a client of its own and an empty working directory. */
public abstract class Fixture {
    static final int MIB = 1 << 20;
    private static final BufferedReader REPLIES = new BufferedReader(new InputStreamReader(System.in));

    @Rule public final TestName name = new TestName();
    @Rule public final Timeout timeout = Timeout.seconds(240);
    DistributedFileSystem fs;
    Path dir;
    Path file;

    @Before public void connect() throws IOException {
        fs = newClient();
        dir = new Path("/" + name.getMethodName());
        file = new Path(dir, "file");
        assertTrue(fs.mkdirs(dir));
    }

    DistributedFileSystem newClient() throws IOException {
        return client();
    }

    static DistributedFileSystem client() throws IOException {
        return (DistributedFileSystem) FileSystem.newInstance(new Configuration());
    }

    static DistributedFileSystem client(UserGroupInformation user) throws Exception {
        return user.doAs((PrivilegedExceptionAction<DistributedFileSystem>) Fixture::client);
    }

    static byte[] random(int length) {
        byte[] bytes = new byte[length];
        new Random(length).nextBytes(bytes);
        return bytes;
    }

    /** Creates a file with blocks of 1 MiB. */
    FSDataOutputStream create(Path path) throws IOException {
        return fs.create(path, true, 4096, fs.getDefaultReplication(path), MIB);
    }

    void write(Path path, byte[] content) throws IOException {
        try (FSDataOutputStream out = create(path)) { out.write(content); }
    }

    static byte[] read(FileSystem fs, Path path) throws IOException {
        try (InputStream in = fs.open(path)) { return in.readAllBytes(); }
    }

    /** Returns the simple name of an exception as the server has sent it. */
    static String classOf(Throwable error) {
        String name = error instanceof RemoteException remote ? remote.getClassName() : error.getClass().getName();
        return name.substring(name.lastIndexOf('.') + 1);
    }

    static void assertFails(String exception, ThrowingRunnable action) {
        Exception error = assertThrows(Exception.class, action);
        assertEquals(error.toString(), exception, classOf(error));
    }

    /** Runs a program of Hadoop, checks its exit status, and returns its output. */
    static String output(int status, java.util.concurrent.Callable<Tool> program, String... arguments) throws Exception {
        PrintStream original = System.out;
        ByteArrayOutputStream output = new ByteArrayOutputStream();
        System.setOut(new PrintStream(output));
        try {
            int actual = ToolRunner.run(program.call(), arguments);
            assertEquals(String.join(" ", arguments) + "\n" + output, status, actual);
        } finally {
            System.setOut(original);
        }
        return output.toString();
    }

    static String shell(String... arguments) throws Exception {
        return output(0, () -> new FsShell(new Configuration()), arguments);
    }

    /** Sends a command to the script that runs this class, and waits until it is done. */
    static void control(String command) throws IOException {
        System.out.println("\nCONTROL " + command);
        assertEquals("done", REPLIES.readLine());
    }

    static int portOf(FSDataOutputStream out) {
        return ((DFSOutputStream) out.getWrappedStream()).getPipeline()[0].getXferPort();
    }

    /** Polls as HBase does. The timeout of the test is the deadline. */
    static void recoverLease(DistributedFileSystem fs, Path path) throws Exception {
        if (fs.recoverLease(path)) return;
        while (!fs.isFileClosed(path)) Thread.sleep(100);
    }
}
