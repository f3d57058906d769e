"""Ashlar beside a real HDFS."""

import subprocess

from harness.commands import ASHLAR
from harness.hadoop import Hadoop, HdfsCluster, real_hdfs
from harness.seeds import SEED
from hdfs_support import GROUPS, JAVA, add_users

CALLS = 3000


def test_random_calls_have_the_results_of_hdfs(tmp_path):
    """Sends random calls to HDFS and Ashlar, over RPC and then a third as many over WebHDFS."""
    groups = ";".join(f"{name}={','.join(groups)}" for name, groups in GROUPS.items())
    settings = {"hadoop.user.group.static.mapping.overrides": groups}
    with real_hdfs(tmp_path / "hdfs", settings=settings) as (old, _), HdfsCluster(ASHLAR, tmp_path / "cluster", nodes=1, gateways=1) as cluster:
        cluster.start()
        add_users(cluster)
        new = cluster.properties()
        hadoop = Hadoop(tmp_path / "hadoop", new)
        hadoop.compile(JAVA / "RandomCalls.java")
        statuses = []
        for uri, count in (("fs.defaultFS", CALLS), ("test.webhdfs", CALLS // 3)):
            command = hadoop.command("-XX:TieredStopAtLevel=1", "RandomCalls", old[uri], new[uri], str(SEED), str(count))
            statuses.append(subprocess.run(command, check=False).returncode)
        assert statuses == [0, 0]
