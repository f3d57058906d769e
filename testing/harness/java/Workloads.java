import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadPoolExecutor;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;

/** Runs each line `WORKLOAD COUNT DIRECTORY THREADS` of its input, and prints the seconds that it took. The threads share the count. */
public class Workloads {
    private static final byte[] MIB = new byte[1 << 20];
    private static final int SHORT_FILE = 64 << 10;

    private final FileSystem fs;
    private final int threads;
    private final ThreadPoolExecutor pool;

    private Workloads(FileSystem fs, int threads) {
        this.fs = fs;
        this.threads = threads;
        pool = (ThreadPoolExecutor) Executors.newFixedThreadPool(threads);
        pool.prestartAllCoreThreads();
    }

    private interface Step { void run(int index) throws Exception; }

    private void concurrently(int count, Step step) throws Exception {
        List<Future<?>> steps = new ArrayList<>();
        for (int index = 0; index < count; index++) {
            int own = index;
            steps.add(pool.submit(() -> { step.run(own); return null; }));
        }
        for (Future<?> done : steps) done.get();
    }

    private static void check(boolean succeeded) {
        if (!succeeded) throw new IllegalStateException("the file system returned false");
    }

    private void put(Path file, int writes, int length) throws Exception {
        try (FSDataOutputStream out = fs.create(file)) { for (int index = 0; index < writes; index++) out.write(MIB, 0, length); }
    }

    private void get(Path file, int reads, int length) throws Exception {
        byte[] buffer = new byte[length];
        try (FSDataInputStream in = fs.open(file)) { for (int index = 0; index < reads; index++) in.readFully(buffer); }
    }

    private void run(String workload, int count, Path directory) throws Exception {
        Path small = new Path(directory, "small");
        switch (workload) {
            case "put" -> concurrently(threads, index -> put(new Path(directory, "large" + index), count / threads, MIB.length));
            case "get" -> concurrently(threads, index -> get(new Path(directory, "large" + index), count / threads, MIB.length));
            case "put-64k" -> concurrently(count, index -> put(new Path(directory, "short" + index), 1, SHORT_FILE));
            case "get-64k" -> concurrently(count, index -> get(new Path(directory, "short" + index), 1, SHORT_FILE));
            case "create" -> concurrently(count, index -> fs.create(new Path(small, "f" + index)).close());
            case "stat" -> concurrently(count, index -> fs.getFileStatus(new Path(small, "f" + index)));
            case "open" -> concurrently(count, index -> fs.open(new Path(small, "f" + index)).close());
            case "list" -> concurrently(count, index -> fs.listStatus(small));
            case "rename" -> concurrently(count, index -> check(fs.rename(new Path(small, "f" + index), new Path(small, "g" + index))));
            case "delete" -> concurrently(count, index -> check(fs.delete(new Path(small, "g" + index), false)));
            case "create-4k" -> concurrently(count, index -> put(new Path(directory, "s" + index), 1, 4096));
            case "hflush", "hsync" -> concurrently(threads, stream -> {
                try (FSDataOutputStream out = fs.create(new Path(directory, workload + stream))) {
                    for (int index = 0; index < count / threads; index++) {
                        out.write(MIB, 0, 4096);
                        if (workload.equals("hsync")) out.hsync(); else out.hflush();
                    }
                }
            });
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
            Path directory = new Path(words[2]);
            Workloads workloads = new Workloads(directory.getFileSystem(new Configuration()), Integer.parseInt(words[3]));
            try {
                long start = System.nanoTime();
                workloads.run(words[0], Integer.parseInt(words[1]), directory);
                System.out.println((System.nanoTime() - start) / 1e9);
            } finally {
                workloads.pool.shutdownNow();
            }
        }
    }
}
