#!/usr/bin/env python3
"""Measures what a change feed costs the apply thread, and how soon a waiting reader gets an event. Prints one JSON object per line."""

import argparse
import itertools
import json
import statistics
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

from harness.cluster import Cluster
from harness.results import report

UNITS = {"feed.apply_without": "us", "feed.apply_with": "us", "feed.apply_increase": "%", "feed.changes": "ops/s", "feed.delay_p99": "ms"}


def apply_nanos(cluster: Cluster) -> int:
    """Returns the processor time that the apply thread has used."""
    threads = Path(f"/proc/{cluster.processes['nn1'].pid}/task").iterdir()
    thread = next(thread for thread in threads if (thread / "comm").read_text().startswith("apply"))
    return int((thread / "schedstat").read_text().split()[0])


def apply_us_per_file(cluster: Cluster, source: Path, target: str, count: int) -> float:
    before = apply_nanos(cluster)
    cluster.run("fs", "put", "-r", source, target)
    return (apply_nanos(cluster) - before) / 1000 / count


def delivery(cluster: Cluster, source: Path, target: str, count: int) -> tuple[float, float]:
    """Returns the changes per second, and the 99th percentile of the milliseconds from a request's arrival to its event's output."""
    cluster.run("fs", "mkdir", target)
    command = [cluster.ashlar, "fs", "watch", "--config", str(cluster.root / "client.toml"), "--json", "--from-oldest", target]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as reader, ThreadPoolExecutor() as pool:
        assert reader.stdout
        # The event of the directory itself shows that the reader is ready.
        reader.stdout.readline()
        copy = pool.submit(cluster.run, "fs", "put", "-r", source, target)
        copy.add_done_callback(lambda done: reader.kill() if done.exception() else None)
        lines = [(time.time(), line) for line in itertools.islice(reader.stdout, count)]
        reader.kill()
        copy.result()
    delays = [received - datetime.fromisoformat(json.loads(line)["time"]).timestamp() for received, line in lines]
    return count / (lines[-1][0] - lines[0][0]), statistics.quantiles(delays, n=100)[-1] * 1000


def measure(ashlar: str, root: Path, source: Path, count: int) -> tuple[float, ...]:
    """Returns one sample of each metric in `UNITS`, from a new cluster."""
    with Cluster(ashlar, root, 1) as cluster:
        cluster.start()
        cluster.run("fs", "mkdir", "/data")
        plain = apply_us_per_file(cluster, source, "/data/plain", count)
        cluster.run("fs", "feed", "enable", "/data")
        recorded = apply_us_per_file(cluster, source, "/data/recorded", count)
        return plain, recorded, 100 * (recorded / plain - 1), *delivery(cluster, source, "/data/watched", count)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the binary to measure")
    parser.add_argument("--runs", type=int, default=3, help="default: %(default)s")
    parser.add_argument("--files", type=int, default=20_000, help="default: %(default)s")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="ashlar-bench-") as scratch:
        source = Path(scratch, "files")
        source.mkdir()
        for number in range(arguments.files):
            (source / f"part-{number:06}").write_bytes(bytes(100))
        samples = [measure(arguments.ashlar, Path(scratch, f"cluster{run}"), source, arguments.files) for run in range(arguments.runs)]
    for (metric, unit), values in zip(UNITS.items(), zip(*samples, strict=True), strict=True):
        report(metric, unit, list(values))


if __name__ == "__main__":
    main()
