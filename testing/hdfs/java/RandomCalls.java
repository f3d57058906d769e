import java.net.URI;
import java.util.*;
import java.util.concurrent.Callable;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.hdfs.DistributedFileSystem;

/** Sends the same random calls to two file systems, and compares results and exception classes. Arguments: two URIs, seed, count. */
public class RandomCalls {
    private static final String[] OPERATIONS = {
        "mkdirs", "mkdir", "create", "overwrite", "append", "rename", "rename2", "replace", "delete", "deleteTree", "status", "list", "read",
        "summary", "chmod", "setReplication", "setTimes", "truncate", "isFileClosed", "setXAttr", "getXAttr",
    };

    private static Path path(Random random) {
        StringBuilder path = new StringBuilder("/random");
        for (int depth = random.nextInt(3); depth >= 0; depth--) path.append('/').append("abc".charAt(random.nextInt(3)));
        return new Path(path.toString());
    }

    private static Object write(FSDataOutputStream out, int length) throws Exception {
        try (out) { out.write(Fixture.random(length)); }
        return "written";
    }

    private static String describe(FileStatus status) {
        return status.getPath().getName() + " " + status.isDirectory() + " " + status.getLen();
    }

    private static Object run(DistributedFileSystem fs, String operation, Path path, Path other, int number) throws Exception {
        switch (operation) {
            case "mkdirs": return fs.mkdirs(path);
            case "mkdir": return fs.mkdir(path, FsPermission.getDirDefault());
            case "create": return write(fs.create(path, false), number);
            case "overwrite": return write(fs.createNonRecursive(path, true, 4096, (short) 1, 1 << 20, null), number);
            case "append": return write(fs.append(path), number);
            case "rename": return fs.rename(path, other);
            case "rename2": fs.rename(path, other, Options.Rename.NONE); break;
            case "replace": fs.rename(path, other, Options.Rename.OVERWRITE); break;
            case "delete": return fs.delete(path, false);
            case "deleteTree": return fs.delete(path, true);
            case "status": return describe(fs.getFileStatus(path));
            case "list": return Arrays.stream(fs.listStatus(path)).map(RandomCalls::describe).toList();
            case "read": return Arrays.hashCode(Fixture.read(fs, path));
            case "summary": return fs.getContentSummary(path).toString(false);
            case "chmod": fs.setPermission(path, new FsPermission((short) (0700 | number & 077))); return fs.getFileStatus(path).getPermission();
            case "setReplication": return fs.setReplication(path, (short) 1);
            case "setTimes": fs.setTimes(path, number, -1); return fs.getFileStatus(path).getModificationTime();
            case "truncate": return fs.truncate(path, number % 2 == 0 ? 0 : 1 << 30);
            case "isFileClosed": return fs.isFileClosed(path);
            case "setXAttr": fs.setXAttr(path, "user.a", new byte[] {(byte) number}); break;
            default: return Arrays.toString(fs.getXAttr(path, "user.a"));
        }
        return "done";
    }

    private static String outcome(Callable<Object> call) {
        try {
            return call.call().toString();
        } catch (Exception error) {
            return Fixture.classOf(error);
        }
    }

    public static void main(String[] arguments) throws Exception {
        Configuration conf = new Configuration();
        DistributedFileSystem first = (DistributedFileSystem) FileSystem.get(URI.create(arguments[0]), conf);
        DistributedFileSystem second = (DistributedFileSystem) FileSystem.get(URI.create(arguments[1]), conf);
        Random random = new Random(Long.parseLong(arguments[2]));
        Map<String, String> differences = new TreeMap<>();
        for (int step = 0; step < Integer.parseInt(arguments[3]); step++) {
            String operation = OPERATIONS[random.nextInt(OPERATIONS.length)];
            Path path = path(random), other = path(random);
            int number = random.nextInt(random.nextBoolean() ? 100 : 100_000);
            String one = outcome(() -> run(first, operation, path, other, number)), two = outcome(() -> run(second, operation, path, other, number));
            if (!one.equals(two)) differences.putIfAbsent(operation + ": " + one + " and " + two, "step " + step + ", " + path + ", " + other);
        }
        differences.forEach((difference, where) -> System.out.println(difference + " at " + where));
        System.out.println(arguments[3] + " calls with seed " + arguments[2] + ", " + differences.size() + " kinds of differences");
        System.exit(differences.isEmpty() ? 0 : 1);
    }
}
