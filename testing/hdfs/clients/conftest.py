"""A cluster for each file, so that the expiring leases of one do not change the commits that another counts."""

import pytest
from harness.commands import ASHLAR
from harness.hadoop import HdfsCluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with HdfsCluster(ASHLAR, tmp_path_factory.mktemp("hdfs") / "cluster", nodes=1, gateways=2, settings='header_timeout = "3s"') as cluster:
        cluster.configure({"namenode": {"lease_soft_limit": "15s", "lease_hard_limit": "15s"}})
        cluster.start()
        yield cluster
