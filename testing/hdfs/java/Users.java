import java.io.IOException;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.hadoop.security.token.Token;

/** The users of a cluster with Kerberos. */
final class Users {
    static UserGroupInformation logIn(String name) throws IOException {
        return UserGroupInformation.loginUserFromKeytabAndReturnUGI(name, new Configuration().get("test.keytab"));
    }

    static void logInAsSuperuser() throws IOException {
        UserGroupInformation.loginUserFromKeytab("hdfs", new Configuration().get("test.keytab"));
    }

    /** Returns a user as a task has it: with a token, and without a ticket. */
    static UserGroupInformation withToken(Token<?> token) {
        UserGroupInformation user = UserGroupInformation.createRemoteUser("task");
        user.addToken(token);
        return user;
    }

    /** Returns the configuration of a client with the level in the system property test.protection. */
    static Configuration protectedConfiguration() {
        Configuration conf = new Configuration();
        String level = System.getProperty("test.protection");
        conf.set("hadoop.rpc.protection", level);
        conf.set("dfs.data.transfer.protection", System.getProperty("test.data.protection", level));
        conf.set("dfs.encrypt.data.transfer.cipher.suites", "AES/CTR/NoPadding");
        return conf;
    }
}
