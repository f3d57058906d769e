import io.minio.*;
import java.io.*;
import java.nio.file.*;
import java.util.*;

/** Arguments: the endpoint, a new bucket, a file to upload, and the path for its copy. Prints the listing of the bucket. */
public class MinioJava {
    public static void main(String[] arguments) throws Exception {
        String bucket = arguments[1];
        var builder = MinioClient.builder().endpoint(arguments[0]);
        try (var client = builder.credentials(System.getenv("AWS_ACCESS_KEY_ID"), System.getenv("AWS_SECRET_ACCESS_KEY")).build()) {
            if (!client.bucketExists(BucketExistsArgs.builder().bucket(bucket).build())) {
                client.makeBucket(MakeBucketArgs.builder().bucket(bucket).region("eu-west-1").build());
            }
            client.uploadObject(UploadObjectArgs.builder().bucket(bucket).object("file").filename(arguments[2]).build());
            // A stream of unknown length is sent in parts.
            try (InputStream stream = Files.newInputStream(Path.of(arguments[2]))) {
                client.putObject(PutObjectArgs.builder().bucket(bucket).object("stream").stream(stream, null, 5L << 20).tags(Map.of("a", "b")).build());
            }
            var sources = List.of("file", "stream").stream().map(name -> SourceObject.builder().bucket(bucket).object(name).build()).toList();
            client.composeObject(ComposeObjectArgs.builder().bucket(bucket).object("both").sources(new ArrayList<>(sources)).build());
            client.downloadObject(DownloadObjectArgs.builder().bucket(bucket).object("both").filename(arguments[3]).build());
            client.removeObject(RemoveObjectArgs.builder().bucket(bucket).object("file").build());
            for (var item : client.listObjects(ListObjectsArgs.builder().bucket(bucket).recursive(true).build())) {
                System.out.println(item.get().objectName());
            }
        }
    }
}
