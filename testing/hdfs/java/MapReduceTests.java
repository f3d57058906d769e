import static org.junit.Assert.*;

import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.io.IntWritable;
import org.apache.hadoop.io.Text;
import org.apache.hadoop.mapreduce.Cluster;
import org.apache.hadoop.mapreduce.Job;
import org.apache.hadoop.mapreduce.JobSubmissionFiles;
import org.apache.hadoop.mapreduce.lib.input.FileInputFormat;
import org.apache.hadoop.mapreduce.lib.map.TokenCounterMapper;
import org.apache.hadoop.mapreduce.lib.output.FileOutputFormat;
import org.apache.hadoop.mapreduce.lib.reduce.IntSumReducer;
import org.apache.hadoop.security.UserGroupInformation;
import org.junit.Test;

/** Jobs whose staging directories are in the cluster, as on YARN. MapReduce refuses one that its submitter does not own. */
public class MapReduceTests extends Fixture {
    private void countWords(String user, String name) throws Exception {
        Path output = new Path(dir, name);
        Configuration conf = new Configuration();
        Job job = Job.getInstance(conf);
        Path staging = fs.makeQualified(new Path("/staging/" + user + "/.staging"));
        // The local runner keeps its own staging directory on the local disk, so the check of the real one is called here.
        JobSubmissionFiles.getStagingDir(new Cluster(conf) {
            @Override public Path getStagingAreaDir() { return staging; }
        }, conf);
        job.setMapperClass(TokenCounterMapper.class);
        job.setCombinerClass(IntSumReducer.class);
        job.setReducerClass(IntSumReducer.class);
        job.setOutputKeyClass(Text.class);
        job.setOutputValueClass(IntWritable.class);
        FileInputFormat.addInputPath(job, file);
        FileOutputFormat.setOutputPath(job, output);
        assertTrue(job.waitForCompletion(false));
        assertEquals(user, client().getFileStatus(new Path(output, "_SUCCESS")).getOwner());
        assertEquals("one\t300000\ntwo\t600000\n", new String(read(fs, new Path(output, "part-r-00000"))));
    }

    @Test public void jobsCountWordsAcrossBlocks() throws Exception {
        write(file, "one two two\n".repeat(300_000).getBytes());
        fs.mkdirs(new Path("/staging"));
        for (Path shared : new Path[] {dir, new Path("/staging")}) fs.setPermission(shared, new FsPermission("1777"));
        // The second job of a user finds the staging directory of the first.
        for (String user : new String[] {"hdfs", "nobody"}) {
            UserGroupInformation.setLoginUser(UserGroupInformation.createRemoteUser(user));
            countWords(user, user + "-first");
            countWords(user, user + "-second");
        }
    }
}
