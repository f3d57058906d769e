import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.*;
import org.apache.hadoop.hbase.util.Bytes;

/** `write` stores rows that stay in the write-ahead log, and `read` checks that all of them exist. */
public class HBaseRows {
    private static final TableName TABLE = TableName.valueOf("rows");
    private static final byte[] FAMILY = Bytes.toBytes("f");
    private static final int ROWS = 2000;

    public static void main(String[] arguments) throws Exception {
        try (Connection connection = ConnectionFactory.createConnection(); Table table = connection.getTable(TABLE)) {
            if (arguments[0].equals("write")) {
                connection.getAdmin().createTable(TableDescriptorBuilder.newBuilder(TABLE).setColumnFamily(ColumnFamilyDescriptorBuilder.of(FAMILY)).build());
                for (int row = 0; row < ROWS; row++) table.put(new Put(Bytes.toBytes(row)).addColumn(FAMILY, FAMILY, new byte[200]));
                return;
            }
            int count = 0;
            for (Result result : table.getScanner(FAMILY)) if (Bytes.toInt(result.getRow()) == count) count++;
            if (count != ROWS) throw new AssertionError(count + " of " + ROWS + " rows are left");
            System.out.println("HBase has all " + ROWS + " rows");
        }
    }
}
