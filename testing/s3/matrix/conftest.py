"""Runs each test against a gateway without TLS and one with it."""

import os
import sys
from dataclasses import dataclass

import boto3
import pytest
from s3_calls import new_bucket
from s3_cluster import S3Cluster

EXIT_STATUS = pytest.StashKey[int]()


@dataclass
class Gateway:
    scheme: str
    host: str
    key: str
    secret: str
    # The file of the certificate authority, if the gateway has TLS.
    ca: str | None

    @property
    def url(self):
        return f"{self.scheme}://{self.host}"


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    with S3Cluster(tmp_path_factory.mktemp("s3") / "cluster") as cluster:
        cluster.serve()
        yield cluster


@pytest.fixture(scope="session")
def endpoints(cluster, environment):
    urls = {"http": cluster.endpoint, "https": cluster.start_tls_gateway("s3-tls")}
    # A library may load its authorities only once, so they are set before the first test.
    for name in "AWS_CA_BUNDLE", "SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS":
        environment.setenv(name, str(cluster.authority))
    return urls


@pytest.fixture(params=["http", "https"])
def gateway(request, cluster, endpoints, monkeypatch):
    url = endpoints[request.param]
    for name, value in (cluster.client_variables() | {"AWS_ENDPOINT_URL": url}).items():
        monkeypatch.setenv(name, value)
    return Gateway(*url.split("://"), *cluster.key, str(cluster.authority) if request.param == "https" else None)


@pytest.fixture
def s3(gateway):
    """A client with the defaults of boto3."""
    return boto3.client("s3", endpoint_url=gateway.url)


@pytest.fixture
def bucket(s3):
    return new_bucket(s3)


def pytest_sessionfinish(session, exitstatus):
    session.config.stash[EXIT_STATUS] = exitstatus


@pytest.hookimpl(trylast=True)
def pytest_unconfigure(config):
    """Exits without destructors: threads that some of the libraries leave behind would abort the process."""
    if EXIT_STATUS in config.stash:
        sys.stdout.flush()
        os._exit(config.stash[EXIT_STATUS])
