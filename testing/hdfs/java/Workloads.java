import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;

/** Runs each line `WORKLOAD COUNT DIRECTORY` of its input, and prints the seconds that it took. */
public class Workloads {
    private static final int THREADS = 8;
    private static final ExecutorService POOL = Executors.newFixedThreadPool(THREADS);
    private static final byte[] MIB = new byte[1 << 20];

    private interface Step { void run(int index) throws Exception; }

    private static void concurrently(int count, Step step) throws Exception {
        List<Future<?>> steps = new ArrayList<>();
        for (int index = 0; index < count; index++) {
            int own = index;
            steps.add(POOL.submit(() -> { step.run(own); return null; }));
        }
        for (Future<?> done : steps) done.get();
    }

    private static void run(String workload, int count, Path directory) throws Exception {
        FileSystem fs = directory.getFileSystem(new Configuration());
        Path large = new Path(directory, "large"), small = new Path(directory, "small");
        switch (workload) {
            case "put" -> { try (FSDataOutputStream out = fs.create(large)) { for (int index = 0; index < count; index++) out.write(MIB); } }
            case "get" -> { try (FSDataInputStream in = fs.open(large)) { for (int index = 0; index < count; index++) in.readFully(MIB); } }
            case "create" -> concurrently(count, index -> fs.create(new Path(small, "f" + index)).close());
            case "open" -> concurrently(count, index -> fs.open(new Path(small, "f" + index)).close());
            case "list" -> concurrently(count, index -> fs.listStatus(small));
            case "rename" -> concurrently(count, index -> fs.rename(new Path(small, "f" + index), new Path(small, "g" + index)));
            case "delete" -> concurrently(count, index -> fs.delete(new Path(small, "g" + index), false));
            case "create-4k" -> concurrently(count, index -> {
                try (FSDataOutputStream out = fs.create(new Path(directory, "s" + index))) { out.write(MIB, 0, 4096); }
            });
            case "hflush", "hsync" -> {
                try (FSDataOutputStream out = fs.create(new Path(directory, workload))) {
                    for (int index = 0; index < count; index++) {
                        out.write(MIB, 0, 4096);
                        if (workload.equals("hsync")) out.hsync(); else out.hflush();
                    }
                }
            }
            case "streams" -> {
                List<FSDataOutputStream> streams = new ArrayList<>();
                for (int index = 0; index < count; index++) streams.add(fs.create(new Path(directory, "stream" + index)));
                for (int round = 0; round < 3; round++) concurrently(count, index -> streams.get(index).write(MIB));
                concurrently(count, index -> streams.get(index).close());
            }
            case "remove" -> fs.delete(directory, true);
            default -> throw new IllegalArgumentException(workload);
        }
    }

    public static void main(String[] arguments) throws Exception {
        new Random(1).nextBytes(MIB);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            long start = System.nanoTime();
            run(words[0], Integer.parseInt(words[1]), new Path(words[2]));
            System.out.println((System.nanoTime() - start) / 1e9);
        }
        POOL.shutdown();
    }
}
