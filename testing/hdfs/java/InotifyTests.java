import static org.junit.Assert.*;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.AclEntry;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.hdfs.DFSInotifyEventInputStream;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.inotify.*;
import org.apache.hadoop.security.UserGroupInformation;
import org.junit.Before;
import org.junit.Test;

/** Hadoop's inotify client on the change feed of the root. */
public class InotifyTests extends Fixture {
    private DFSInotifyEventInputStream stream;

    @Before public void openStream() throws IOException {
        control("ashlar fs feed enable /");
        stream = fs.getInotifyEventStream();
    }

    private static String describe(Event event) {
        if (event instanceof Event.CreateEvent e) {
            String details = e.getSymlinkTarget() != null ? e.getSymlinkTarget() : e.getOwnerName() + " " + e.getPerms();
            return e.getiNodeType() + " " + e.getPath() + " " + details + (e.getOverwrite() ? " overwrite" : "");
        }
        if (event instanceof Event.CloseEvent e) return "CLOSE " + e.getPath() + " " + e.getFileSize();
        if (event instanceof Event.AppendEvent e) return "APPEND " + e.getPath();
        if (event instanceof Event.RenameEvent e) return "RENAME " + e.getSrcPath() + " " + e.getDstPath();
        if (event instanceof Event.UnlinkEvent e) return "UNLINK " + e.getPath();
        Event.MetadataUpdateEvent e = (Event.MetadataUpdateEvent) event;
        Object value = switch (e.getMetadataType()) {
            case TIMES -> e.getMtime() + " " + e.getAtime();
            case REPLICATION -> e.getReplication();
            case OWNER -> e.getOwnerName() + ":" + e.getGroupName();
            case PERMS -> e.getPerms();
            case ACLS -> e.getAcls();
            case XATTRS -> e.getxAttrs();
        };
        return e.getMetadataType() + " " + e.getPath() + " " + value;
    }

    /** Compares all new events below the working directory. Leases of other tests may end meanwhile. */
    private void assertEvents(String... expected) throws Exception {
        List<String> actual = new ArrayList<>();
        for (EventBatch batch; (batch = stream.poll()) != null;) {
            for (Event event : batch.getEvents()) {
                if (describe(event).contains(dir + "/")) actual.add(describe(event).replace(dir + "/", ""));
            }
        }
        assertEquals(List.of(expected), actual);
        assertEquals(0, stream.getTxidsBehindEstimate());
    }

    @Test public void lifeOfAFileIsReported() throws Exception {
        write(file, random(100));
        assertEvents("FILE file root rw-r--r--", "CLOSE file 100");
        try (FSDataOutputStream out = fs.append(file)) { out.write(1); }
        assertEvents("APPEND file", "CLOSE file 101");
        fs.truncate(file, 10);
        write(file, random(5));
        assertEvents("CLOSE file 10", "FILE file root rw-r--r-- overwrite", "CLOSE file 5");
        fs.mkdirs(new Path(dir, "a/b"));
        fs.rename(file, new Path(dir, "a/moved"));
        fs.delete(new Path(dir, "a"), true);
        assertEvents("DIRECTORY a root rwxr-xr-x", "DIRECTORY a/b root rwxr-xr-x", "RENAME file a/moved", "UNLINK a");
    }

    @Test public void attributesAreReported() throws Exception {
        write(file, random(1));
        stream = fs.getInotifyEventStream();
        fs.setPermission(file, new FsPermission("640"));
        fs.setOwner(file, "nobody", "daemon");
        fs.setTimes(file, 5000, -1);
        fs.setReplication(file, (short) 2);
        fs.setXAttr(file, "user.a", random(1));
        assertEvents("PERMS file rw-r-----", "OWNER file nobody:daemon", "TIMES file 5000 -1", "REPLICATION file 2", "XATTRS file null");
        List<AclEntry> grant = AclEntry.parseAclSpec("user:daemon:r--", true);
        fs.modifyAclEntries(file, grant);
        assertEvents("ACLS file [user::rw-, user:daemon:r--, group::r--, mask::r--, other::---]");
        fs.removeAcl(file);
        assertEvents("ACLS file null");
        fs.modifyAclEntries(file, grant);
        fs.delete(file, false);
        assertEvents("UNLINK file");
    }

    @Test public void otherInterfacesAreReported() throws Exception {
        write(file, random(7));
        stream = fs.getInotifyEventStream();
        control("ashlar fs cp " + file + " " + dir + "/a:b");
        control("ashlar fs ln -s file " + dir + "/link");
        assertEvents("FILE a\uf03ab root rw-r--r--", "CLOSE a\uf03ab 7", "SYMLINK link file");
    }

    @Test public void txidsAreConsecutiveAcrossRepliesAndLeaders() throws Exception {
        long txid = fs.getClient().getNamenode().getCurrentEditLogTxid();
        // A reply has at most 1,000 batches.
        for (int tree = 0; tree < 51; tree++) fs.mkdirs(new Path(dir, tree + "/d".repeat(19)));
        control("kill leader");
        stream = fs.getInotifyEventStream(txid);
        int created = 0;
        for (EventBatch batch; (batch = stream.poll()) != null;) {
            assertEquals(++txid, batch.getTxid());
            if (batch.getEvents()[0] instanceof Event.CreateEvent) created++;
        }
        control("restart");
        assertEquals(51 * 20, created);
    }

    @Test public void gapsAreErrors() throws Exception {
        DFSInotifyEventInputStream late = fs.getInotifyEventStream();
        control("ashlar fs feed disable /");
        assertTrue(assertThrows(IOException.class, stream::poll).getMessage().contains("ashlar fs feed enable /"));
        assertTrue(assertThrows(IOException.class, fs::getInotifyEventStream).getMessage().contains("ashlar fs feed enable /"));
        fs.mkdirs(new Path(dir, "missed"));
        control("ashlar fs feed enable /");
        assertThrows(MissingEventsException.class, stream::poll);
        fs.mkdirs(new Path(dir, "seen"));
        assertEvents("DIRECTORY seen root rwxr-xr-x");
        for (DFSInotifyEventInputStream expired : List.of(late, fs.getInotifyEventStream(0))) {
            stream = expired;
            assertThrows(MissingEventsException.class, stream::poll);
            assertEvents("DIRECTORY seen root rwxr-xr-x");
        }
        for (long foreign : new long[] {-5, Long.MAX_VALUE - 1, Long.MAX_VALUE}) {
            assertTrue(assertThrows(IOException.class, fs.getInotifyEventStream(foreign)::poll).getMessage().contains("does not belong"));
        }
    }

    @Test public void onlySuperusersReadEvents() throws Exception {
        DistributedFileSystem user = client(UserGroupInformation.createRemoteUser("nobody"));
        assertFails("AccessControlException", user::getInotifyEventStream);
        assertFails("AccessControlException", user.getInotifyEventStream(0)::poll);
    }
}
