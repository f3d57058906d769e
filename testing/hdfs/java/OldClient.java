import java.io.IOException;
import java.net.URI;
import java.util.Arrays;
import java.util.Random;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.AclEntry;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.util.VersionInfo;

/** Uses RPC and WebHDFS with the API of Hadoop 2.10, which later versions also have. */
public class OldClient {
    private static int checks;

    private static void check(boolean holds, String claim) {
        if (!holds) throw new AssertionError(claim);
        checks++;
    }

    private static byte[] read(FileSystem fs, Path path) throws IOException {
        try (FSDataInputStream in = fs.open(path)) { return in.readAllBytes(); }
    }

    private static void use(FileSystem fs, DistributedFileSystem admin, Path top) throws Exception {
        byte[] content = new byte[(2 << 20) + 7];
        new Random(1).nextBytes(content);
        Path file = new Path(top, "a/file");
        try (FSDataOutputStream out = fs.create(file, false, 4096, (short) 1, 1 << 20)) {
            out.write(content, 0, 1000);
            out.hsync();
            out.write(content, 1000, 1 << 20);
        }
        try (FSDataOutputStream out = fs.append(file)) { out.write(content, 1000 + (1 << 20), content.length - 1000 - (1 << 20)); }
        check(Arrays.equals(content, read(fs, file)), "the content is read back");
        try (FSDataInputStream in = fs.open(file)) {
            in.seek(content.length - 1);
            check((byte) in.read() == content[content.length - 1] && in.read() == -1, "a reader seeks");
        }
        check(fs.getFileBlockLocations(file, 0, content.length).length == 3, "the file has three blocks");
        check(fs.listFiles(top, true).next().getBlockLocations().length == 3, "a listing has their locations");
        check(fs.getFileChecksum(file).equals(admin.getFileChecksum(file)), "both protocols have one checksum");
        check(fs.getContentSummary(top).getLength() == content.length, "the summary has its length");
        fs.modifyAclEntries(file, AclEntry.parseAclSpec("user:nobody:r--", true));
        check(fs.getFileStatus(file).getPermission().getAclBit() && fs.getAclStatus(file).getEntries().size() == 2, "an ACL is kept");
        fs.setXAttr(file, "user.a", new byte[] {1});
        check(fs.getXAttr(file, "user.a")[0] == 1, "an attribute is kept");
        admin.allowSnapshot(top);
        Path snapshot = fs.createSnapshot(top, "one");
        check(fs.truncate(file, 5) && fs.rename(file, new Path(top, "moved")), "the file is truncated and renamed");
        check(Arrays.equals(content, read(fs, new Path(snapshot, "a/file"))), "the snapshot keeps the content");
        check(admin.getSnapshotDiffReport(top, "one", "").toString().contains("./a/file -> ./moved"), "the difference has the rename");
        check(Trash.moveToAppropriateTrash(fs, fs.makeQualified(new Path(top, "moved")), fs.getConf()), "the gateway enables the trash");
        check(fs.delete(new Path(top, "a"), true) && fs.listStatus(top).length == 0, "the directory is empty");
    }

    public static void main(String[] arguments) throws Exception {
        Configuration conf = new Configuration();
        DistributedFileSystem rpc = (DistributedFileSystem) FileSystem.get(conf);
        use(rpc, rpc, new Path("/rpc-" + VersionInfo.getVersion()));
        use(FileSystem.get(URI.create(conf.get("test.webhdfs")), conf), rpc, new Path("/web-" + VersionInfo.getVersion()));
        System.out.println("Hadoop " + VersionInfo.getVersion() + ": " + checks + " checks passed");
    }
}
