"""Flink. `scripts/tools.sh hdfs_warehouse` installs it."""

from harness.commands import ASHLAR, TOOLS
from harness.hadoop import JARS, Hadoop, HdfsCluster
from hdfs_support import JAVA


def test_flink_job_succeeds(tmp_path, monkeypatch):
    with HdfsCluster(ASHLAR, tmp_path / "cluster", nodes=1, gateways=2) as cluster:
        cluster.start()
        hadoop = Hadoop(tmp_path / "hadoop", cluster.properties(), f"{TOOLS}/flink/jars/*:{JARS}")
        monkeypatch.setenv("HADOOP_CONF_DIR", str(hadoop.directory))
        hadoop.compile(JAVA / "FlinkJob.java")
        hadoop.run("--add-opens=java.base/java.util=ALL-UNNAMED", "FlinkJob")
