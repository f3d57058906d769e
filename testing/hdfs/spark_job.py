"""A Spark job on fs.defaultFS, during which the script that runs it kills processes."""

from pyspark.sql import SparkSession

ROWS = 200_000
SETTINGS = {
    "spark.ui.enabled": "false",
    "spark.sql.shuffle.partitions": "2",
    "spark.sql.sources.partitionOverwriteMode": "dynamic",
    "spark.sql.warehouse.dir": "/warehouse",
    "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension",
    "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
    "spark.databricks.delta.snapshotPartitions": "2",
    "spark.sql.catalog.iceberg": "org.apache.iceberg.spark.SparkCatalog",
    "spark.sql.catalog.iceberg.type": "hadoop",
    "spark.sql.catalog.iceberg.warehouse": "hdfs://ashlar/iceberg",
}


def control(command: str) -> None:
    print(f"CONTROL {command}", flush=True)
    input()


def main() -> None:
    spark = SparkSession.builder.master("local[2]").config(map=SETTINGS).getOrCreate()
    rows = spark.range(ROWS).selectExpr("id", "id % 4 as part", "sha2(string(id), 256) as text")
    rows.write.partitionBy("part").parquet("/table")
    rows.where("part = 0 and id < 40").write.mode("overwrite").partitionBy("part").parquet("/table")
    assert spark.read.parquet("/table").count() == ROWS * 3 // 4 + 10

    for kind, table in [("delta", "delta.`hdfs://ashlar/delta`"), ("iceberg", "iceberg.db.rows")]:
        rows.createOrReplaceTempView("source")
        spark.sql(f"create table {table} using {kind} as select * from source")
        spark.sql(f"delete from {table} where part = 1")
        assert spark.table(table).count() == ROWS * 3 // 4

    for number, victim in enumerate(["hd1", "dn1", "leader"], start=1):
        rows.write.mode("append").parquet("/incoming")
        source = spark.readStream.schema(rows.schema).option("maxFilesPerTrigger", 1).parquet("/incoming")
        query = source.writeStream.option("checkpointLocation", "/checkpoint").trigger(availableNow=True).start("/copied")
        control(f"kill {victim}")
        query.awaitTermination()
        assert spark.read.parquet("/copied").count() == number * ROWS
        control("restart")
    print("Spark has written and read all rows")


if __name__ == "__main__":
    main()
