"""Spark with Delta and Iceberg."""

from harness.commands import ASHLAR, CHECKOUT, TOOLS
from harness.hadoop import Hadoop, HdfsCluster


def test_spark_job_succeeds(tmp_path):
    with HdfsCluster(ASHLAR, tmp_path / "cluster", nodes=3, gateways=2) as cluster:
        cluster.start()
        hadoop = Hadoop(tmp_path / "hadoop", cluster.properties())
        environment = {"HADOOP_CONF_DIR": str(hadoop.directory), "SPARK_LOCAL_IP": "127.0.0.1", "SPARK_LOCAL_DIRS": str(tmp_path)}
        jars = [jar for name in ("delta", "iceberg") for jar in (TOOLS / "spark-tables/jars").glob(f"{name}-*.jar")]
        environment["PYSPARK_SUBMIT_ARGS"] = f"--driver-class-path {':'.join(map(str, jars))} pyspark-shell"
        cluster.serve_controls([f"{TOOLS}/cookbook-spark/bin/python", f"{CHECKOUT}/testing/hdfs/spark_job.py"], environment)
