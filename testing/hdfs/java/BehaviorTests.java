import static org.junit.Assert.*;

import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import java.util.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.*;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.client.HdfsDataOutputStream;
import org.apache.hadoop.hdfs.protocol.*;
import org.apache.hadoop.hdfs.web.WebHdfsFileSystem;
import org.apache.hadoop.ipc.Client;
import org.apache.hadoop.security.UserGroupInformation;
import org.junit.Test;

/** Behavior of HDFS that the contract tests leave out. These tests also pass against HDFS itself. */
public class BehaviorTests extends Fixture {
    private static DistributedFileSystem unprivileged() throws Exception {
        return client(UserGroupInformation.createRemoteUser("nobody"));
    }

    private WebHdfsFileSystem web() throws IOException {
        return (WebHdfsFileSystem) FileSystem.get(URI.create(fs.getConf().get("test.webhdfs")), fs.getConf());
    }

    @Test public void everyFlushIsVisibleToNewReaders() throws Exception {
        byte[] content = random(2 * MIB + 700);
        try (FSDataOutputStream out = create(file)) {
            int start = 0;
            for (int end : new int[] {1, 511, 513, 20_000, 70_000, 70_001, 75_000, MIB, MIB + 1, MIB + 9, content.length}) {
                out.write(content, start, end - start);
                if (end % 2 == 0) out.hsync(); else out.hflush();
                assertArrayEquals(Arrays.copyOf(content, end), read(client(), file));
                assertArrayEquals(Arrays.copyOf(content, end), read(web(), file));
                start = end;
            }
        }
        assertEquals(3, fs.getFileBlockLocations(file, 0, content.length).length);
    }

    @Test public void filesAroundTheLimitsOfShortWritesCanBeAppendedTo() throws Exception {
        for (int length : new int[] {16_384, 16_385, 65_536, MIB, MIB + 1, 7 * MIB + 1}) {
            byte[] content = random(length + 777);
            try (FSDataOutputStream out = fs.create(file)) { out.write(content, 0, length); }
            try (FSDataOutputStream out = fs.append(file)) { out.write(content, length, 777); }
            assertArrayEquals(content, read(fs, file));
        }
    }

    @Test public void shortFileIsWrittenAfterItsDirectoryBecomesPrivate() throws Exception {
        fs.mkdirs(dir);
        fs.setPermission(dir, new FsPermission((short) 0777));
        byte[] content = random(65_536);
        try (FSDataOutputStream out = unprivileged().create(file, (short) 1)) {
            fs.setPermission(dir, new FsPermission((short) 0700));
            out.write(content);
            out.hflush();
            fs.setPermission(dir, new FsPermission((short) 0777));
        }
        assertArrayEquals(content, read(fs, file));
    }

    @Test public void hsyncUpdatesTheLengthOnRequest() throws Exception {
        try (FSDataOutputStream out = create(file)) {
            for (int round = 1; round <= 5; round++) {
                out.write(random(50_000));
                ((HdfsDataOutputStream) out).hsync(EnumSet.of(HdfsDataOutputStream.SyncFlag.UPDATE_LENGTH));
                assertEquals(round * 50_000, fs.getFileStatus(file).getLen());
            }
        }
    }

    @Test public void writeOnlyFileCanBeContinued() throws Exception {
        write(file, new byte[10]);
        fs.setPermission(file, new FsPermission("622"));
        try (FSDataOutputStream out = unprivileged().append(file)) {
            for (int round = 0; round < 2; round++) {
                out.write(new byte[100_000]);
                ((HdfsDataOutputStream) out).hsync(EnumSet.of(HdfsDataOutputStream.SyncFlag.UPDATE_LENGTH));
            }
        }
        assertArrayEquals(new byte[200_010], read(fs, file));
    }

    @Test public void appendsAndTruncationsKeepUnalignedContent() throws Exception {
        byte[] content = random(3 * MIB);
        write(file, new byte[0]);
        int start = 0;
        for (int end : new int[] {5, 777, 100_003, 2 * MIB + 9, content.length}) {
            try (FSDataOutputStream out = fs.append(file)) { out.write(content, start, end - start); }
            start = end;
        }
        try (FSDataInputStream in = fs.open(file)) {
            Random random = new Random(1);
            for (int round = 0; round < 50; round++) {
                int offset = random.nextInt(content.length);
                byte[] part = new byte[random.nextInt(Math.min(content.length - offset, 300_000))];
                in.readFully(offset, part);
                assertArrayEquals(Arrays.copyOfRange(content, offset, offset + part.length), part);
            }
        }
        assertFails("HadoopIllegalArgumentException", () -> fs.truncate(file, content.length + 1));
        if (!fs.truncate(file, 100_001)) while (!fs.isFileClosed(file)) Thread.sleep(100);
        assertArrayEquals(Arrays.copyOf(content, 100_001), read(fs, file));
    }

    @Test public void recoverLeaseFencesTheWriterAndKeepsItsFlushedBytes() throws Exception {
        for (int length : new int[] {300, 300_000}) {
            FSDataOutputStream out = create(file);
            for (int third = 0; third < 3; third++) {
                out.write(random(length), third * length / 3, length / 3);
                out.hflush();
            }
            DistributedFileSystem other = client();
            assertFails("AlreadyBeingCreatedException", () -> other.append(file));
            assertFails("AlreadyBeingCreatedException", () -> other.create(file, false));
            assertEquals(file.toString(), fs.listOpenFiles(EnumSet.of(OpenFilesIterator.OpenFilesType.ALL_OPEN_FILES), dir.toString()).next().getFilePath());
            recoverLease(other, file);
            assertThrows(IOException.class, () -> { out.write(1); out.close(); });
            assertArrayEquals(random(length), read(other, file));
            other.append(file).close();
        }
    }

    @Test public void overwritingAnOpenFileFencesItsWriter() throws Exception {
        FSDataOutputStream out = create(file);
        client().create(file, true).close();
        assertFails("FileNotFoundException", () -> { out.write(1); out.close(); });
        assertEquals(0, fs.getFileStatus(file).getLen());
    }

    @Test public void repeatedCallIsAppliedOnce() throws Exception {
        ClientProtocol protocol = fs.getClient().getNamenode();
        write(file, new byte[1]);
        int call = Client.nextCallId();
        // The proxy without retries keeps the id that is set here.
        ClientProtocol direct = (ClientProtocol) ((org.apache.hadoop.io.retry.RetryInvocationHandler<?>)
            java.lang.reflect.Proxy.getInvocationHandler(protocol)).getProxyProvider().getProxy().proxy;
        for (int attempt = 0; attempt < 2; attempt++) {
            Client.setCallIdAndRetryCount(call, attempt, null);
            assertTrue(direct.delete(file.toString(), false));
            write(file, new byte[1]);
        }
        Client.setCallIdAndRetryCount(call, 2, null);
        assertTrue(direct.delete(file.toString(), false) && fs.exists(file));
    }

    @Test public void permissionsAreEnforced() throws Exception {
        write(file, new byte[1]);
        fs.setPermission(file, new FsPermission("600"));
        DistributedFileSystem other = unprivileged();
        assertFails("AccessControlException", () -> other.open(file));
        assertFails("AccessControlException", () -> other.delete(file, false));
        assertFails("AccessControlException", () -> other.setOwner(file, "nobody", null));
        assertFails("AccessControlException", () -> other.allowSnapshot(dir));
        fs.modifyAclEntries(file, AclEntry.parseAclSpec("user:nobody:r--", true));
        assertEquals(1, read(other, file).length);
    }

    @Test public void readOnlyFileCanBeWrittenByItsCreator() throws Exception {
        fs.setOwner(dir, "nobody", null);
        for (int length : new int[] {10, 200_000}) {
            Path path = new Path(dir, "f" + length);
            try (FSDataOutputStream out = FileSystem.create(unprivileged(), path, new FsPermission("444"))) { out.write(random(length)); }
            assertArrayEquals(random(length), read(fs, path));
        }
    }

    @Test public void aclsAreEditedAndInherited() throws Exception {
        fs.modifyAclEntries(dir, AclEntry.parseAclSpec("user:nobody:rwx,default:user:nobody:rw-", true));
        assertEquals("user:nobody:rwx,group::r-x,default:user::rwx,default:user:nobody:rw-,default:group::r-x,default:mask::rwx,default:other::r-x",
            AclEntry.aclSpecToString(fs.getAclStatus(dir).getEntries()));
        write(file, new byte[0]);
        assertTrue(fs.getFileStatus(file).hasAcl());
        assertEquals("rw-rw-r--", fs.getFileStatus(file).getPermission().toString());
        assertFails("AclException", () -> fs.modifyAclEntries(file, AclEntry.parseAclSpec("default:user:nobody:r--", true)));
        fs.removeAcl(dir);
        assertEquals(List.of(), fs.getAclStatus(dir).getEntries());
        assertEquals("rwxr-xr-x", fs.getFileStatus(dir).getPermission().toString());
    }

    @Test public void extendedAttributesAreKept() throws Exception {
        fs.setXAttr(dir, "user.one", new byte[] {1});
        assertThrows(IOException.class, () -> fs.setXAttr(dir, "user.one", new byte[0], EnumSet.of(XAttrSetFlag.CREATE)));
        assertEquals(List.of("user.one"), fs.listXAttrs(dir));
        assertArrayEquals(new byte[] {1}, fs.getXAttrs(dir).get("user.one"));
        fs.removeXAttr(dir, "user.one");
        assertThrows(IOException.class, () -> fs.getXAttr(dir, "user.one"));
    }

    @Test public void quotasHaveTheirOwnExceptions() throws Exception {
        fs.setQuota(dir, 2, MIB / 2);
        assertFails("DSQuotaExceededException", () -> write(file, new byte[1]));
        assertFails("NSQuotaExceededException", () -> fs.mkdirs(new Path(dir, "second")));
        QuotaUsage usage = fs.getQuotaUsage(dir);
        assertEquals(List.of(2L, 2L, MIB / 2L), List.of(usage.getFileAndDirectoryCount(), usage.getQuota(), usage.getSpaceQuota()));
    }

    @Test public void snapshotsKeepContentAndReportDifferences() throws Exception {
        write(file, random(100_000));
        write(new Path(dir, "old/gone"), new byte[1]);
        assertFails("SnapshotException", () -> fs.createSnapshot(dir, "one"));
        assertFalse(fs.getFileStatus(dir).isSnapshotEnabled());
        fs.allowSnapshot(dir);
        assertTrue(fs.getFileStatus(dir).isSnapshotEnabled() && web().getFileStatus(dir).isSnapshotEnabled());
        assertEquals(1, Arrays.stream(fs.listStatus(dir.getParent())).filter(FileStatus::isSnapshotEnabled).count());
        Path one = fs.createSnapshot(dir, "one");
        fs.delete(new Path(dir, "old/gone"), false);
        fs.rename(new Path(dir, "old"), new Path(dir, "new"));
        write(new Path(dir, "new/added"), new byte[1]);
        try (FSDataOutputStream out = fs.append(file)) { out.write(1); }
        fs.createSnapshot(dir, "two");
        assertArrayEquals(random(100_000), read(fs, new Path(one, "file")));
        assertEquals(List.of("+\t./old/added", "-\t./old/gone", "M\t.", "M\t./file", "M\t./old", "R\t./old -> ./new"),
            lines(fs.getSnapshotDiffReport(dir, "one", "two")));
        assertEquals(2, fs.getSnapshotListing(dir).length);
        assertEquals(one, web().getSnapshotListing(dir)[0].getFullPath());
        assertEquals(dir, fs.getSnapshottableDirListing()[0].getFullPath());
        assertFails("SnapshotAccessControlException", () -> fs.delete(new Path(one, "file"), false));
        assertFails("SnapshotException", () -> fs.delete(dir, true));
        assertFails("SnapshotException", () -> fs.renameSnapshot(dir, "one", "two"));
        fs.renameSnapshot(dir, "one", "first");
        assertArrayEquals(random(100_000), read(fs, new Path(dir, ".snapshot/first/file")));
        fs.deleteSnapshot(dir, "first");
        fs.deleteSnapshot(dir, "two");
        fs.disallowSnapshot(dir);
    }

    private static List<String> lines(SnapshotDiffReport report) {
        return report.getDiffList().stream().map(Object::toString).sorted().toList();
    }

    @Test public void subdirectoryOfASnapshotIsCompared() throws Exception {
        Path table = new Path(dir, "table");
        for (String path : List.of("table/kept", "table/leaving", "table/old", "arriving", "other")) write(new Path(dir, path), new byte[1]);
        fs.allowSnapshot(dir);
        fs.createSnapshot(dir, "one");
        fs.rename(new Path(table, "old"), new Path(table, "new"));
        fs.rename(new Path(table, "leaving"), new Path(dir, "left"));
        fs.rename(new Path(dir, "arriving"), new Path(table, "arrived"));
        fs.delete(new Path(dir, "other"), false);
        fs.createSnapshot(dir, "two");
        List<String> expected = List.of("+\t./arrived", "-\t./leaving", "M\t.", "R\t./old -> ./new");
        assertEquals(expected, lines(fs.getSnapshotDiffReport(table, "one", "two")));
        assertEquals(expected, lines(fs.getSnapshotDiffReport(table, "one", "")));
        assertEquals(expected, lines(web().getSnapshotDiffReport(table, "one", "two")));
        assertEquals(List.of("+\t./leaving", "-\t./arrived", "M\t.", "R\t./new -> ./old"), lines(fs.getSnapshotDiffReport(table, "two", "one")));
        assertEquals(1, fs.snapshotDiffReportListingRemoteIterator(table, "one", "two").next().getModifyList().size());
        assertFails("SnapshotException", () -> fs.getSnapshotDiffReport(table, "one", "missing"));
        fs.deleteSnapshot(dir, "one");
        fs.deleteSnapshot(dir, "two");
        fs.disallowSnapshot(dir);
    }

    @Test public void pathCanBeginAtAnInode() throws Exception {
        Path byInode = new Path("/.reserved/.inodes/" + ((HdfsFileStatus) fs.getFileStatus(dir)).getFileId());
        write(new Path(byInode, "a/file"), random(100));
        assertTrue(fs.mkdirs(new Path(byInode, "b")) && fs.rename(new Path(byInode, "a/file"), new Path(byInode, "b")));
        assertTrue(fs.delete(new Path(byInode, "a"), false));
        assertArrayEquals(random(100), read(fs, new Path(dir, "b/file")));
        assertEquals(1, fs.listStatus(byInode).length);
    }

    @Test public void newEntriesInheritTheGroupAndParentsTheirModes() throws Exception {
        fs.setOwner(dir, null, "staff");
        fs.setPermission(dir, new FsPermission("1737"));
        Configuration conf = new Configuration();
        conf.set("fs.permissions.umask-mode", "077");
        for (String uri : List.of(fs.getUri().toString(), conf.get("test.webhdfs"))) {
            FileSystem user = UserGroupInformation.createRemoteUser("nobody").doAs(
                (java.security.PrivilegedExceptionAction<FileSystem>) () -> FileSystem.newInstance(URI.create(uri), conf));
            user.mkdirs(new Path(dir, "a/b"));
            user.create(new Path(dir, "c/file")).close();
            List<String> found = new ArrayList<>();
            for (String path : List.of("a", "a/b", "c", "c/file")) {
                FileStatus status = fs.getFileStatus(new Path(dir, path));
                found.add(status.getGroup() + " " + status.getPermission());
            }
            assertEquals(uri, List.of("staff rwx------", "staff rwx------", "staff rwx-wxrwx", "staff rw-------"), found);
            assertTrue(fs.delete(new Path(dir, "a"), true) && fs.delete(new Path(dir, "c"), true));
        }
    }

    @Test public void writePermissionIsNeededToOverwriteButNotToMove() throws Exception {
        write(file, new byte[1]);
        fs.mkdirs(new Path(dir, "moved"));
        fs.setPermission(dir, new FsPermission("777"));
        DistributedFileSystem user = unprivileged();
        assertFails("AccessControlException", () -> user.create(file, true));
        assertTrue(user.mkdirs(new Path(dir, "own")) && user.rename(new Path(dir, "moved"), new Path(dir, "own")));
    }

    @Test public void attributesOfAStickyDirectoryNeedItsOwner() throws Exception {
        fs.setPermission(dir, new FsPermission("777"));
        unprivileged().setXAttr(dir, "user.a", new byte[1]);
        fs.setPermission(dir, new FsPermission("1777"));
        assertFails("AccessControlException", () -> unprivileged().setXAttr(dir, "user.b", new byte[1]));
        assertFails("AccessControlException", () -> unprivileged().removeXAttr(dir, "user.a"));
    }

    @Test public void writePermissionSufficesToSetTimes() throws Exception {
        write(file, new byte[1]);
        assertFails("AccessControlException", () -> unprivileged().setTimes(file, 5000, -1));
        fs.setPermission(file, new FsPermission("666"));
        unprivileged().setTimes(file, 5000, -1);
        assertEquals(5000, fs.getFileStatus(file).getModificationTime());
    }

    @Test public void checksumHasTheFormatOfTheWriter() throws Exception {
        Configuration conf = new Configuration();
        conf.set("dfs.checksum.type", "CRC32");
        conf.setInt("dfs.bytes-per-checksum", 1024);
        conf.set("dfs.checksum.combine.mode", "COMPOSITE_CRC");
        FileSystem writer = FileSystem.newInstance(conf);
        try (FSDataOutputStream out = writer.create(file, new FsPermission("444"), false, 4096, (short) 1, MIB, null)) { out.write(random(MIB + 700)); }
        java.util.zip.CRC32 crc = new java.util.zip.CRC32();
        crc.update(random(MIB + 700));
        assertEquals(String.format("COMPOSITE-CRC32:0x%08x", crc.getValue()), writer.getFileChecksum(file).toString());
        assertEquals("MD5-of-1024MD5-of-1024CRC32", fs.getFileChecksum(file).getAlgorithmName());
        assertEquals(fs.getFileChecksum(file), web().getFileChecksum(file));
        assertEquals(Map.of(), fs.getXAttrs(file));
    }

    @Test public void longDirectoriesAreListedInPages() throws Exception {
        java.util.stream.IntStream.range(0, 1100).parallel().forEach(index -> {
            try { fs.mkdirs(new Path(dir, "d" + index)); } catch (IOException error) { throw new AssertionError(error); }
        });
        assertEquals(1100, fs.listStatus(dir).length);
        int count = 0;
        for (var pages = fs.batchedListStatusIterator(List.of(dir, new Path(dir, "d1"), dir)); pages.hasNext(); ) count += pages.next().get().size();
        assertEquals(2200, count);
    }

    /** The expected values are those that HDFS 3.4.2 returns. */
    @Test public void checksumsEqualThoseOfHdfs() throws Exception {
        write(file, random(2 * MIB + 700));
        String expected = "MD5-of-2048MD5-of-512CRC32C:ecc439eadd761aa44ad179c072c608f5";
        assertEquals(expected, fs.getFileChecksum(file).toString());
        assertEquals(expected, web().getFileChecksum(file).toString());
        Configuration conf = new Configuration();
        conf.set("dfs.checksum.combine.mode", "COMPOSITE_CRC");
        java.util.zip.CRC32C crc = new java.util.zip.CRC32C();
        crc.update(random(2 * MIB + 700));
        assertEquals(String.format("COMPOSITE-CRC32C:0x%08x", crc.getValue()), FileSystem.newInstance(conf).getFileChecksum(file).toString());
    }

    @Test public void hadoopsWebHdfsClientWorks() throws Exception {
        FileSystem web = web();
        Path path = new Path(dir, "a b+c%d");
        try (FSDataOutputStream out = web.create(path)) { out.write(random(300_000), 0, 100); }
        try (FSDataOutputStream out = web.append(path)) { out.write(random(300_000), 100, 299_900); }
        assertArrayEquals(random(300_000), read(web, path));
        assertEquals(path.getName(), web.listStatus(dir)[0].getPath().getName());
        assertEquals(300_000, web.getContentSummary(dir).getLength());
        web.setXAttr(path, "user.one", new byte[] {0, -1});
        assertArrayEquals(new byte[] {0, -1}, web.getXAttr(path, "user.one"));
        web.modifyAclEntries(path, AclEntry.parseAclSpec("user:nobody:r--", true));
        assertEquals(fs.getAclStatus(path), web.getAclStatus(path));
        web.setStoragePolicy(path, "HOT");
        assertEquals("HOT", web.getStoragePolicy(path).getName());
        assertTrue(web.getAllStoragePolicies().contains(web.getStoragePolicy(path)));
        web.unsetStoragePolicy(path);
        assertFails("FileNotFoundException", () -> web.getFileStatus(file));
        assertTrue(web.rename(path, file) && web.delete(file, false));
    }

    @Test public void shellCommandsWork() throws Exception {
        java.nio.file.Path local = Files.writeString(Files.createTempFile("hdfs", null), "text\n");
        String path = file.toString();
        shell("-put", local.toString(), path);
        shell("-appendToFile", local.toString(), path);
        shell("-cp", "-p", path, dir + "/copy");
        shell("-chmod", "640", path);
        shell("-chown", "nobody", path);
        shell("-setrep", "-w", "1", path);
        shell("-touch", "-m", "-t", "20200102:030405", path);
        assertEquals("text\ntext\n", shell("-cat", dir + "/copy"));
        assertEquals("640 nobody 10", shell("-stat", "%a %u %b", path).strip());
        assertTrue(shell("-ls", "-R", dir.toString()).contains("2020-01-02 03:04 " + path));
        assertEquals(List.of("1", "2", "20"), List.of(shell("-count", dir.toString()).strip().split("\\s+")).subList(0, 3));
        assertTrue(shell("-df").contains("hdfs://") && fs.getStatus().getRemaining() > 0 && fs.getDataNodeStats().length > 0);
        shell("-D", "fs.trash.interval=60", "-rm", path);
        assertTrue(fs.exists(Path.mergePaths(new Path(fs.getTrashRoot(file), "Current"), file)));
        Files.delete(local);
    }
}
