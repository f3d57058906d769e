import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringEncoder;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.file.sink.FileSink;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.filesystem.rollingpolicies.DefaultRollingPolicy;
import org.apache.hadoop.fs.*;

/** A FileSink that fails twice between checkpoints. Each restart truncates and continues its open files. */
public class FlinkJob {
    private static final int RECORDS = 20_000;
    private static final int RECORDS_PER_CHECKPOINT = 2000;
    private static final AtomicInteger FAILURES = new AtomicInteger();

    /** Fails at a record that follows the second checkpoint of its attempt. */
    private static class Failure extends RichMapFunction<Long, String> implements CheckpointListener {
        private int checkpoints;
        private int laterRecords;

        @Override public void notifyCheckpointComplete(long id) {
            checkpoints++;
        }

        @Override public String map(Long number) {
            if (checkpoints >= 2 && FAILURES.get() < 2 && ++laterRecords == RECORDS_PER_CHECKPOINT / 2) {
                FAILURES.incrementAndGet();
                throw new IllegalStateException("a planned failure");
            }
            return number + " " + "x".repeat(200);
        }
    }

    public static void main(String[] arguments) throws Exception {
        FileSystem fs = FileSystem.get(new org.apache.hadoop.conf.Configuration());
        String output = fs.getUri() + "/flink/output";
        Map<String, String> settings = Map.of(
            "execution.checkpointing.interval", "300ms", "execution.checkpointing.dir", fs.getUri() + "/flink/checkpoints",
            "restart-strategy.type", "fixed-delay", "restart-strategy.fixed-delay.attempts", "2", "restart-strategy.fixed-delay.delay", "0s",
            "rest.bind-address", "127.0.0.1", "rest.bind-port", "0", "jobmanager.bind-host", "127.0.0.1");
        StreamExecutionEnvironment environment = StreamExecutionEnvironment.createLocalEnvironment(1, Configuration.fromMap(settings));
        var numbers = new DataGeneratorSource<Long>(number -> number, RECORDS, RateLimiterStrategy.perCheckpoint(RECORDS_PER_CHECKPOINT), Types.LONG);
        // A file is closed when it is large, so that it stays open across checkpoints.
        var policy = DefaultRollingPolicy.builder().withMaxPartSize(org.apache.flink.configuration.MemorySize.parse("1mb"))
            .withRolloverInterval(Duration.ofHours(1)).withInactivityInterval(Duration.ofHours(1));
        var sink = FileSink.forRowFormat(new org.apache.flink.core.fs.Path(output), new SimpleStringEncoder<String>()).withRollingPolicy(policy.build());
        environment.fromSource(numbers, WatermarkStrategy.noWatermarks(), "numbers").map(new Failure()).sinkTo(sink.build());
        environment.execute();

        List<Integer> found = new ArrayList<>();
        for (RemoteIterator<LocatedFileStatus> files = fs.listFiles(new Path(output), true); files.hasNext(); ) {
            Path file = files.next().getPath();
            try (BufferedReader lines = new BufferedReader(new InputStreamReader(fs.open(file)))) {
                lines.lines().forEach(line -> found.add(Integer.parseInt(line.split(" ")[0])));
            }
        }
        Collections.sort(found);
        System.out.println("Flink has written " + found.size() + " records through " + FAILURES + " restarts");
        System.exit(FAILURES.get() == 2 && found.equals(java.util.stream.IntStream.range(0, RECORDS).boxed().toList()) ? 0 : 1);
    }
}
