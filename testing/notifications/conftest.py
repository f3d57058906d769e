"""One cluster for all tests, and a bucket and a webhook for each."""

import itertools
import json
import os

import pytest
import trustme
from harness.webhook_server import WebhookServer
from notifying_cluster import NotifyingBucket, NotifyingCluster

NUMBERS = itertools.count()


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    # A killed gateway loses its claims with its session.
    os.environ.update(ASHLAR_NAMENODE__SESSION_TIMEOUT="10s", ASHLAR_NAMENODE__TTL_INTERVAL="1s")
    with NotifyingCluster(os.environ["ASHLAR"], tmp_path_factory.mktemp("cluster") / "c") as cluster:
        cluster.use_master_key()
        cluster.start()
        yield cluster
        cluster.check()


@pytest.fixture
def bucket(cluster):
    cluster.ensure_gateway()
    yield NotifyingBucket(cluster, f"bucket-{next(NUMBERS)}")
    for target in json.loads(cluster.run("admin", "target", "ls", "--json")):
        print(target)
        cluster.run("admin", "target", "rm", "--force", target["name"])


@pytest.fixture
def webhook():
    with WebhookServer() as server:
        yield server


@pytest.fixture(scope="session")
def authority():
    return trustme.CA()


@pytest.fixture
def ca_file(authority, tmp_path):
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    return tmp_path / "ca.pem"
