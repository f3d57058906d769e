"""The methods of Hadoop's protocol, and its commands."""

import pytest
from harness.commands import ASHLAR
from harness.hadoop import Hadoop, HdfsCluster
from hdfs_support import JAVA


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with HdfsCluster(ASHLAR, tmp_path_factory.mktemp("hdfs") / "cluster", nodes=1, gateways=1) as cluster:
        cluster.start()
        yield cluster


def test_methods_and_commands_are_covered(cluster, tmp_path):
    Hadoop(tmp_path / "hadoop", cluster.properties()).junit(JAVA / "ProtocolTests.java")
