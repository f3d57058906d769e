"""Claims about gateways that run in namenodes."""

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

from block_tokens import PIECE, Stream
from clients import NOBODY
from cluster import Cluster
from hadoop import NAMESERVICE, Hadoop, HdfsCluster, is_listening
from stores import wait_until
from wire import Fields, WireClient, call_frame, decode, greeting, read_reply

# The address of a namenode's own gateway in the audit log.
IN_PROCESS = '"127.0.0.1:0"'


def exception_of(call: Callable[[], object]) -> str:
    """Returns the simple name of the exception with which a call fails, or an empty text."""
    try:
        call()
    except RuntimeError as error:
        return str(error).rpartition(".")[2]
    return ""


def new_directory(path: str) -> Fields:
    return {1: path, 2: {1: 0o777}, 3: 0}


class NamenodeClaims(WireClient):
    def __init__(self, cluster: HdfsCluster, scratch: Path) -> None:
        super().__init__(cluster)
        self.scratch = scratch

    def follower(self) -> str:
        return min(self.cluster.rpc_ports.keys() - {self.cluster.leader()})

    def audit_entry(self, path: str) -> str:
        def find() -> list[str]:
            return [line for log in self.cluster.root.glob("nn*/audit.log") for line in log.read_text().splitlines() if path in line]

        return str(wait_until(f"{path} is in the audit log", find)[0])

    def operations(self) -> Counter[str]:
        """Returns how often the namenodes have answered each operation."""
        counts: Counter[str] = Counter()
        for name in self.cluster.rpc_ports:
            address = tomllib.loads((self.cluster.root / f"node-{name}.toml").read_text())["http"]["listen"]
            with closing(HTTPConnection(address, timeout=60)) as connection:
                connection.request("GET", "/metrics")
                metrics = connection.getresponse().read().decode()
            for operation, count in re.findall(r'ashlar_namenode_operations_total\{operation="(\w+)".*\} (\d+)', metrics):
                counts[operation] += int(count)
        return counts

    def claim_follower_refuses_calls_and_leader_checks_permissions(self) -> None:
        leader = self.cluster.leader()
        assert exception_of(lambda: self.call("mkdirs", new_directory("/shared"), self.follower())) == "StandbyException"
        assert exception_of(lambda: self.call("mkdirs", new_directory("/shared"), leader, user="nobody")) == "AccessControlException"
        self.call("mkdirs", new_directory("/shared"), leader)
        self.call("mkdirs", new_directory("/shared/own"), leader, user="nobody")
        assert decode(self.call("getFileInfo", {1: "/shared/own"})[1])[5] == b"nobody"
        assert IN_PROCESS in self.audit_entry("/shared/own")

    def claim_all_calls_of_a_burst_are_answered(self) -> None:
        client = os.urandom(16)
        with self.connect(self.cluster.leader()) as connection, connection.makefile("rb") as stream:
            calls = [call_frame(client, "getFileInfo", {1: path}) for path in ["/", "/missing"] * 150]
            connection.sendall(greeting(client, "root") + b"".join(calls))
            assert sum(bool(read_reply(stream)) for _ in calls) == 150

    def claim_hadoop_follows_the_leader_and_sends_data_to_the_separate_gateway(self) -> None:
        expected = {"create": ["Create", "Complete"], "stat": ["Stat"], "open": ["Open"], "rename": ["Rename"], "delete": ["Delete"]}
        with Hadoop(self.scratch / "hadoop", self.cluster.properties()).workloads() as run:
            run("put-64k", 8, f"{NAMESERVICE}/before", 4)
            for workload, operations in expected.items():
                before = self.operations()
                run(workload, 20, f"{NAMESERVICE}/counted", 4)
                # Keep-alives and lookups of users add a few.
                sent = {name: round(count / 20) for name, count in (self.operations() - before).items() if count > 10}
                assert sent == dict.fromkeys(operations, 1), (workload, sent)
            self.cluster.kill(self.cluster.leader())
            run("get-64k", 8, f"{NAMESERVICE}/before", 4)
            run("create", 8, f"{NAMESERVICE}/after", 4)
        assert IN_PROCESS in self.audit_entry("/after/")
        assert all(f"ashlar_hdfs_{name}_bytes_total {8 << 16}" in self.cluster.metrics("hd1") for name in ("written", "read"))
        self.cluster.start()

    def claim_stream_and_repeated_call_survive_a_stopped_leader(self) -> None:
        leader = self.cluster.leader()
        client = os.urandom(16)
        inode = self.create("/stopped", "task", leader, client)
        with ExitStack() as stack:
            stream = Stream(self, stack, "/stopped", leader)
            assert all(stream.flush(b"A" * PIECE) for _ in range(3))
            self.cluster.processes[leader].terminate()
            assert self.cluster.processes[leader].wait(60) == 0
        self.cluster.kill(leader)
        assert self.cluster.run("fs", "cat", "/stopped") == "A" * 3 * PIECE
        assert self.create("/stopped", "task", self.cluster.leader(), client) == inode

    def claim_follower_forwards_without_peers_and_fails_over_without_a_leader(self) -> None:
        def restart(name: str, *settings: str) -> None:
            self.cluster.spawn(name, "namenode", f"--config={self.cluster.root}/node-{name}.toml", *(f"--set={setting}" for setting in settings))

        (name,) = self.cluster.rpc_ports.keys() - self.cluster.processes.keys()
        config = self.cluster.root / f"node-{name}.toml"
        config.write_text(re.sub(r"(?m)^peers = .*$", "", config.read_text()))
        restart(name, "client.op_timeout=3s")
        wait_until("its gateway serves", lambda: self.cluster.metrics(name))
        assert self.call("getFileInfo", {1: "/"}, name)

        self.cluster.kill(*(self.cluster.rpc_ports.keys() - {name}))
        wait_until("it sends clients away", lambda: exception_of(lambda: self.call("getFileInfo", {1: "/"}, name)) == "StandbyException")
        self.cluster.kill(name)
        self.cluster.log(name).unlink()
        restart(name)
        wait_until("it starts without a leader", lambda: "is ready" in self.cluster.log(name).read_text())
        with self.connect(name) as connection:
            assert not connection.recv(1)

    def claim_only_the_setting_joins_the_roles_also_for_an_ordinary_user(self) -> None:
        with tempfile.TemporaryDirectory() as home, HdfsCluster(self.cluster.ashlar, Path(home, "c"), nodes=1, gateways=0, in_namenodes=True) as cluster:
            config = f"--config={cluster.root}/node-nn1.toml"
            refusal = subprocess.run([cluster.ashlar, "hdfs", config], check=False, capture_output=True, text=True, timeout=60)
            assert refusal.returncode != 0 and "in_namenode" in refusal.stderr, refusal
            cluster.spawn("nn1", "namenode", config, "--set=hdfs.in_namenode=false")
            Cluster.start(cluster)
            assert not is_listening(cluster.ports["nn1"])

            cluster.kill(*cluster.processes)
            program = shutil.copy(cluster.ashlar, home)
            subprocess.run(["chown", "-R", str(NOBODY), home], check=True)
            cluster.processes["nn1"] = subprocess.Popen([program, "namenode", config, "--log-level=error"], user=NOBODY, cwd=home)
            wait_until("its gateway serves", lambda: cluster.metrics("nn1"))
            wire = WireClient(cluster)
            assert exception_of(lambda: wire.call("mkdirs", new_directory("/d"), "nn1", user="daemon")) == "AccessControlException"
            assert wire.call("mkdirs", new_directory("/d"), "nn1")[1]
