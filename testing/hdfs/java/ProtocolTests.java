import static org.junit.Assert.*;

import java.net.HttpURLConnection;
import java.net.URI;
import java.net.URL;
import java.nio.file.Files;
import java.util.*;
import java.util.stream.Stream;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.shell.CommandFactory;
import org.apache.hadoop.fs.shell.FsCommand;
import org.apache.hadoop.hdfs.protocol.proto.ClientNamenodeProtocolProtos.ClientNamenodeProtocol;
import org.apache.hadoop.hdfs.protocolPB.ClientNamenodeProtocolPB;
import org.apache.hadoop.hdfs.tools.*;
import org.apache.hadoop.hdfs.web.WebHdfsFileSystem;
import org.apache.hadoop.hdfs.web.resources.*;
import org.apache.hadoop.ipc.ProtobufRpcEngine2;
import org.apache.hadoop.ipc.RPC;
import org.apache.hadoop.net.NetUtils;
import org.apache.hadoop.thirdparty.protobuf.Message;
import org.junit.Test;

/** Holds the gateway against Hadoop's own lists of methods, operations and commands. */
public class ProtocolTests extends Fixture {
    private final URI web = URI.create(new Configuration().get("test.webhdfs"));

    @Test public void everyMethodIsServedOrRefusedWithAReason() throws Exception {
        Configuration conf = new Configuration();
        RPC.setProtocolEngine(conf, ClientNamenodeProtocolPB.class, ProtobufRpcEngine2.class);
        Object proxy = RPC.getProxy(ClientNamenodeProtocolPB.class, 1, NetUtils.createSocketAddr(web.getAuthority()), conf);
        List<String> refused = new ArrayList<>();
        for (java.lang.reflect.Method method : ClientNamenodeProtocol.BlockingInterface.class.getMethods()) {
            Message request = (Message) method.getParameterTypes()[1].getMethod("getDefaultInstance").invoke(null);
            try {
                method.invoke(proxy, null, request);
            } catch (java.lang.reflect.InvocationTargetException failure) {
                Throwable error = failure.getCause().getCause();
                assertTrue(method.getName() + ": " + error, error instanceof org.apache.hadoop.ipc.RemoteException);
                assertFalse(method.getName() + ": " + error, error.getMessage().matches("(?s)(Unknown method|internal error).*"));
                if (classOf(error).equals("RpcNoSuchMethodException")) refused.add(method.getName());
            }
        }
        assertEquals(refused.toString(), 24, refused.size());
    }

    @Test public void everyWebOperationIsKnown() throws Exception {
        Stream<HttpOpParam.Op[]> lists = Stream.of(GetOpParam.Op.values(), PutOpParam.Op.values(), PostOpParam.Op.values(), DeleteOpParam.Op.values());
        for (HttpOpParam.Op operation : lists.flatMap(Arrays::stream).toList()) {
            HttpURLConnection connection = (HttpURLConnection) new URL("http://" + web.getAuthority() + "/webhdfs/v1" + file + "?op=" + operation).openConnection();
            connection.setRequestMethod(operation.getType().toString());
            connection.setInstanceFollowRedirects(false);
            String error = connection.getResponseCode() >= 400 ? new String(connection.getErrorStream().readAllBytes()) : "";
            boolean isUnknown = error.contains("java.lang.IllegalArgumentException") && error.contains("parameter \\\"op\\\"");
            assertEquals(operation + ": " + error, operation.toString().equals("NULL"), isUnknown);
        }
    }

    @Test public void webClientDecodesTheRareOperations() throws Exception {
        WebHdfsFileSystem client = (WebHdfsFileSystem) FileSystem.newInstance(web, fs.getConf());
        write(file, random(MIB + 1));
        assertEquals(24 * 60, client.getServerDefaults().getTrashInterval());
        assertTrue(client.getAllErasureCodingPolicies().isEmpty() && client.getAllErasureCodingCodecs().isEmpty());
        assertThrows(UnsupportedOperationException.class, () -> client.setErasureCodingPolicy(dir, "RS-6-3-1024k"));
        fs.mkdirs(new Path(fs.getHomeDirectory(), ".Trash"));
        assertEquals(List.of("/user/root/.Trash"), client.getTrashRoots(true).stream().map(root -> root.getPath().toString()).toList());
        java.lang.reflect.Field usesNewOperation = WebHdfsFileSystem.class.getDeclaredField("isServerHCFSCompatible");
        usesNewOperation.setAccessible(true);
        usesNewOperation.set(client, false);
        assertEquals(Arrays.toString(fs.getFileBlockLocations(file, 0, 2 * MIB)), Arrays.toString(client.getFileBlockLocations(file, 0, 2 * MIB)));
    }

    @Test public void everyShellCommandWorksOverBothProtocols() throws Exception {
        String commands = """
            -mkdir -p D/d; -put L/local D/a; -copyFromLocal L/local D/b; -copyToLocal D/a L/copy; -moveFromLocal L/copy D/c; -get D/a L/got
            -appendToFile L/local D/a; -cat D/a; -text D/a; -head D/a; -tail D/a; -checksum D/a; -getmerge D/a D/b L/merged; -cp -p D/a D/d/a
            -concat D/a D/b D/c; -truncate -w 3 D/a; -touchz D/e; -touch D/e; -mv D/e D/f; -test -z D/f; -stat %n D/a; -ls -R D; -lsr D
            -find D -name a; -count -q D; -du D; -dus D; -df D; -chmod 750 D/d; -chown nobody D/a; -chgrp staff D/a; -setrep 1 D/a
            -setfacl -m user:nobody:r-- D/a; -getfacl D/a; -setfattr -n user.a -v b D/a; -getfattr -d D/a; -createSnapshot D s
            -renameSnapshot D s t; -deleteSnapshot D t; -rm D/f; -rmr D/d; -mkdir D/d; -rmdir D/d; -expunge -immediate -fs D; -help rm; -usage rm""";
        // Hadoop has not implemented -moveToLocal.
        Set<String> used = new TreeSet<>(List.of("-moveToLocal"));
        for (URI uri : List.of(fs.getUri(), web)) {
            Path top = new Path(dir, uri.getScheme());
            java.nio.file.Path local = Files.createTempDirectory("shell");
            Files.writeString(local.resolve("local"), "text\n");
            fs.mkdirs(top);
            fs.allowSnapshot(top);
            for (String command : commands.split("; |\n")) {
                String[] arguments = command.replace(" D", " " + uri + top).replace(" L/", " " + local + "/").split(" ");
                used.add(arguments[0]);
                shell(arguments);
            }
            assertEquals("tex", new String(read(fs, new Path(top, "a"))));
            assertEquals(0, fs.listStatus(new Path(fs.getHomeDirectory(), ".Trash")).length);
        }
        CommandFactory factory = new CommandFactory();
        factory.registerCommands(FsCommand.class);
        assertEquals(List.of(), Stream.of(factory.getNames()).filter(name -> !used.contains(name)).toList());
    }

    @Test public void toolsReportOnTheCluster() throws Exception {
        Configuration conf = new org.apache.hadoop.hdfs.HdfsConfiguration();
        conf.set("dfs.namenode.http-address", web.getAuthority());
        write(file, random(MIB + 1));
        String report = output(0, () -> new DFSck(conf), dir.toString(), "-files", "-blocks", "-locations");
        assertTrue(report, report.contains(file + ": OK") && report.contains("Total files:\t1") && report.endsWith("is HEALTHY\n"));
        assertTrue(output(0, () -> new DFSck(conf), dir.toString(), "-list-corruptfileblocks").contains("has 0 CORRUPT"));
        assertTrue(output(-1, () -> new DFSck(conf), dir.toString(), "-delete").contains("-delete is not supported"));
        assertEquals("nobody : nogroup\nstranger :\n", output(0, () -> new GetGroups(conf), "nobody", "stranger"));
        assertTrue(output(0, () -> new DFSAdmin(conf), "-report").contains("Live datanodes"));
        assertTrue(output(0, () -> new CacheAdmin(conf), "-listPools").contains("Found 0 results"));
    }
}
