"""A cluster with a master key for each file. The master key alone encrypts nothing."""

import pytest
from s3_cluster import S3Cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with S3Cluster(tmp_path_factory.mktemp("sse") / "cluster", encrypted=False) as cluster:
        cluster.use_master_key()
        # The gateway logs all that it can, because the tests search the logs for secrets.
        cluster.serve({"RUST_LOG": "debug,h2=info"}, access_log=cluster.log("access"))
        yield cluster
