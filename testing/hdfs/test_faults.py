"""Hadoop's client while gateways and servers are killed."""

import pytest
from harness.commands import ASHLAR
from harness.hadoop import Hadoop, HdfsCluster
from hdfs_support import JAVA


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with HdfsCluster(ASHLAR, tmp_path_factory.mktemp("hdfs") / "cluster", nodes=3, gateways=3) as cluster:
        cluster.start()
        yield cluster


def test_streams_and_inotify_survive_killed_processes(cluster, tmp_path):
    classes = ["InotifyTests", "FaultTests"]
    hadoop = Hadoop(tmp_path / "hadoop", cluster.properties())
    hadoop.compile(*(JAVA / f"{name}.java" for name in classes))
    cluster.serve_controls(hadoop.command("-XX:TieredStopAtLevel=1", "org.junit.runner.JUnitCore", *classes))
