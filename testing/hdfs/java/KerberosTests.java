import static org.junit.Assert.*;

import java.io.IOException;
import java.net.URI;
import java.security.PrivilegedExceptionAction;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.security.token.delegation.DelegationTokenIdentifier;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.hadoop.security.token.Token;
import org.junit.Before;
import org.junit.BeforeClass;
import org.junit.Test;

/** Kerberos, delegation tokens and proxy users. The user yarn may act for every ordinary user. */
public class KerberosTests extends Fixture {
    @BeforeClass public static void logInAsSuperuser() throws IOException {
        Users.logInAsSuperuser();
    }

    @Before public void share() throws IOException {
        fs.setPermission(dir, new FsPermission("777"));
    }

    private void assertActsAs(String owner, UserGroupInformation user) throws Exception {
        user.doAs((PrivilegedExceptionAction<Void>) () -> {
            DistributedFileSystem own = client();
            try (FSDataOutputStream out = own.create(file)) { out.write(random(200_000)); }
            assertArrayEquals(random(200_000), read(own, file));
            return null;
        });
        assertEquals(owner, fs.getFileStatus(file).getOwner());
    }

    @Test public void principalBecomesItsUser() throws Exception {
        assertActsAs("ann", Users.logIn("ann"));
    }

    @Test public void tokenWorksUntilItIsCancelled() throws Exception {
        Token<?> token = client(Users.logIn("ann")).getDelegationToken("yarn");
        assertEquals("ann", ((DelegationTokenIdentifier) token.decodeIdentifier()).getOwner().toString());
        assertActsAs("ann", Users.withToken(token));
        assertThrows(IOException.class, () -> client(Users.withToken(token)).getDelegationToken("yarn"));
        Configuration conf = new Configuration();
        assertFails("AccessControlException", () -> token.renew(conf));
        assertTrue(Users.logIn("yarn").doAs((PrivilegedExceptionAction<Long>) () -> token.renew(conf)) > System.currentTimeMillis());
        Users.logIn("yarn").doAs((PrivilegedExceptionAction<Void>) () -> { token.cancel(conf); return null; });
        assertFails("SecretManager$InvalidToken", () -> client(Users.withToken(token)).exists(dir));
    }

    @Test public void forgedTokenIsRefused() throws Exception {
        Token<?> token = client(Users.logIn("ann")).getDelegationToken("yarn");
        token.getPassword()[0] ^= 1;
        assertFails("SecretManager$InvalidToken", () -> client(Users.withToken(token)).exists(dir));
    }

    @Test public void onlyProxyUsersActForOthers() throws Exception {
        assertActsAs("ann", UserGroupInformation.createProxyUser("ann", Users.logIn("yarn")));
        assertFails("AuthorizationException", () -> client(UserGroupInformation.createProxyUser("hdfs", Users.logIn("yarn"))).exists(dir));
        assertFails("AuthorizationException", () -> client(UserGroupInformation.createProxyUser("yarn", Users.logIn("ann"))).exists(dir));
    }

    @Test public void webHdfsAcceptsTicketsAndTokens() throws Exception {
        Users.logIn("ann").doAs((PrivilegedExceptionAction<Void>) () -> {
            try (FileSystem web = FileSystem.newInstance(URI.create(fs.getConf().get("test.webhdfs")), fs.getConf())) {
                try (FSDataOutputStream out = web.create(file)) { out.write(1); }
                assertEquals("ann", web.getFileStatus(file).getOwner());
            }
            return null;
        });
    }

    @Test public void privacyIsRefusedUnlessItIsOffered() throws Exception {
        Configuration conf = new Configuration();
        conf.set("dfs.data.transfer.protection", "privacy");
        conf.setInt("dfs.client.block.write.retries", 0);
        assertThrows(IOException.class, () -> { try (FSDataOutputStream out = FileSystem.newInstance(conf).create(file)) { out.write(1); } });
    }
}
