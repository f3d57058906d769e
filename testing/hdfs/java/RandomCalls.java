import java.net.URI;
import java.security.PrivilegedExceptionAction;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.stream.Stream;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.*;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.web.WebHdfsFileSystem;
import org.apache.hadoop.security.UserGroupInformation;

/**
 * Sends the same random calls of four users to two file systems, and compares results, exception classes and the resulting trees.
 * Arguments: two URIs, seed, count.
 */
public class RandomCalls {
    private static final Path TOP = new Path("/random");
    /** test_comparison.py gives them their groups. */
    private static final String[] USERS = {"root", "ann", "ben", "cat"};
    private static final String[] GROUPS = {"staff", "users", "audio"};
    private static final String[] MODES = {"777", "1777", "775", "1770", "755", "750", "711", "700", "666", "664", "644", "444"};
    private static final String[] RIGHTS = {"rwx", "r-x", "rw-", "---"};
    private static final String[] OPERATIONS = {
        "mkdirs", "mkdirs", "create", "create", "overwrite", "append", "rename", "rename2", "replace", "delete", "deleteTree", "status", "list",
        "read", "summary", "chmod", "chmod", "chown", "chgrp", "setReplication", "setTimes", "truncate", "setXAttr", "getXAttr", "addAcl",
        "addDefaultAcl", "removeAcl", "getAcl", "access", "setQuota", "checksum",
    };

    private static final Set<String> QUERIES = Set.of("status", "list", "read", "summary", "getXAttr", "getAcl", "access", "checksum");
    private static final String DENIED = "AccessControlException";

    private record Step(int user, String operation, Path path, Path other, int number) {
        String pick(String[] values) {
            return values[number % values.length];
        }

        @Override public String toString() {
            return USERS[user] + " " + operation + " " + path + " " + other + " " + number;
        }
    }

    private static Path path(Random random) {
        StringBuilder path = new StringBuilder(TOP.toString());
        for (int depth = random.nextInt(3); depth >= 0; depth--) path.append('/').append("ab".charAt(random.nextInt(2)));
        return new Path(path.toString());
    }

    private static Object write(FSDataOutputStream out, int length) throws Exception {
        try (out) { out.write(Fixture.random(length)); }
        return "written";
    }

    private static String describe(FileStatus status) {
        return String.join(" ", status.getPath().toUri().getPath(), status.isDirectory() ? "d" : "" + status.getLen(), status.getOwner(),
            status.getGroup(), status.getPermission() + (status.hasAcl() ? "+" : ""));
    }

    private static void rename(FileSystem fs, Step step, Options.Rename option) throws Exception {
        if (fs instanceof WebHdfsFileSystem web) web.rename(step.path, step.other, option);
        else ((DistributedFileSystem) fs).rename(step.path, step.other, option);
    }

    private static List<AclEntry> aclEntry(String scope, Step step) {
        String name = step.number % 2 == 0 ? "user:" + USERS[1 + step.number / 2 % 3] : "group:" + GROUPS[step.number / 2 % 3];
        return AclEntry.parseAclSpec(scope + name + ":" + RIGHTS[step.number / 6 % RIGHTS.length], true);
    }

    private static Object run(FileSystem fs, Step step) throws Exception {
        Path path = step.path;
        int number = step.number;
        switch (step.operation) {
            case "mkdirs": return fs.mkdirs(path);
            case "create": return write(fs.create(path, false), number);
            case "overwrite": return write(fs.createNonRecursive(path, true, 4096, (short) 1, 1 << 20, null), number);
            case "append": return write(fs.append(path), number);
            case "rename": return fs.rename(path, step.other);
            case "rename2": rename(fs, step, Options.Rename.NONE); break;
            case "replace": rename(fs, step, Options.Rename.OVERWRITE); break;
            case "delete": return fs.delete(path, false);
            case "deleteTree": return fs.delete(path, true);
            case "status": return describe(fs.getFileStatus(path));
            case "list": return Arrays.stream(fs.listStatus(path)).map(RandomCalls::describe).toList();
            case "read": return Arrays.hashCode(Fixture.read(fs, path));
            case "summary": return fs.getContentSummary(path).toString(true);
            case "chmod": fs.setPermission(path, new FsPermission(step.pick(MODES))); break;
            case "chown": fs.setOwner(path, step.pick(USERS), null); break;
            case "chgrp": fs.setOwner(path, null, step.pick(GROUPS)); break;
            case "setReplication": return fs.setReplication(path, (short) 1);
            case "setTimes": fs.setTimes(path, number, -1); return fs.getFileStatus(path).getModificationTime();
            case "truncate": return fs.truncate(path, number % 2 == 0 ? 0 : 1 << 30);
            case "setXAttr": fs.setXAttr(path, "user.a", new byte[] {(byte) number}); break;
            case "getXAttr": return Arrays.toString(fs.getXAttr(path, "user.a"));
            case "addAcl": fs.modifyAclEntries(path, aclEntry("", step)); break;
            case "addDefaultAcl": fs.modifyAclEntries(path, aclEntry("default:", step)); break;
            case "removeAcl": fs.removeAcl(path); break;
            case "getAcl": return fs.getAclStatus(path);
            case "access": fs.access(path, number % 2 == 0 ? FsAction.READ : FsAction.WRITE); break;
            case "setQuota": fs.setQuota(path, number % 2 == 0 ? -1 : 1 + number / 2 % 4, Long.MAX_VALUE); break;
            default: return fs.getFileChecksum(path).getLength();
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

    private static List<String> tree(FileSystem fs, Path directory) throws Exception {
        List<String> lines = new ArrayList<>();
        for (FileStatus entry : fs.listStatus(directory)) {
            lines.add(describe(entry) + (entry.hasAcl() ? fs.getAclStatus(entry.getPath()).getEntries() : ""));
            if (entry.isDirectory()) lines.addAll(tree(fs, entry.getPath()));
        }
        return lines;
    }

    private static void reset(FileSystem fs) throws Exception {
        fs.delete(TOP, true);
        fs.mkdirs(TOP);
        fs.setOwner(TOP, "root", "staff");
        fs.setPermission(TOP, new FsPermission("777"));
    }

    /** Returns a client for each user. Those of ben and cat have the umasks 002 and 077. */
    private static List<FileSystem> clients(String uri) throws Exception {
        List<FileSystem> clients = new ArrayList<>();
        for (int user = 0; user < USERS.length; user++) {
            Configuration conf = new Configuration();
            conf.setInt("dfs.client.block.write.retries", 0);
            conf.set("fs.permissions.umask-mode", new String[] {"022", "022", "002", "077"}[user]);
            PrivilegedExceptionAction<FileSystem> connect = () -> FileSystem.newInstance(URI.create(uri), conf);
            clients.add(UserGroupInformation.createRemoteUser(USERS[user]).doAs(connect));
        }
        reset(clients.get(0));
        return clients;
    }

    public static void main(String[] arguments) throws Exception {
        List<FileSystem> first = clients(arguments[0]);
        List<FileSystem> second = clients(arguments[1]);
        Random random = new Random(Long.parseLong(arguments[2]));
        Map<String, String> differences = new TreeMap<>();
        List<String> before = List.of();
        for (int count = 0; count < Integer.parseInt(arguments[3]); count++) {
            String operation = OPERATIONS[random.nextInt(OPERATIONS.length)];
            Step step = new Step(random.nextInt(USERS.length), operation, path(random), path(random), random.nextInt(random.nextBoolean() ? 100 : 100_000));
            String expected = outcome(() -> run(first.get(step.user), step));
            String found = outcome(() -> run(second.get(step.user), step));
            boolean isQuery = QUERIES.contains(operation);
            List<String> expectedTree = isQuery ? before : tree(first.get(0), TOP);
            List<String> foundTree = isQuery ? before : tree(second.get(0), TOP);
            boolean treesAgree = expectedTree.equals(foundTree);
            if (!(expected.equals(found) && treesAgree) && !isDocumented(step, expected, found, treesAgree, before)) {
                String kind = operation + ": " + (expected.equals(found) ? "another tree" : kindOf(expected) + " and " + kindOf(found));
                String trees = treesAgree ? "" : "\n    after " + expectedTree + "\n      and " + foundTree;
                differences.putIfAbsent(kind, step + ": " + expected + " and " + found + "\n    in " + before + trees);
            }
            before = expectedTree;
            if (!treesAgree) {
                reset(first.get(0));
                reset(second.get(0));
                before = List.of();
            }
        }
        differences.forEach((kind, example) -> System.out.println(kind + "\n    " + example));
        System.out.println(arguments[3] + " calls to " + arguments[1] + " with seed " + arguments[2] + ", " + differences.size() + " kinds of differences");
        System.exit(differences.isEmpty() ? 0 : 1);
    }

    /** Returns whether docs/hdfs.md lists a difference. */
    private static boolean isDocumented(Step step, String expected, String found, boolean treesAgree, List<String> before) {
        boolean bothRefuse = Stream.of(expected, found).allMatch(outcome -> outcome.matches("\\w+Exception|false"));
        String stickyParent = step.path.getParent() + " d .*[tT](\\+.*)?";
        return treesAgree && bothRefuse && (expected.equals(DENIED) || found.equals(DENIED))
            || expected.equals("NSQuotaExceededException") && (found.equals(expected) || step.operation.equals("overwrite"))
            || step.operation.equals("chgrp") && expected.equals(DENIED) && treesAgree
            || step.operation.equals("summary") && expected.equals(DENIED)
            || step.operation.equals("overwrite") && found.equals(DENIED) && before.stream().anyMatch(line -> line.matches(stickyParent));
    }

    private static String kindOf(String outcome) {
        return outcome.matches("\\w+Exception|true|false") ? outcome : "a result";
    }
}
