"""One cluster for all tests, and a bucket for each."""

import botocore
import pytest
from s3_calls import new_bucket, remove_bucket
from s3_cluster import S3Cluster
from s3_wire import RawClient


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    with S3Cluster(tmp_path_factory.mktemp("s3") / "cluster") as cluster:
        # Lifecycle rules are applied at this interval.
        cluster.configure({"namenode": {"ttl_interval": "1s"}})
        cluster.serve()
        yield cluster


@pytest.fixture(scope="session")
def other(cluster):
    """The client of a user who owns nothing."""
    client = cluster.new_user(4242)
    cluster.run("admin", "user", "add", "other-user", "--uid=4242")
    return client


@pytest.fixture
def anonymous(cluster):
    return cluster.client(signature_version=botocore.UNSIGNED)


@pytest.fixture
def wire(cluster):
    return RawClient(cluster)


@pytest.fixture
def bucket(s3):
    """A new bucket. Its removal checks that all that a test has stored can be listed and deleted."""
    name = new_bucket(s3)
    yield name
    remove_bucket(s3, name)


@pytest.fixture
def ranged(s3, bucket):
    """Stores the object `ranged`."""
    s3.put_object(Bucket=bucket, Key="ranged", Body=b"0123456789")
