#!/usr/bin/env python3
"""Counts the serial round trips of operations on 3+3 with TLS and a delay on every link: their time divided by the measured round trip.

Needs root, and `scripts/tools.sh hdfs` for hdfs-64k. No packet leaves the network namespaces that it creates.
Prints one JSON object per line, and a table with the operations of the leader on standard error."""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import tables
from delayed_cluster import DelayedCluster
from harness.cluster import DURABILITY_MODES
from harness.hadoop import Hadoop
from harness.results import Measurement, report
from round_trip_workloads import WARM_UP, WORKLOADS, Job
from users import USER_ID, as_root, as_user, user_directory

HDFS_ROW = "hdfs-64k"
HDFS_FILES = 8
ROWS = [*WORKLOADS, HDFS_ROW]
# These rows make so few commits that they wait for the cleanup after earlier rows. The commits of others can include some of it.
SETTLED_ROWS = {"append-journal", "lock", "sqlite-query", "sqlite-wal"}
# In milliseconds. Longer ones approach the election timeout.
MAX_ROUND_TRIP = 200


class RoundTrips:
    """Measures rows on one cluster. `label` distinguishes the results of two programs."""

    def __init__(self, cluster: DelayedCluster, scratch: Path, scale: int, label: str) -> None:
        self.cluster = cluster
        self.scratch = scratch
        self.scale = scale
        self.label = label
        self.round_trip = cluster.measure_round_trip()
        self.results: list[Measurement] = []

    @contextmanager
    def meter(self, row: str, mode: str, unit: str, count: int) -> Iterator[None]:
        with as_root():
            commits_before, operations_before = self.cluster.counters()
        begun = time.monotonic()
        yield
        seconds = time.monotonic() - begun
        with as_root():
            commits, operations = self.cluster.counters()
        fields = {
            "case": f"{mode} {self.label}".strip(),
            "commits_per_op": (commits - commits_before) / count,
            "operations_per_op": {name: total / count for name, total in (operations - operations_before).most_common()},
            "round_trip_ms": self.round_trip * 1000,
        }
        self.results.append(report(row, f"per {unit}", [seconds / count / self.round_trip], **fields))

    def count(self, row: str, mode: str) -> int:
        return self.scale * (WORKLOADS[row].count_fsync if mode == "fsync" else WORKLOADS[row].count_close)

    def upload(self, cases: list[tuple[str, str]]) -> None:
        """Creates a directory with the old files for each row and mode."""
        root = user_directory(self.scratch / "rows")
        for row, mode in cases:
            source = user_directory(root / f"{row}-{mode}")
            if prepare := WORKLOADS[row].prepare:
                prepare(source, self.count(row, mode))
        owner = [f"ASHLAR_CLIENT__USER__{name}={USER_ID}" for name in ("UID", "GID")]
        subprocess.check_output(self.cluster.on("client", *owner, self.cluster.ashlar, "fs", "put", "-r", root, "/rows"))

    def mount_row(self, row: str, mode: str) -> None:
        """Uses a new mount, so that nothing is cached from earlier rows."""
        workload = WORKLOADS[row]
        directory = f"rows/{row}-{mode}"
        point = self.scratch / "mount"
        point.mkdir(exist_ok=True)
        if row in SETTLED_ROWS:
            self.cluster.settle()
        with self.cluster.mounted(point, mode), as_user():
            workload.run(Job(point / directory, self.scratch / directory, self.count(row, mode), partial(self.meter, row, mode, workload.unit)))

    def hdfs_row(self) -> None:
        """The gateway is on the client's host, so only the requests behind it are delayed."""
        hadoop = Hadoop(self.scratch / "hadoop", {})
        count = self.scale * HDFS_FILES
        with self.cluster.serving("hdfs", f"--config={self.cluster.root}/node-hdfs.toml"), hadoop.workloads(*self.cluster.on("client")) as run:
            run("put-64k", WARM_UP, "hdfs://127.0.0.1:9820/hdfs", 1)
            with self.meter(HDFS_ROW, "", "file", count):
                run("put-64k", count, "hdfs://127.0.0.1:9820/hdfs/measured", 1)


def measure(program: str, label: str, arguments: argparse.Namespace) -> list[Measurement]:
    with tempfile.TemporaryDirectory(prefix="ashlar-round-trips-") as scratch, DelayedCluster(program, arguments.round_trip / 1000) as cluster:
        os.chmod(scratch, 0o755)
        cluster.start()
        cluster.run("fs", "chmod", "777", "/")
        rows = RoundTrips(cluster, Path(scratch), arguments.scale, label)
        modes = [arguments.durability] if arguments.durability else DURABILITY_MODES
        cases = [(row, mode) for row in dict.fromkeys(arguments.only) if row != HDFS_ROW for mode in modes]
        rows.upload(cases)
        cluster.settle()
        for row, mode in cases:
            rows.mount_row(row, mode)
        if HDFS_ROW in arguments.only:
            rows.hdfs_row()
        return rows.results


def summary(results: list[Measurement]) -> str:
    rows = []
    for found in results:
        operations = ", ".join(f"{name} {tables.number(count)}" for name, count in found["operations_per_op"].items())
        rows.append([found["metric"], found["case"], tables.quantity(found), tables.number(found["commits_per_op"]), operations])
    return tables.table(["row", "case", "round trips", "commits", "operations of the leader"], rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the binary to measure")
    parser.add_argument("--before", metavar="BINARY", help="an earlier binary, which is measured first, on a cluster of its own")
    parser.add_argument("--only", nargs="+", choices=ROWS, default=ROWS, metavar="ROW", help="default: all of %(choices)s")
    parser.add_argument("--durability", choices=DURABILITY_MODES, help="the mode of the mounts; default: both")
    parser.add_argument("--round-trip", type=float, default=20, metavar="MS", help="a longer one reduces the share of CPU time; default: %(default)s")
    parser.add_argument("--scale", type=int, default=1, help="multiplies the number of operations and files; default: %(default)s")
    arguments = parser.parse_args()
    if not 1 <= arguments.round_trip <= MAX_ROUND_TRIP:
        parser.error(f"--round-trip must be between 1 and {MAX_ROUND_TRIP}")
    if arguments.scale < 1:
        parser.error("--scale must be at least 1")
    if os.geteuid() != 0:
        parser.error("network namespaces need root")

    os.umask(0o022)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    programs = {"before": arguments.before, "after": arguments.ashlar} if arguments.before else {"": arguments.ashlar}
    runs = [measure(program, label, arguments) for label, program in programs.items()]
    print(summary([found for pair in zip(*runs, strict=True) for found in pair]), end="", file=sys.stderr)


if __name__ == "__main__":
    main()
