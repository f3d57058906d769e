"""A cluster with TLS whose hosts are network namespaces, with the same delay between any two. Needs root."""

import re
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import network
from harness.wait import wait_until

NAMENODE_PORT = 8020
METRICS_URL = "http://127.0.0.1:8030/metrics"
STOP_TIMEOUT = 60
# Longer than the interval of the leader's background work and of the datanodes' heartbeats.
IDLE_SECONDS = 1.5
# Prints the durations of TCP handshakes.
PROBE = """
import socket, sys, timeit
print(*timeit.repeat(lambda: socket.create_connection(sys.argv[1:], timeout=10).close(), number=1, repeat=9))
"""


class DelayedCluster(network.NetworkCluster):
    """`round_trip` is in seconds. Mounts and gateways run on the host `client`."""

    def __init__(self, program: str, round_trip: float) -> None:
        super().__init__(program, namenodes=3, datanodes=3)
        self.round_trip = round_trip
        self.leader_host: str | None = None

    def connect(self) -> None:
        router = Path(__file__).with_name("delayed_router.py")
        devices = [f"{host}={address}" for host, address in self.address.items()]
        self.spawn_on("switch", sys.executable, router, self.round_trip / 2, *devices).stdout.readline()
        for host in self.address:
            self.switch(f"link set {host} netns {self.namespace[host]} name eth0")

    def enter(self, host: str) -> list[str]:
        # Unlike `ip netns exec`, this keeps the mount namespace, so that workloads can reach a mount.
        return ["nsenter", f"--net=/run/netns/{self.namespace[host]}"]

    def measure_round_trip(self) -> float:
        output = subprocess.check_output(self.on("client", sys.executable, "-c", PROBE, self.address["nn1"], NAMENODE_PORT))
        # A longer sample includes a wait for the CPU, and would make the counts too low.
        return min(map(float, output.split()))

    def settle(self) -> None:
        """Finds the leader, and waits until it has committed the cleanup after earlier clients."""

        def is_idle() -> bool:
            commits, _ = self.counters()
            time.sleep(IDLE_SECONDS)
            return self.counters()[0] == commits

        self.leader_host = self.leader()
        wait_until("the leader is idle", is_idle)

    def counters(self) -> tuple[int, Counter[str]]:
        """Returns the leader's commit index, and its completed operations by name. Uses no delayed link. Call `settle` first."""
        curl = ["curl", "--silent", "--show-error", "--fail", "--noproxy", "*", METRICS_URL]
        metrics = subprocess.check_output(self.on(self.leader_host, *curl), text=True)
        if "ashlar_namenode_leads 1" not in metrics.splitlines():
            raise RuntimeError(f"{self.leader_host} lost the leadership during a measurement; is the machine overloaded?")
        operations: Counter[str] = Counter()
        for name, count in re.findall(r'(?m)^ashlar_namenode_operations_total\{.*operation="([^"]+)".* (\d+)$', metrics):
            operations[name] += int(count)
        # The request for the metrics causes this query.
        del operations["FindSnapshots"]
        return int(re.findall(r"(?m)^ashlar_namenode_commit_index (\d+)$", metrics)[0]), operations

    @contextmanager
    def serving(self, *arguments: str | Path) -> Iterator[None]:
        """Runs a mount or a gateway, and stops it cleanly, so that its session does not expire during a later measurement."""
        log = self.log("client")
        command = self.on("client", self.ashlar, *arguments)
        with log.open("w") as errors, subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors) as process:
            try:
                if not process.stdout.readline():
                    raise RuntimeError(f"ashlar {arguments[0]} did not start:\n{log.read_text()}")
                yield
                process.terminate()
                if process.wait(STOP_TIMEOUT) != 0:
                    raise RuntimeError(f"ashlar {arguments[0]} ended with status {process.returncode}:\n{log.read_text()[-4000:]}")
            finally:
                process.kill()

    @contextmanager
    def mounted(self, point: Path, durability: str) -> Iterator[None]:
        try:
            with self.serving("mount", "--foreground", "-o", f"allow_other,durability={durability}", point):
                yield
        finally:
            # Only a killed mount is still there.
            subprocess.run(["umount", "--lazy", point], check=False, stderr=subprocess.DEVNULL)
