import java.io.IOException;
import java.security.PrivilegedExceptionAction;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.security.UserGroupInformation;

/** Makes one call with the marker, which a proxy may alter or repeat. The argument is `ticket` or `token`. */
public class TamperedClient {
    public static void main(String[] arguments) throws Exception {
        Users.logInAsSuperuser();
        Configuration conf = Users.protectedConfiguration();
        conf.setInt("dfs.client.failover.max.attempts", 1);
        conf.setInt("dfs.client.retry.max.attempts", 0);
        conf.setInt("ipc.client.connect.max.retries.on.sasl", 0);
        UserGroupInformation user = UserGroupInformation.getLoginUser();
        if (arguments[0].equals("token")) user = Users.withToken(FileSystem.newInstance(conf).getDelegationToken("yarn"));
        try {
            user.doAs((PrivilegedExceptionAction<Boolean>) () -> FileSystem.newInstance(conf).mkdirs(new Path("/" + ProtectionTests.MARKER)));
        } catch (IOException error) {
            // The original of a repeated call may succeed.
            System.out.println("the call has failed: " + error.getMessage());
        }
    }
}
