"""The behavior that Hadoop's client expects of a file system."""

import pytest
from harness.commands import ASHLAR
from harness.hadoop import Hadoop, HdfsCluster
from hdfs_support import CONTRACT_CLASSES, JAVA


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with HdfsCluster(ASHLAR, tmp_path_factory.mktemp("hdfs") / "cluster", nodes=1, gateways=1) as cluster:
        cluster.start()
        yield cluster


@pytest.mark.parametrize("name", CONTRACT_CLASSES)
def test_gateway_passes(cluster, tmp_path, name):
    Hadoop(tmp_path / "hadoop", cluster.properties()).junit(JAVA / f"{name}.java")
