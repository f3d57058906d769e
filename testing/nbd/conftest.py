"""One cluster for all tests, and a directory in it for each."""

import os
import re

import pytest
from harness.cluster import Cluster


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    with Cluster(os.environ["ASHLAR"], tmp_path_factory.mktemp("nbd") / "c", 3, datanodes=4) as started:
        started.start()
        yield started


@pytest.fixture
def directory(cluster, request):
    path = "/" + re.sub(r"\W", "_", request.node.name)
    cluster.run("fs", "mkdir", path)
    return path


@pytest.fixture
def disk(cluster, directory):
    """Returns the path of an empty disk of 64 MiB."""
    cluster.run("fs", "truncate", "--size=64MiB", f"{directory}/vm")
    return f"{directory}/vm"
