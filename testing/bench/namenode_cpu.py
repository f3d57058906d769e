#!/usr/bin/env python3
"""Measures the CPU time of one namenode for a query and for a commit, which a mount sends one at a time. Needs root.

Prints one JSON object per line."""

import argparse
import os
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from harness.cluster import Cluster
from harness.results import report

SAMPLE_SECONDS = 1
WARM_UP = 200
# The clock of a process's CPU time; see clock_getcpuclockid(3).
CPU_CLOCK = 2


def cpu_us_per_call(pid: int, call: Callable[[int], object]) -> float:
    for number in range(WARM_UP):
        call(number)
    clock = ~pid << 3 | CPU_CLOCK
    before = time.clock_gettime(clock)
    deadline = time.monotonic() + SAMPLE_SECONDS
    calls = 0
    while time.monotonic() < deadline:
        call(calls)
        calls += 1
    return (time.clock_gettime(clock) - before) * 1e6 / calls


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the binary to measure")
    parser.add_argument("--runs", type=int, default=3, help="default: %(default)s")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="ashlar-bench-") as scratch, Cluster(arguments.ashlar, Path(scratch, "cluster"), 1, "close") as cluster:
        cluster.start()
        with (cluster.mount() / "file").open("wb") as file:
            os.setxattr(file.fileno(), "user.name", b"value")
            calls: dict[str, Callable[[int], object]] = {
                # The mount does not cache the values of extended attributes.
                "namenode.query_cpu": lambda _: os.getxattr(file.fileno(), "user.name"),
                "namenode.commit_cpu": lambda number: os.fchmod(file.fileno(), 0o600 | number % 2),
            }
            for metric, call in calls.items():
                report(metric, "us", [cpu_us_per_call(cluster.processes["nn1"].pid, call) for _ in range(arguments.runs)])


if __name__ == "__main__":
    main()
