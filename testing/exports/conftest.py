"""Each module has a file server, since a restart leaves it in a grace period. Each test has a directory of ann in the export."""

import os
import uuid
from contextlib import ExitStack, closing

import pytest
from file_server import ANN, EXPORT, start_file_server
from harness.wait import wait_until
from libnfs import NfsClient
from smb_client import SmbClient


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with start_file_server(tmp_path_factory.mktemp("server")) as server:
        server.cluster.mount()
        yield server


@pytest.fixture
def directory(server, request):
    """The test's directory on a second mount. Its name is its path in the export."""
    name = uuid.uuid4().hex[:12]
    exported = server.path(EXPORT) / name
    exported.mkdir()
    os.chown(exported, ANN.uid, ANN.uid)
    path = server.cluster.point / "exports/shared" / name
    wait_until("the second mount has the directory", path.exists)
    failures = request.session.testsfailed
    yield path
    if request.session.testsfailed > failures:
        print(server.logs())


@pytest.fixture
def connect(server):
    with ExitStack() as clients:

        def connect(protocol, account=ANN):
            client = SmbClient(server, account) if protocol == "smb" else NfsClient(int(protocol.removeprefix("nfs")), account)
            return clients.enter_context(closing(client))

        yield connect
