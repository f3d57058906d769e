"""A gateway and a key as an application has them after a migration from MinIO."""

import pytest
from s3_calls import new_bucket
from s3_cluster import S3Cluster
from s3_probes import policy


@pytest.fixture(scope="session")
def cluster(tmp_path_factory, environment):
    with S3Cluster(tmp_path_factory.mktemp("s3") / "cluster", nodes=1) as cluster:
        cluster.serve(compatibility="minio")
        cluster.cli("admin", "s3-policy", "put", "readwrite", "-", stdin=policy(("Allow", "*", "*")).encode())
        cluster.run("admin", "user", "add", "app", "--uid=5000")
        cluster.run("admin", "user", "set", "app", "--policies=readwrite", "--s3-only=true")
        cluster.key = cluster.access_key("app")
        for name, value in cluster.client_variables().items():
            environment.setenv(name, value)
        yield cluster


@pytest.fixture
def bucket(s3):
    return new_bucket(s3)
