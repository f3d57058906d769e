#!/usr/bin/env python3
"""Measures throughput and latency against the number of clients, on three namenodes, three datanodes and an S3 gateway, and what each burst
leaves behind. `catch-up` instead lets a follower miss a gigabyte, and then makes a backup. Prints one JSON object per line, for overload_plot.py."""

import argparse
import asyncio
import json
import os
import resource
import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from harness.cluster import Cluster
from harness.results import report
from harness.wait import wait_until
from s3_load import Outcomes, Workload, run_clients

SMALL = os.urandom(16_000)
LISTED_KEYS = 100
# A slow upload sends 1 MiB in two seconds.
PIECE, PIECES, PAUSE = os.urandom(128 << 10), 8, 2 / 7
RECOVERY_SECONDS = 5
CATCH_UP_BYTES = 10**9

WORKLOADS: dict[str, Workload] = {
    "small puts": lambda connection, number: connection.request("PUT", f"/load/small/{number % 10_000}", SMALL),
    "listings": lambda connection, _: connection.request("GET", "/load?list-type=2&prefix=listed%2F"),
    "creates": lambda connection, number: connection.request("PUT", f"/load/empty/{number}-{time.time_ns()}"),
    "slow uploads": lambda connection, number: connection.request("PUT", f"/load/large/{number % 1000}", PIECE, PIECES, PAUSE),
}


class LoadedCluster(Cluster):
    def __init__(self, ashlar: str, root: Path, descriptors: int | None) -> None:
        self._descriptors = descriptors
        super().__init__(ashlar, root, 3)

    def launcher(self, name: str) -> list[str]:
        return ["prlimit", f"--nofile={self._descriptors}"] if self._descriptors else []

    def prepare(self) -> None:
        self.act_as_superuser()
        self.start()
        self._address = self.start_gateway("s3", "s3", {"s3": {"connections_per_address": 4096}})
        self._key = self.access_key(0)
        self.load(lambda connection, _: connection.request("PUT", "/load"), 1, lambda started: started < 1)
        self.load(lambda connection, number: connection.request("PUT", f"/load/listed/{number}"), 8, lambda started: started < LISTED_KEYS)

    def load(self, workload: Workload, clients: int, has_more: Callable[[int], bool]) -> Outcomes:
        return asyncio.run(run_clients(self._address, self._key, workload, clients, has_more))

    def load_for(self, seconds: float, workload: Workload, clients: int) -> Outcomes:
        deadline = time.monotonic() + seconds
        return self.load(workload, clients, lambda _: time.monotonic() < deadline)

    def probe_latency(self) -> float:
        """Returns the median latency of small puts from one client, in microseconds."""
        return statistics.median(self.load(WORKLOADS["small puts"], 1, lambda started: started < 100).latencies) * 1e6

    def incidents(self) -> dict[str, int]:
        """Counts what a burst must not cause."""
        self.check()
        logs = "".join(self.log(name).read_text() for name in self.processes)
        term = self.json("admin", "raft", "status")["term"]
        return {"elections": term, "expired_sessions": logs.count("session expired"), "failed_volumes": logs.count("the volume has failed")}


def since(before: dict[str, int], after: dict[str, int]) -> dict[str, int]:
    return {name: after[name] - count for name, count in before.items()}


def measure_curve(cluster: LoadedCluster, name: str, client_counts: list[int], seconds: float) -> None:
    normal_latency = cluster.probe_latency()
    initial = cluster.incidents()
    for clients in client_counts:
        outcomes = cluster.load_for(seconds, WORKLOADS[name], clients)
        latencies = sorted(outcomes.latencies) or [0]
        percentiles = {f"p{share}_us": latencies[len(latencies) * share // 100] * 1e6 for share in (50, 99)}
        report(
            "overload.throughput", "requests/s", [len(outcomes.latencies) / outcomes.seconds], case=name, clients=clients, **percentiles,
            refused=outcomes.refused, failed=len(outcomes.failures), first_failure=outcomes.failures[:1],
        )
    time.sleep(RECOVERY_SECONDS)
    latency = cluster.probe_latency()
    report(
        "overload.latency_after", "us", [latency], case=name, before=normal_latency, peak_mib=cluster.memory_mib("VmHWM"),
        **since(initial, cluster.incidents()),
    )


def measure_catch_up(cluster: LoadedCluster) -> None:
    follower = next(name for name in cluster.namenodes if name != cluster.leader())
    initial = cluster.incidents()
    cluster.kill(follower)
    count = CATCH_UP_BYTES // len(SMALL)
    cluster.load(lambda connection, number: connection.request("PUT", f"/load/{number}", os.urandom(len(SMALL))), 64, lambda started: started < count)
    commit = max(member["commit"] for member in raft_members(cluster))
    begun = time.monotonic()
    cluster.start_servers()
    wait_until("the follower has caught up", lambda: sum(member["applied"] >= commit for member in raft_members(cluster)) == 3, timeout=600)
    seconds = time.monotonic() - begun
    report("overload.catch_up", "s", [seconds], by_snapshot="snapshot installed" in cluster.log(follower).read_text(), **since(initial, cluster.incidents()))
    backup = cluster.root / "backup"
    begun = time.monotonic()
    cluster.run("admin", "backup", backup)
    report("overload.backup", "s", [time.monotonic() - begun], bytes=backup.stat().st_size)


def raft_members(cluster: Cluster) -> list[dict[str, int]]:
    """Returns the status of the namenodes that answer."""
    members = json.loads(cluster.attempt("admin", "raft", "status", "--json").stdout)["members"]
    return [member for member in members if member.get("applied") is not None]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the program")
    parser.add_argument("--only", nargs="+", choices=[*WORKLOADS, "catch-up"], default=list(WORKLOADS))
    parser.add_argument("--clients", nargs="+", type=int, default=[1, 4, 16, 64, 256, 1000, 4000], help="default: %(default)s")
    parser.add_argument("--seconds", type=float, default=15, help="the time in which requests start, at each point; default: %(default)s")
    parser.add_argument("--descriptors", type=int, help="the hard limit of each server")
    arguments = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    for name in arguments.only:
        with tempfile.TemporaryDirectory(prefix="ashlar-bench-") as scratch, LoadedCluster(arguments.ashlar, Path(scratch, "c"), arguments.descriptors) as cluster:
            cluster.prepare()
            if name == "catch-up":
                measure_catch_up(cluster)
            else:
                measure_curve(cluster, name, arguments.clients, arguments.seconds)


if __name__ == "__main__":
    main()
