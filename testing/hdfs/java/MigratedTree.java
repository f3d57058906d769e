import static org.junit.Assert.*;

import java.net.URI;
import java.util.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.*;
import org.apache.hadoop.hdfs.DistributedFileSystem;

/** The tree /data in HDFS. Arguments: `create`, `change`, or `compare` and the URI of its copy. */
public class MigratedTree {
    private static final Path TOP = new Path("/data");

    private static void write(FileSystem fs, String name, int length) throws Exception {
        try (FSDataOutputStream out = fs.create(new Path(TOP, name), true, 4096, (short) 3, Fixture.MIB)) { out.write(Fixture.random(length)); }
    }

    private static void create(DistributedFileSystem fs) throws Exception {
        fs.mkdirs(new Path(TOP, "coded"));
        fs.setOwner(TOP, "ann", "staff");
        fs.enableErasureCodingPolicy("XOR-2-1-1024k");
        fs.setErasureCodingPolicy(new Path(TOP, "coded"), "XOR-2-1-1024k");
        write(fs, "coded/file", 3 * Fixture.MIB + 1);
        Configuration conf = new Configuration();
        conf.set("dfs.checksum.type", "CRC32");
        write(FileSystem.newInstance(conf), "crc32", Fixture.MIB + 5);
        for (String name : List.of("table/day=1/part", "table/day=2/part", "appended", "removed")) write(fs, name, 70_000);
        write(fs, "table/_SUCCESS", 0);
        fs.setOwner(new Path(TOP, "table"), "ben", "users");
        fs.setPermission(new Path(TOP, "table"), new FsPermission("1770"));
        fs.modifyAclEntries(new Path(TOP, "table"), AclEntry.parseAclSpec("user:cat:r-x,default:group:audio:r-x", true));
        fs.setXAttr(new Path(TOP, "crc32"), "user.origin", "go".getBytes());
        fs.allowSnapshot(TOP);
        fs.createSnapshot(TOP, "older");
    }

    private static void change(DistributedFileSystem fs) throws Exception {
        fs.rename(new Path(TOP, "table/day=1"), new Path(TOP, "table/day=0"));
        fs.delete(new Path(TOP, "removed"), false);
        write(fs, "table/day=3/part", 80_000);
        write(fs, "coded/second", Fixture.MIB + 1);
        try (FSDataOutputStream out = fs.append(new Path(TOP, "appended"))) { out.write(1); }
    }

    private static List<String> describe(FileSystem fs, Path directory) throws Exception {
        List<String> lines = new ArrayList<>();
        for (FileStatus entry : fs.listStatus(directory)) {
            Path path = entry.getPath();
            String content = entry.isFile() ? entry.getModificationTime() + " " + Arrays.hashCode(Fixture.read(fs, path)) : "";
            lines.add(String.join(" ", path.toUri().getPath(), "" + entry.getPermission(), "" + fs.getAclStatus(path), "" + fs.listXAttrs(path), content));
            if (entry.isDirectory()) lines.addAll(describe(fs, path));
        }
        return lines;
    }

    public static void main(String[] arguments) throws Exception {
        DistributedFileSystem fs = Fixture.client();
        switch (arguments[0]) {
            case "create" -> create(fs);
            case "change" -> change(fs);
            default -> assertEquals(String.join("\n", describe(fs, TOP)), String.join("\n", describe(FileSystem.get(URI.create(arguments[1]), fs.getConf()), TOP)));
        }
    }
}
