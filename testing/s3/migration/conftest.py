"""Each file has a cluster of its own, because an import takes all buckets and accounts of its source."""

import pytest
from s3_cluster import S3Cluster
from s3_sources import Minio


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with S3Cluster(tmp_path_factory.mktemp("s3") / "cluster", nodes=1) as cluster:
        cluster.serve(compatibility="minio")
        yield cluster


@pytest.fixture(scope="module")
def minio(cluster):
    return Minio(cluster)
