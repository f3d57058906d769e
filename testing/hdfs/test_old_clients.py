"""The clients of earlier versions of Hadoop. `scripts/tools.sh hdfs_warehouse` installs them."""

from harness.commands import ASHLAR, TOOLS
from harness.hadoop import Hadoop, HdfsCluster
from hdfs_support import JAVA


def test_old_clients_are_served(tmp_path):
    with HdfsCluster(ASHLAR, tmp_path / "cluster", nodes=1, gateways=2) as cluster:
        cluster.start()
        for version in ("hadoop-2.10", "hadoop-3.3"):
            hadoop = Hadoop(tmp_path / version, cluster.properties(), f"{TOOLS}/{version}/jars/*")
            hadoop.compile(JAVA / "OldClient.java")
            hadoop.run("OldClient")
