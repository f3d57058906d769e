"""One cluster for all tests, and a directory in it for each."""

import os
import uuid

import fsspec
import pytest
from harness.cluster import Cluster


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


@pytest.fixture
def tree(fs, root):
    """Creates files that contain their own names below `root`, and returns a function that maps the current names to the contents."""

    def create(*names):
        fs.pipe({f"{root}/{name}": name.encode() for name in names})
        return lambda: {name.removeprefix(f"{root}/"): fs.cat_file(name).decode() for name in fs.find(root) if fs.isfile(name)}

    return create


@pytest.fixture
def link(cluster, root):
    return lambda target, name: cluster.run("fs", "ln", "-s", target, f"{root}/{name}")


@pytest.fixture
def stranger(monkeypatch):
    """A file system of a user who owns nothing."""
    if os.geteuid() != 0:
        pytest.skip("only root may act as another user")
    with monkeypatch.context() as patch:
        patch.setenv("ASHLAR_CLIENT__USER__UID", "4321")
        patch.setenv("ASHLAR_CLIENT__USER__GID", "4321")
        return fsspec.filesystem("ashlar", skip_instance_cache=True)


@pytest.fixture(autouse=True)
def usual_umask():
    previous = os.umask(0o022)
    yield
    os.umask(previous)
