"""One cluster for all tests, and a directory in it for each."""

import os
import uuid

import fsspec
import pytest
from cluster import Cluster


@pytest.fixture(scope="session", autouse=True)
def cluster(tmp_path_factory):
    with Cluster(os.environ["ASHLAR"], tmp_path_factory.mktemp("python") / "c", 1) as started:
        started.start()
        os.environ["ASHLAR_CONFIG"] = f"{started.root}/client.toml"
        yield started


@pytest.fixture
def fs():
    return fsspec.filesystem("ashlar")


@pytest.fixture
def root(fs):
    path = f"/{uuid.uuid4().hex}"
    fs.mkdir(path)
    return path
