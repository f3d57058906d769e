import java.io.IOException;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.contract.*;
import org.apache.hadoop.ipc.RemoteException;
import org.junit.Before;
import org.junit.experimental.runners.Enclosed;
import org.junit.runner.RunWith;

/** Runs Hadoop's published file system tests against fs.defaultFS, with the features that HDFS has. They empty the root directory. */
@RunWith(Enclosed.class)
public class ContractTests {
    private static class Contract extends AbstractFSContract {
        private static final String[] FEATURES = {
            "is-case-sensitive", "supports-append", "supports-atomic-directory-delete", "supports-atomic-rename", "supports-block-locality",
            "supports-concat", "supports-seek", "rejects-seek-past-eof", "supports-strict-exceptions", "supports-unix-permissions",
            "supports-settimes", "supports-getfilestatus", "supports-positioned-readable", "supports-file-reference", "supports-content-check",
            "supports-unbuffer", "supports-hflush", "supports-hsync", "rename-returns-false-if-dest-exists",
            "rename-returns-false-if-source-missing", "test.root-tests-enabled",
        };

        Contract(Configuration conf) {
            super(conf);
            for (String feature : FEATURES) conf.setBoolean("fs.contract." + feature, true);
        }

        @Override public FileSystem getTestFileSystem() throws IOException { return FileSystem.get(getConf()); }
        @Override public String getScheme() { return "hdfs"; }
        @Override public Path getTestPath() { return new Path("/test"); }
    }

    public static class Append extends AbstractContractAppendTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class BulkDelete extends AbstractContractBulkDeleteTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class Concat extends AbstractContractConcatTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class ContentSummary extends AbstractContractContentSummaryTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class Create extends AbstractContractCreateTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class Delete extends AbstractContractDeleteTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class GetFileStatus extends AbstractContractGetFileStatusTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class LeaseRecovery extends AbstractContractLeaseRecoveryTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class Mkdir extends AbstractContractMkdirTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class MultipartUploader extends AbstractContractMultipartUploaderTest {
        @Override protected int partSizeInBytes() { return 1024; }
        @Override protected boolean finalizeConsumesUploadIdImmediately() { return true; }
        @Override protected boolean supportsConcurrentUploadsToSamePath() { return true; }
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class Open extends AbstractContractOpenTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
        @Override protected boolean areZeroByteFilesEncrypted() { return !System.getenv().getOrDefault("ASHLAR_TEST_ENCRYPTED", "").isEmpty(); }
    }

    public static class PathHandle extends AbstractContractPathHandleTest {
        public PathHandle(String name, Options.HandleOpt[] options, boolean serialized) { super(name, options, serialized); }
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class Rename extends AbstractContractRenameTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class RootDirectory extends AbstractContractRootDirectoryTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class Seek extends AbstractContractSeekTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class SetTimes extends AbstractContractSetTimesTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class Unbuffer extends AbstractContractUnbufferTest {
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class VectoredRead extends AbstractContractVectoredReadTest {
        public VectoredRead(String bufferType) { super(bufferType); }
        @Override protected AbstractFSContract createContract(Configuration conf) { return new Contract(conf); }
    }

    public static class FileSystemBase extends FileSystemContractBaseTest {
        @Before public void connect() throws IOException {
            Configuration conf = new Configuration();
            conf.set("fs.permissions.umask-mode", TEST_UMASK);
            fs = FileSystem.newInstance(conf);
        }
    }

    public static class FileContextBase extends FileContextMainOperationsBaseTest {
        @Before @Override public void setUp() throws Exception {
            fc = FileContext.getFileContext();
            super.setUp();
        }

        @Override protected FileContextTestHelper createFileContextHelper() { return new FileContextTestHelper("/context"); }
        @Override protected Path getDefaultWorkingDirectory() { return fc.getHomeDirectory(); }
        @Override protected boolean listCorruptedBlocksSupported() { return true; }
        @Override protected IOException unwrapException(IOException error) {
            return error instanceof RemoteException remote ? remote.unwrapRemoteException() : error;
        }
    }
}
