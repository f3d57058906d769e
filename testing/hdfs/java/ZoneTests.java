import static org.junit.Assert.*;

import java.io.IOException;
import java.net.URI;
import java.util.Arrays;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.tools.CryptoAdmin;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.hadoop.tools.DistCp;
import org.junit.Before;
import org.junit.Test;
import org.junit.function.ThrowingRunnable;

/** Encryption zones. test_zones.py creates the keys, an encrypted /user, and /locked/file under a disabled key. */
public class ZoneTests extends Fixture {
    private final byte[] content = random(MIB + 1000);
    private FileSystem web;
    private Path zone;
    private Path secret;

    @Before public void createZone() throws Exception {
        web = FileSystem.get(URI.create(fs.getConf().get("test.webhdfs")), fs.getConf());
        zone = new Path(dir, "zone");
        secret = new Path(zone, "sub/secret");
        fs.mkdirs(zone);
        crypto("-createZone", "-keyName", "sales", "-path", zone.toString());
        write(secret, content);
        write(file, content);
    }

    private static String crypto(String... arguments) throws Exception {
        return output(0, () -> new CryptoAdmin(new Configuration()), arguments);
    }

    private static void assertRefused(String message, ThrowingRunnable action) {
        IOException error = assertThrows(IOException.class, action);
        assertTrue(error.toString(), error.getMessage().contains(message));
    }

    @Test public void zonesAreListedAndFound() throws Exception {
        assertTrue(crypto("-listZones").matches("(?s).*" + zone + " +sales.*"));
        assertTrue(fs.getFileStatus(new Path(zone, ".Trash")).getPermission().getStickyBit());
        fs.allowSnapshot(zone);
        Path preserved = new Path(fs.createSnapshot(zone), "sub/secret");
        for (Path path : List.of(zone, secret, preserved, new Path(zone, "missing/file"))) {
            assertEquals("sales", fs.getEZForPath(path).getKeyName());
            assertEquals(zone.toString(), fs.getEnclosingRoot(path).toUri().getPath());
        }
        assertNull(fs.getEZForPath(file));
        assertNull(fs.getClient().getFileInfo(secret.toString()).getFileEncryptionInfo());
        for (FileSystem client : List.of(fs, web)) {
            assertTrue(client.getFileStatus(zone).isEncrypted() && client.listStatus(secret.getParent())[0].isEncrypted());
            assertFalse(client.getFileStatus(file).isEncrypted());
            assertArrayEquals(content, read(client, preserved));
            assertEquals(client.getFileChecksum(file), client.getFileChecksum(secret));
        }
    }

    @Test public void invalidZonesAreRefused() throws Exception {
        Path empty = new Path(dir, "empty");
        fs.mkdirs(empty);
        assertRefused("typo", () -> fs.createEncryptionZone(empty, "typo"));
        assertRefused("disabled", () -> fs.createEncryptionZone(empty, "locked"));
        assertRefused("key name", () -> fs.createEncryptionZone(empty, ""));
        assertRefused("non-empty", () -> fs.createEncryptionZone(dir, "sales"));
        assertRefused("for a file", () -> fs.createEncryptionZone(file, "sales"));
        assertRefused("already", () -> fs.createEncryptionZone(zone, "homes"));
        assertRefused("admin policy", () -> fs.createEncryptionZone(new Path("/"), "sales"));
        DistributedFileSystem nobody = client(UserGroupInformation.createRemoteUser("nobody"));
        assertRefused("Superuser", () -> nobody.createEncryptionZone(empty, "sales"));
        assertRefused("Superuser", () -> nobody.listEncryptionZones().hasNext());
        assertEquals("sales", nobody.getEZForPath(secret).getKeyName());
        assertNull(fs.getEZForPath(empty));
    }

    @Test public void plaintextEntersAZoneOnlyAsACopy() throws Exception {
        Path copy = new Path(zone, "copy");
        assertRefused("can't be moved", () -> fs.rename(file, zone));
        assertRefused("can't be moved", () -> fs.rename(file, copy, Options.Rename.NONE));
        assertFails("IOException", () -> fs.concat(secret, new Path[] {file}));
        Configuration conf = new Configuration();
        conf.set("hadoop.tmp.dir", System.getProperty("java.io.tmpdir"));
        conf.set("mapreduce.jobtracker.staging.root.dir", "${hadoop.tmp.dir}/staging");
        output(0, () -> new DistCp(conf, null), "-pb", file.toString(), copy.toString());
        assertTrue(fs.getFileStatus(copy).isEncrypted());
        fs.concat(secret, new Path[] {copy});
        assertTrue(fs.rename(secret, dir));
        assertArrayEquals(content, Arrays.copyOfRange(read(fs, new Path(dir, "secret")), content.length, 2 * content.length));
    }

    @Test public void contentWithoutAccessIsRefusedButListed() throws Exception {
        Path raw = new Path("/.reserved/raw" + secret);
        for (FileSystem client : List.of(fs, web)) {
            assertArrayEquals(content, read(client, new Path("/.reserved/raw" + file)));
            assertRefused("omit /.reserved/raw", () -> read(client, raw));
            assertRefused("omit /.reserved/raw", () -> client.append(raw).close());
            assertRefused("omit /.reserved/raw", () -> client.create(raw.suffix("-new/file")).close());
            assertRefused("disabled", () -> read(client, new Path("/locked/file")));
            assertFails("AccessControlException", () -> client.create(new Path("/locked/new")).close());
        }
        assertTrue(fs.listLocatedStatus(new Path("/locked")).next().isEncrypted());
    }

    @Test public void treeMovesToATrashWithAnotherKeyAndBack() throws Exception {
        Path trashed = new Path("/user/root/.Trash/Current" + secret.getParent());
        for (FileSystem client : List.of(fs, web)) {
            shell("-rm", "-r", client.makeQualified(secret.getParent()).toString());
            assertTrue(fs.rename(trashed, zone));
            assertArrayEquals(content, read(fs, secret));
            assertEquals(zone.toString(), fs.getEZForPath(secret).getPath());
        }
        String provider = "-Dhadoop.security.key.provider.path=jceks://file" + System.getProperty("java.io.tmpdir") + "/keys";
        shell(provider, "-Dfs.hdfs.impl.disable.cache=true", "-rm", "-r", secret.getParent().toString());
        assertArrayEquals(content, read(fs, new Path(zone, ".Trash/root/Current" + secret)));
    }

    @Test public void manyShortFlushesAreReadable() throws Exception {
        try (FSDataOutputStream out = create(secret)) {
            for (int end = 7; end <= 280; end += 7) {
                out.write(content, end - 7, 7);
                out.hflush();
                assertArrayEquals(Arrays.copyOf(content, end), read(fs, secret));
            }
        }
    }
}
