"""spark_table.py DIRECTORY ROWS...: overwrites a partitioned table of CSV files once for each number of rows."""

import sys

from pyspark.sql import SparkSession


def main(directory: str, *row_counts: str) -> None:
    settings = {"spark.ui.enabled": "false", "spark.driver.host": "127.0.0.1", "spark.driver.bindAddress": "127.0.0.1"}
    spark = SparkSession.builder.master("local[2]").config(map=settings).getOrCreate()
    for rows in map(int, row_counts):
        spark.range(0, rows, 1, 2).selectExpr("id", "id % 3 as day").write.mode("overwrite").partitionBy("day").csv(directory)
    spark.stop()


if __name__ == "__main__":
    main(*sys.argv[1:])
