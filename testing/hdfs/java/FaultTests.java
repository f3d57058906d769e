import static org.junit.Assert.*;

import java.io.IOException;
import java.util.Arrays;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.client.HdfsDataInputStream;
import org.junit.After;
import org.junit.Test;

/** Streams and calls through several gateways, while the script that runs this class kills processes. */
public class FaultTests extends Fixture {
    @After public void restart() throws IOException {
        control("restart");
    }

    @Test public void streamSurvivesKilledGatewaysDatanodeAndLeader() throws Exception {
        byte[] content = random(6 * MIB);
        // Inline, within a block after a flush, and with packets in flight.
        int[] ends = {1000, 300_001, MIB + 500_000, 3 * MIB + 7, 4 * MIB + 9};
        try (FSDataOutputStream out = create(file)) {
            for (int step = 0, start = 0; step < ends.length; start = ends[step++]) {
                out.write(content, start, 500);
                out.hflush();
                int port = portOf(out);
                out.write(content, start + 500, Math.min(ends[step] - start - 500, 200_000));
                control(step < 3 ? "kill " + port : step == 3 ? "kill dn1" : "kill leader");
                out.write(content, (int) out.getPos(), ends[step] - (int) out.getPos());
                out.hsync();
                assertArrayEquals(Arrays.copyOf(content, ends[step]), read(client(), file));
                control("restart");
            }
            out.write(content, (int) out.getPos(), content.length - (int) out.getPos());
        }
        assertArrayEquals(content, read(fs, file));
    }

    @Test public void streamContinuesAfterAFirstBlockAndWithFlushesInProgress() throws Exception {
        byte[] content = random(12 * MIB);
        try (FSDataOutputStream out = fs.create(file)) {
            out.write(content, 0, 50_001);
            out.hflush();
            for (int end : new int[] {8 * MIB, content.length}) {
                control("kill " + portOf(out));
                control("restart");
                out.write(content, (int) out.getPos(), end - (int) out.getPos());
            }
        }
        assertArrayEquals(content, read(fs, file));
    }

    @Test public void readerContinuesAtAnotherGateway() throws Exception {
        byte[] content = random(24 * MIB);
        try (FSDataOutputStream out = fs.create(file)) { out.write(content); }
        try (HdfsDataInputStream in = (HdfsDataInputStream) fs.open(file)) {
            assertEquals(content[0], (byte) in.read());
            control("kill " + in.getCurrentDatanode().getXferPort());
            assertArrayEquals(Arrays.copyOfRange(content, 1, content.length), in.readAllBytes());
        }
    }

    @Test public void fileOfLostClientAndGatewayIsRecoveredWithItsSyncedBytes() throws Exception {
        FSDataOutputStream out = create(file);
        // Only the replicas know of the last third.
        for (int third = 0; third < 3; third++) {
            out.write(random(300_000), third * 100_000, 100_000);
            out.hsync();
        }
        control("kill " + portOf(out));
        assertArrayEquals(random(300_000), read(client(), file));
        recoverLease(client(), file);
        assertArrayEquals(random(300_000), read(fs, file));
        assertThrows(IOException.class, () -> { out.write(1); out.close(); });
    }
}
