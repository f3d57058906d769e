import static org.junit.Assert.*;

import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import java.security.PrivilegedExceptionAction;
import java.util.Arrays;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.tools.DFSck;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.hadoop.security.token.Token;
import org.junit.Before;
import org.junit.BeforeClass;
import org.junit.Test;

/** Clients with integrity or privacy, at two gateways. test_protection.py records their traffic and searches it for the marker. */
public class ProtectionTests extends Fixture {
    static final String MARKER = "confidential-marker";
    private static final byte[] CONTENT = MARKER.repeat(70_000).getBytes();

    @BeforeClass public static void logIn() throws IOException {
        Users.logInAsSuperuser();
    }

    @Override DistributedFileSystem newClient() throws IOException {
        return (DistributedFileSystem) FileSystem.newInstance(Users.protectedConfiguration());
    }

    @Before public void share() throws IOException {
        fs.setPermission(dir, new FsPermission("777"));
        file = new Path(dir, MARKER);
        fs.delete(file, false);
    }

    private static <T> T as(UserGroupInformation user, PrivilegedExceptionAction<T> action) throws Exception {
        return user.doAs(action);
    }

    private Token<?> tokenOfAnn() throws Exception {
        return as(Users.logIn("ann"), () -> newClient().getDelegationToken("yarn"));
    }

    /** Writes a file while its first gateway is killed, and uses it. */
    private Void useFile() throws Exception {
        DistributedFileSystem own = newClient();
        try (FSDataOutputStream out = own.create(file, true, 4096, (short) 2, MIB)) {
            out.write(CONTENT, 0, 100_000);
            out.hflush();
            control("kill " + portOf(out));
            out.write(CONTENT, 100_000, CONTENT.length - 100_000);
        } finally {
            control("restart");
        }
        assertArrayEquals(CONTENT, read(own, file));
        assertNotNull(own.getFileChecksum(file));
        // The call is longer than the buffer of SASL.
        assertFails("InvalidPathException", () -> own.getClient().getFileInfo("/" + MARKER.repeat(5000)));
        // The block token of a short file holds its content.
        try (FSDataOutputStream out = own.create(file)) { out.write(MARKER.getBytes()); }
        assertEquals(MARKER, new String(read(own, file)));
        assertEquals("ann", own.getFileStatus(file).getOwner());
        return null;
    }

    @Test public void ticketSurvivesAKilledGateway() throws Exception {
        as(Users.logIn("ann"), this::useFile);
    }

    @Test public void tokenSurvivesAKilledGateway() throws Exception {
        Token<?> token = tokenOfAnn();
        Files.write(java.nio.file.Path.of(System.getProperty("test.password")), token.getPassword());
        token.setService(fs.getDelegationToken("yarn").getService());
        as(Users.withToken(token), this::useFile);
    }

    @Test public void weakerClientsAreRefused() throws Exception {
        Configuration plain = Users.protectedConfiguration();
        plain.set("hadoop.rpc.protection", "authentication");
        plain.setInt("dfs.client.failover.max.attempts", 1);
        plain.setInt("ipc.client.connect.max.retries.on.sasl", 0);
        assertThrows(IOException.class, () -> as(Users.logIn("ann"), () -> FileSystem.newInstance(plain).exists(dir)));
        if (System.getProperty("test.protection").equals("privacy")) {
            Configuration withoutAes = Users.protectedConfiguration();
            withoutAes.unset("dfs.encrypt.data.transfer.cipher.suites");
            withoutAes.setInt("dfs.client.block.write.retries", 0);
            assertThrows(IOException.class, () -> { try (FSDataOutputStream out = FileSystem.newInstance(withoutAes).create(file)) { out.write(CONTENT); } });
        }
    }

    @Test public void secureWebHdfsAndFsckAcceptTickets() throws Exception {
        Configuration conf = Users.protectedConfiguration();
        URI uri = URI.create(conf.get("test.webhdfs"));
        as(Users.logIn("ann"), () -> {
            try (FileSystem web = FileSystem.newInstance(uri, conf)) {
                try (FSDataOutputStream out = web.create(file)) { out.write(CONTENT, 0, 1000); }
                assertArrayEquals(Arrays.copyOf(CONTENT, 1000), read(web, file));
                assertEquals("SWEBHDFS delegation", web.getDelegationToken("yarn").getKind().toString());
            }
            return null;
        });
        conf.set("dfs.http.policy", "HTTPS_ONLY");
        conf.set("dfs.namenode.https-address.ashlar.hd1", uri.getAuthority());
        conf.set("dfs.namenode.https-address.ashlar.hd2", uri.getAuthority());
        java.util.concurrent.Callable<org.apache.hadoop.util.Tool> fsck = () -> new DFSck(conf);
        assertTrue(as(UserGroupInformation.getLoginUser(), () -> output(0, fsck, dir.toString())).contains("is HEALTHY"));
    }
}
