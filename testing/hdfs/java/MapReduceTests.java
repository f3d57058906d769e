import static org.junit.Assert.*;

import org.apache.hadoop.fs.Path;
import org.apache.hadoop.io.IntWritable;
import org.apache.hadoop.io.Text;
import org.apache.hadoop.mapreduce.Job;
import org.apache.hadoop.mapreduce.lib.input.FileInputFormat;
import org.apache.hadoop.mapreduce.lib.map.TokenCounterMapper;
import org.apache.hadoop.mapreduce.lib.output.FileOutputFormat;
import org.apache.hadoop.mapreduce.lib.reduce.IntSumReducer;
import org.junit.Test;

public class MapReduceTests extends Fixture {
    @Test public void jobCountsWordsAcrossBlocks() throws Exception {
        write(file, "one two two\n".repeat(300_000).getBytes());
        Path output = new Path(dir, "output");
        Job job = Job.getInstance(fs.getConf());
        job.setMapperClass(TokenCounterMapper.class);
        job.setCombinerClass(IntSumReducer.class);
        job.setReducerClass(IntSumReducer.class);
        job.setOutputKeyClass(Text.class);
        job.setOutputValueClass(IntWritable.class);
        FileInputFormat.addInputPath(job, file);
        FileOutputFormat.setOutputPath(job, output);
        assertTrue(job.waitForCompletion(false) && fs.exists(new Path(output, "_SUCCESS")));
        assertEquals("one\t300000\ntwo\t600000\n", new String(read(fs, new Path(output, "part-r-00000"))));
    }
}
