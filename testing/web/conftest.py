"""One cluster with two racks and sample files, and one browser, for all tests."""

import os
from pathlib import Path

import pytest
from browser import Browser
from harness.cluster import Cluster
from harness.commands import ASHLAR
from harness.ports import reserve_ports

VARIABLES = {"ASHLAR_NAMENODE__DEAD_AFTER": "8s", "ASHLAR_NAMENODE__REPAIR_AFTER": "8s", "ASHLAR_NAMENODE__CODING_INTERVAL": "500ms"}
NAMES_TO_ESCAPE = [
    "<script>window.obeyed=1<?script>",
    "<img src=x onerror=window.obeyed=2>",
    "\"'><b onclick=window.obeyed=3>",
    os.fsdecode(b"no \xff\xfe text"),
    "two\nlines",
]


def add_rack(cluster):
    namenode = cluster.status()["members"][0]["address"]
    for name in ("r2a", "r2b"):
        home = cluster.root.with_name(name)
        cluster.run("init", home, "--join", namenode, "--datanode", name, "--rack", "/r2", "--listen", f"127.0.0.1:{reserve_ports()}")
        cluster.spawn(name, "datanode", f"--config={home}/node-{name}.toml", "--set=http.listen=127.0.0.1:0")
        cluster.datanodes += 1
    cluster.wait_for_health()


def store_samples(cluster):
    files = {"/photos/2026/quarry.jpg": os.urandom(300_000), "/photos/2026/arch.raw": os.urandom(3_000_000)}
    files |= {f"/logs/2026-11-0{day}.log": b"all is well\n" for day in (1, 2, 3)}
    files |= {f"/names/{name}": b"x\n" for name in NAMES_TO_ESCAPE}
    cluster.run("fs", "mkdir", "-p", "/photos/2026", "/logs", "/names")
    local = cluster.root.with_name("sample")
    for path, content in files.items():
        local.write_bytes(content)
        cluster.run("fs", "put", local, path)
    cluster.run("fs", "chmod", "750", "/logs")


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    with Cluster(ASHLAR, tmp_path_factory.mktemp("web") / "c", 3, variables=VARIABLES) as started:
        os.environ["ASHLAR_CONFIG"] = str(started.client_config)
        started.configure({"datanode": {"rack": "/r1"}}, "dn1", "dn2", "dn3")
        started.start()
        os.environ["AWS_ENDPOINT_URL"] = started.start_s3()
        add_rack(started)
        store_samples(started)
        yield started


@pytest.fixture(scope="session")
def window(cluster):
    with Browser(cluster.web_page(), Path(os.environ["SCREENSHOTS"])) as started:
        yield started


@pytest.fixture
def browser(window, request):
    failures = request.session.testsfailed
    yield window
    if request.session.testsfailed > failures:
        window.shoot("failed")
        print(window.text()[:2000])
