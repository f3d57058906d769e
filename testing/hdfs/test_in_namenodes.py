"""Gateways that run in namenodes."""

import os
import re
import shutil
import subprocess
import tempfile
import tomllib
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from block_stream import PIECE, Stream
from harness.cluster import Cluster
from harness.commands import ASHLAR
from harness.hadoop import NAMESERVICE, Hadoop, HdfsCluster, is_listening
from harness.wait import wait_until
from hdfs_support import NOBODY
from wire import Fields, WireClient, call_frame, decode, greeting, read_reply

# The address of a namenode's own gateway in the audit log.
IN_PROCESS = '"127.0.0.1:0"'


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with HdfsCluster(ASHLAR, tmp_path_factory.mktemp("hdfs") / "cluster", nodes=3, gateways=1, keys=True, in_namenodes=True) as cluster:
        cluster.start()
        yield cluster


def exception_of(call: Callable[[], object]) -> str:
    """Returns the simple name of the exception with which a call fails, or an empty text."""
    try:
        call()
    except RuntimeError as error:
        return str(error).rpartition(".")[2]
    return ""


def new_directory(path: str) -> Fields:
    return {1: path, 2: {1: 0o777}, 3: 0}


def follower(cluster: HdfsCluster) -> str:
    return min(cluster.rpc_ports.keys() - {cluster.leader()})


def audit_entry(cluster: HdfsCluster, path: str) -> str:
    def find() -> list[str]:
        return [line for log in cluster.root.glob("nn*/audit.log") for line in log.read_text().splitlines() if path in line]

    return str(wait_until(f"{path} is in the audit log", find)[0])


def count_operations(cluster: HdfsCluster) -> Counter[str]:
    """Returns how often the namenodes have answered each operation."""
    counts: Counter[str] = Counter()
    for name in cluster.rpc_ports:
        address = tomllib.loads((cluster.root / f"node-{name}.toml").read_text())["http"]["listen"]
        with closing(HTTPConnection(address, timeout=60)) as connection:
            connection.request("GET", "/metrics")
            metrics = connection.getresponse().read().decode()
        for operation, count in re.findall(r'ashlar_namenode_operations_total\{operation="(\w+)".*\} (\d+)', metrics):
            counts[operation] += int(count)
    return counts


def test_follower_refuses_calls_and_leader_checks_permissions(cluster, wire):
    leader = cluster.leader()
    assert exception_of(lambda: wire.call("mkdirs", new_directory("/shared"), follower(cluster))) == "StandbyException"
    assert exception_of(lambda: wire.call("mkdirs", new_directory("/shared"), leader, user="nobody")) == "AccessControlException"
    wire.call("mkdirs", new_directory("/shared"), leader)
    wire.call("mkdirs", new_directory("/shared/own"), leader, user="nobody")
    assert decode(wire.call("getFileInfo", {1: "/shared/own"})[1])[5] == b"nobody"
    assert IN_PROCESS in audit_entry(cluster, "/shared/own")


def test_all_calls_of_a_burst_are_answered(cluster, wire):
    client = os.urandom(16)
    with wire.connect(cluster.leader()) as connection, connection.makefile("rb") as stream:
        calls = [call_frame(client, "getFileInfo", {1: path}) for path in ["/", "/missing"] * 150]
        connection.sendall(greeting(client, "root") + b"".join(calls))
        assert sum(bool(read_reply(stream)) for _ in calls) == 150


def test_hadoop_follows_the_leader_and_sends_data_to_the_separate_gateway(cluster, tmp_path):
    expected = {"create": ["Create", "Complete"], "stat": ["Stat"], "open": ["Open"], "rename": ["Rename"], "delete": ["Delete"]}
    with Hadoop(tmp_path / "hadoop", cluster.properties()).workloads() as run:
        run("put-64k", 8, f"{NAMESERVICE}/before", 4)
        for workload, operations in expected.items():
            before = count_operations(cluster)
            run(workload, 20, f"{NAMESERVICE}/counted", 4)
            # Keep-alives and lookups of users add a few.
            sent = {name: round(count / 20) for name, count in (count_operations(cluster) - before).items() if count > 10}
            assert sent == dict.fromkeys(operations, 1), (workload, sent)
        cluster.kill(cluster.leader())
        run("get-64k", 8, f"{NAMESERVICE}/before", 4)
        run("create", 8, f"{NAMESERVICE}/after", 4)
    assert IN_PROCESS in audit_entry(cluster, "/after/")
    assert all(f"ashlar_hdfs_{name}_bytes_total {8 << 16}" in cluster.metrics("hd1") for name in ("written", "read"))
    cluster.start()


def test_stream_and_repeated_call_survive_a_stopped_leader(cluster, wire):
    leader = cluster.leader()
    client = os.urandom(16)
    inode = wire.create("/stopped", "task", leader, client)
    with ExitStack() as stack:
        stream = Stream(wire, stack, "/stopped", leader)
        assert all(stream.flush(b"A" * PIECE) for _ in range(3))
        cluster.processes[leader].terminate()
        assert cluster.processes[leader].wait(60) == 0
    cluster.kill(leader)
    assert cluster.run("fs", "cat", "/stopped") == "A" * 3 * PIECE
    assert wire.create("/stopped", "task", cluster.leader(), client) == inode
    cluster.start()


def test_follower_forwards_without_peers_and_fails_over_without_a_leader(cluster, wire):
    """Stays the last test of the shared cluster, because it leaves that without a majority."""

    def restart(name: str, *settings: str) -> None:
        cluster.spawn(name, "namenode", f"--config={cluster.root}/node-{name}.toml", *(f"--set={setting}" for setting in settings))

    name = follower(cluster)
    cluster.kill(name)
    config = cluster.root / f"node-{name}.toml"
    config.write_text(re.sub(r"(?m)^peers = .*$", "", config.read_text()))
    restart(name, "client.op_timeout=3s")
    wait_until("its gateway serves", lambda: cluster.metrics(name))
    assert wire.call("getFileInfo", {1: "/"}, name)

    cluster.kill(*(cluster.rpc_ports.keys() - {name}))
    wait_until("it sends clients away", lambda: exception_of(lambda: wire.call("getFileInfo", {1: "/"}, name)) == "StandbyException")
    cluster.kill(name)
    cluster.log(name).unlink()
    restart(name)
    wait_until("it starts without a leader", lambda: "is ready" in cluster.log(name).read_text())
    with wire.connect(name) as connection:
        assert not connection.recv(1)


def test_only_the_setting_joins_the_roles_also_for_an_ordinary_user():
    with tempfile.TemporaryDirectory() as home, HdfsCluster(ASHLAR, Path(home, "c"), nodes=1, gateways=0, in_namenodes=True) as cluster:
        config = f"--config={cluster.root}/node-nn1.toml"
        refusal = subprocess.run([ASHLAR, "hdfs", config], check=False, capture_output=True, text=True, timeout=60)
        assert refusal.returncode != 0 and "in_namenode" in refusal.stderr, refusal
        cluster.spawn("nn1", "namenode", config, "--set=hdfs.in_namenode=false")
        Cluster.start(cluster)
        assert not is_listening(cluster.ports["nn1"])

        cluster.kill(*cluster.processes)
        program = shutil.copy(ASHLAR, home)
        subprocess.run(["chown", "-R", str(NOBODY), home], check=True)
        cluster.processes["nn1"] = subprocess.Popen([program, "namenode", config, "--log-level=error"], user=NOBODY, cwd=home)
        wait_until("its gateway serves", lambda: cluster.metrics("nn1"))
        wire = WireClient(cluster)
        assert exception_of(lambda: wire.call("mkdirs", new_directory("/d"), "nn1", user="daemon")) == "AccessControlException"
        assert wire.call("mkdirs", new_directory("/d"), "nn1")[1]
