#!/usr/bin/env python3
"""Measures the commands that read the whole state, with many files under one key: `backup`, `encryption uses` and `purge-state`.

Prints one JSON object per line."""

import argparse
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.cluster import Cluster
from harness.results import report

KEY = "bench"
ROUNDS = 3


def seconds_of(cluster: Cluster, *arguments: str | Path) -> float:
    begun = time.monotonic()
    cluster.run(*arguments)
    return time.monotonic() - begun


def write(cluster: Cluster) -> float:
    return seconds_of(cluster, "fs", "put", "--force", cluster.client_config, "/probe")


def measure_backups(cluster: Cluster, column: str) -> None:
    samples, before = [], cluster.memory_mib()["namenode"]
    peak = before
    for number in range(ROUNDS):
        # Without a change, the namenode could send the checkpoint of the last round.
        write(cluster)
        with ThreadPoolExecutor(1) as pool:
            backup = pool.submit(seconds_of, cluster, "admin", "backup", cluster.root / f"{column}-{number}.backup")
            while not backup.done():
                peak = max(peak, cluster.memory_mib()["namenode"])
                time.sleep(0.02)
        samples.append(backup.result())
    report("backup", "s", samples, column=column)
    report("backup, growth of the namenode", "MiB", [peak - before], column=column)


def measure_scans(cluster: Cluster, files: int) -> None:
    for name, arguments in {"fsck": ("admin", "fsck", "/"), "uses": ("admin", "encryption", "uses", KEY)}.items():
        report(name, "1/s", [files / seconds_of(cluster, *arguments) for _ in range(ROUNDS)])


def measure_purge(cluster: Cluster) -> None:
    report("slowest write", "s", [max(write(cluster) for _ in range(20))], column="idle")
    with ThreadPoolExecutor(1) as pool:
        purge = pool.submit(seconds_of, cluster, "admin", "purge-state")
        writes = [write(cluster)]
        while not purge.done():
            writes.append(write(cluster))
    report("purge-state", "s", [purge.result()])
    report("slowest write", "s", [max(writes)], column="during purge-state")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the program to measure")
    parser.add_argument("--files", type=int, default=1_000_000, help="default: %(default)s")
    parser.add_argument("--baseline", help="the program of 0.4.0, whose backup is a checkpoint; it formats the cluster, and makes the first backups")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as root, Cluster(arguments.baseline or arguments.ashlar, Path(root, "cluster"), 1) as cluster:
        cluster.use_master_key()
        cluster.start()
        cluster.create_encryption_key(KEY)
        cluster.create_encrypted_directory("/", KEY)
        cluster.run("bench", "meta", "--json", f"--populate={arguments.files}", "--size=64B")
        if arguments.baseline:
            measure_backups(cluster, "baseline")
            cluster.ashlar = arguments.ashlar
            cluster.restart(*cluster.servers)
        measure_backups(cluster, "current")
        measure_scans(cluster, arguments.files)
        measure_purge(cluster)


if __name__ == "__main__":
    main()
