"""What a migrated warehouse meets: names of other interfaces, huge sparse files, job files, and the trash."""

import json
import os
import re
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import hdfs
import hdfs_native
import pytest
from block_stream import Stream
from harness.commands import ASHLAR
from harness.hadoop import SUPERUSER, HdfsCluster
from harness.wait import wait_until
from wire import greeting

TRASH_SECONDS = 4


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with HdfsCluster(ASHLAR, tmp_path_factory.mktemp("hdfs") / "cluster", nodes=1, gateways=2, settings=SUPERUSER, datanodes=2) as cluster:
        cluster.variables["ASHLAR_HDFS__TRASH_INTERVAL"] = f"{TRASH_SECONDS}s"
        cluster.start()
        yield cluster


@pytest.fixture
def web(cluster):
    return hdfs.InsecureClient(f"http://{cluster.address}", user="root")


@pytest.fixture
def empty(tmp_path):
    (tmp_path / "empty").touch()
    return tmp_path / "empty"


@pytest.fixture
def trash(cluster, web):
    """The trash of `nobody`, with a directory that is not a checkpoint."""
    web.makedirs("/user/nobody/.Trash/keep")
    cluster.run("fs", "chown", "-R", "nobody", "/user/nobody")
    return "/user/nobody/.Trash"


def doctor(cluster: HdfsCluster) -> str:
    command = [cluster.ashlar, "admin", "doctor", f"--config={cluster.root}/client.toml"]
    return subprocess.run(command, check=False, stdout=subprocess.PIPE, text=True).stdout


def test_every_listed_name_leads_to_its_file(cluster, web, empty):
    names = ["10:00", "10%3A00", "10\uf03a00", "caf\udce9", "café"]
    cluster.run("fs", "mkdir", "/names")
    for length, name in enumerate(names, start=1):
        cluster.run("fs", "put", empty, f"/names/{name}")
        cluster.run("fs", "truncate", f"--size={length}", f"/names/{name}")
    native = hdfs_native.Client(f"hdfs://{cluster.address}")
    listed = [entry.path for entry in native.list_status("/names")]
    assert listed == [f"/names/{name}" for name in web.list("/names")] and ":" not in "".join(listed)
    assert sorted(native.get_file_info(path).length for path in listed) == [1, 2, 3, 4, 5]
    assert [web.status(f"/names/{name}")["length"] for name in names[:3]] == [1, 2, 3]
    for path in listed:
        native.rename(path, f"{path}.moved", False)
    for name in names:
        cluster.run("fs", "rm", f"/names/{name}.moved")


def test_names_are_listed_as_in_0_3_without_escapes(tmp_path):
    with HdfsCluster(ASHLAR, tmp_path / "cluster", nodes=1, gateways=1, settings=SUPERUSER, datanodes=1) as cluster:
        cluster.variables["ASHLAR_HDFS__ESCAPE_NAMES"] = "false"
        cluster.start()
        web = hdfs.InsecureClient(f"http://{cluster.address}", user="root")
        for name in ("10:00", "11\uf03a00"):
            web.write(f"/names/{name}/file", name.encode())
        assert web.list("/names") == cluster.run("fs", "ls", "/names").replace("/", "").split() == ["10:00", "11\uf03a00"]
        assert web.status("/names/10\uf03a00/file")["length"] == 5


def test_listing_of_huge_files_needs_little_memory(cluster, wire, web, empty):
    cluster.run("fs", "mkdir", "/huge")
    # The last file has 2 million blocks.
    for name, size in [("a", "125GiB"), ("b", "125GiB"), ("c", "125GiB"), ("d", "256TiB")]:
        cluster.run("fs", "put", empty, f"/huge/{name}")
        cluster.run("fs", "truncate", f"--size={size}", f"/huge/{name}")
    status = Path(f"/proc/{cluster.processes['hd1'].pid}/status")
    before = int(re.findall(r"VmHWM:\s+(\d+)", status.read_text())[0])
    pages = [wire.call("getListing", {1: "/huge", 2: after, 3: 1})[1] for after in (b"", b"b")]
    # A page ends with the flag for further entries.
    assert [page[-1] for page in pages] == [1, 0] and max(map(len, pages)) < 8 << 20
    assert int(re.findall(r"VmHWM:\s+(\d+)", status.read_text())[0]) - before < 64 << 10
    web.delete("/huge", recursive=True)


def test_job_files_do_not_degrade_a_small_cluster(cluster, web):
    web.write("/job.jar", os.urandom(100_000), replication=10)
    assert web.status("/job.jar")["replication"] == 10
    # A new leader counts all blocks again.
    cluster.kill("nn1")
    cluster.start_servers()
    counts = wait_until("the blocks are counted", lambda: (found := cluster.status().get("redundancy")) and found.get("scanned_blocks") and found)
    assert counts["under_replicated"] == 0, json.dumps(counts)
    cluster.start()


def test_superuser_has_its_hadoop_names(cluster):
    hdfs.InsecureClient(f"http://{cluster.address}", user="hdfs").makedirs("/staging")
    for user, owner in [("hdfs", "hdfs"), ("nobody", "hdfs"), ("root", "root")]:
        status = hdfs.InsecureClient(f"http://{cluster.address}", user=user).status("/staging")
        assert (status["owner"], status["group"]) == (owner, "supergroup"), user


def test_trash_counts_from_the_removal(cluster, web, trash):
    web.write("/removed/Current/table", b"old")
    web.set_times("/removed/Current/table", modification_time=1000)
    cluster.run("fs", "chown", "-R", "nobody", "/removed")
    removed_at = time.monotonic()
    web.rename("/removed/Current", f"{trash}/Current")
    wait_until("the trash is empty", lambda: web.list(trash) == ["keep"])
    assert time.monotonic() - removed_at >= TRASH_SECONDS


def test_trash_keeps_what_its_owner_cannot_delete(cluster, web, trash):
    web.write("/removed/Current/foreign/file", b"of root")
    web.set_owner("/removed/Current", "nobody")
    web.rename("/removed/Current", f"{trash}/Current")
    wait_until("doctor reports it", lambda: "cannot empty the trash" in doctor(cluster))
    (checkpoint,) = set(web.list(trash)) - {"keep"}
    assert cluster.run("fs", "cat", f"{trash}/{checkpoint}/foreign/file") == "of root"
    cluster.run("fs", "rm", "-r", f"{trash}/{checkpoint}")
    wait_until("the finding has ended", lambda: "cannot empty the trash" not in doctor(cluster))


def test_quiet_stream_outlasts_the_idle_timeout(cluster, wire):
    cluster.kill("hd2")
    cluster.spawn("hd2", "hdfs", f"--config={cluster.root}/node-hd2.toml", "--set=hdfs.idle_timeout=2s")
    cluster.start()
    wire.create("/quiet", "task")
    with ExitStack() as stack:
        stream = Stream(wire, stack, "/quiet", "hd2")
        assert stream.flush(b"A" * 512)
        with wire.connect("hd2") as idle:
            idle.sendall(greeting(bytes(16), "root"))
            assert not idle.recv(1), "an idle connection is closed"
        assert stream.flush(b"B")


def test_fsck_reports_lost_blocks(cluster, web):
    """Stays the last test, because it leaves the datanodes dead."""

    def fsck(options: str) -> str:
        with build_opener(ProxyHandler({})).open(f"http://{cluster.address}/fsck?path=/lost.jar&{options}") as reply:
            return str(reply.read().decode())

    web.write("/lost.jar", os.urandom(100_000), replication=10)
    assert fsck("ugi=root").endswith("is HEALTHY\n") and fsck("ugi=nobody").startswith("Access denied for user")
    cluster.variables |= {"ASHLAR_NAMENODE__SUSPECT_AFTER": "5s", "ASHLAR_NAMENODE__DEAD_AFTER": "10s"}
    cluster.kill("nn1", "dn1", "dn2")
    cluster.spawn("nn1", "namenode", f"--config={cluster.root}/node-nn1.toml")
    wait_until("the datanodes count as dead", lambda: fsck("ugi=root").endswith("is CORRUPT\n"))
    assert "\t/lost.jar\n" in fsck("ugi=root&listcorruptfileblocks=1")


def test_trash_in_the_target_of_a_mirror_is_left_alone(cluster, web):
    web.makedirs("/primary/home/.Trash/Current/file")
    web.makedirs("/user")
    mirror = ["mirror", "/primary/home", "--to", f"{cluster.root}/client.toml:/user/mirrored"]
    cluster.run(*mirror)
    # Homes are visited in the order of their names.
    for _ in range(2):
        web.makedirs("/user/witness/.Trash/Current/file")
        wait_until("a pass has made a checkpoint", lambda: "Current" not in web.list("/user/witness/.Trash"))
    assert web.list("/user/mirrored/.Trash") == ["Current"]
    cluster.run(*mirror)
