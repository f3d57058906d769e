"""MapReduce with the local job runner."""

from harness.commands import ASHLAR
from harness.hadoop import SUPERUSER, Hadoop, HdfsCluster
from hdfs_support import JAVA


def test_mapreduce_jobs_succeed(tmp_path):
    with HdfsCluster(ASHLAR, tmp_path / "cluster", nodes=1, gateways=1, settings=SUPERUSER) as cluster:
        cluster.start()
        local = {"hadoop.tmp.dir": f"{tmp_path}/jobs", "mapreduce.jobtracker.staging.root.dir": f"{tmp_path}/staging"}
        Hadoop(tmp_path / "hadoop", cluster.properties() | local | {"mapreduce.client.completion.pollinterval": "100"}).junit(JAVA / "MapReduceTests.java")
