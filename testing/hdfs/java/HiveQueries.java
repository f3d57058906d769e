import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.util.*;
import org.apache.hadoop.hive.conf.HiveConf;
import org.apache.hadoop.hive.metastore.HiveMetaStoreClient;
import org.apache.hadoop.hive.ql.DriverFactory;
import org.apache.hadoop.hive.ql.IDriver;
import org.apache.hadoop.hive.ql.session.SessionState;

/** Runs queries on partitioned and transactional tables, with an embedded metastore and Tez in local mode. The argument is the schema. */
public class HiveQueries {
    private static IDriver driver;
    private static int statements;

    private static void run(String statement, String... expected) throws Exception {
        System.out.println(statement);
        driver.run(statement);
        List<Object> rows = new ArrayList<>();
        while (driver.getResults(rows)) {}
        if (!rows.equals(List.of(expected))) throw new AssertionError(statement + " has returned " + rows);
        driver.close();
        statements++;
    }

    private static void createMetastore(String url, Path schema) throws Exception {
        try (Connection database = DriverManager.getConnection(url)) {
            database.setAutoCommit(false);
            for (String statement : Files.readString(schema).replaceAll("--.*", "").split(";")) {
                if (!statement.isBlank()) database.createStatement().execute(statement);
            }
            database.commit();
        }
    }

    public static void main(String[] arguments) {
        try {
            HiveConf conf = new HiveConf();
            createMetastore(conf.get("javax.jdo.option.ConnectionURL"), Path.of(arguments[0]));
            // HiveServer2 announces these to the metastore, which otherwise refuses transactional tables.
            HiveMetaStoreClient.setProcessorCapabilities(new String[] {"EXTREAD", "EXTWRITE", "CONNECTORREAD", "CONNECTORWRITE", "HIVEFULLACIDREAD",
                "HIVEFULLACIDWRITE", "HIVEMANAGEDINSERTREAD", "HIVEMANAGEDINSERTWRITE", "HIVEMANAGESTATS", "HIVECACHEINVALIDATE", "HIVEBUCKET2"});
            SessionState.start(conf);
            driver = DriverFactory.newDriver(conf);
            run("CREATE EXTERNAL TABLE events (id INT) PARTITIONED BY (slot STRING) STORED AS PARQUET");
            run("INSERT INTO events VALUES (1, '10:00'), (2, '10:00'), (3, '11:00')");
            run("SHOW PARTITIONS events", "slot=10%3A00", "slot=11%3A00");
            run("SELECT slot, sum(id) FROM events GROUP BY slot ORDER BY slot", "10:00\t3", "11:00\t3");
            run("ALTER TABLE events DROP PARTITION (slot = '11:00')");
            run("MSCK REPAIR TABLE events", "Partitions not in metastore:\tevents:slot=11%3A00", "Repair: Added partition to metastore events:slot=11%3A00");
            run("CREATE TABLE accounts (id INT, balance INT) STORED AS ORC TBLPROPERTIES ('transactional' = 'true')");
            run("INSERT INTO accounts SELECT id, 10 FROM events");
            run("UPDATE accounts SET balance = 20 WHERE id = 2");
            run("DELETE FROM accounts WHERE id = 1");
            run("SELECT * FROM accounts ORDER BY id", "2\t20", "3\t10");
            run("DROP TABLE accounts");
            System.out.println("Hive has run " + statements + " statements");
            System.exit(0);
        } catch (Throwable error) {
            // Hive leaves threads running.
            error.printStackTrace();
            System.exit(1);
        }
    }
}
