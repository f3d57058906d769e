#!/usr/bin/env python3
"""Measures snapshots, differences, mirror rounds and listings of versions in temporary clusters.

docs/operations/scale.md has the results. Needs GNU time and curl.
"""

import argparse
import os
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.cluster import Cluster
from harness.results import report

CHANGES = 100
RUNS = 5
SNAPSHOTS = 24
SMALL_FILES = 2000
PAGES = 10_000
PAGE = 4096
# One page in so many changes.
PAGE_DISTANCE = 8
# The clock of the CPU time of another process is its inverted id, shifted, with these low bits.
CPU_CLOCK = 2


class TimedCluster(Cluster):
    def exact_cpu_seconds(self) -> float:
        """Returns the CPU time of all processes. The ticks of `cpu_seconds` are longer than many commands."""
        return sum(time.clock_gettime(~process.pid << 3 | CPU_CLOCK) for process in self.processes.values())

    def timed(self, *arguments: str) -> dict[str, float]:
        """Runs a command. Returns its time, its CPU time together with that of the servers, and its peak memory, by unit."""
        memory = self.client_config.with_name("memory")
        command = ["/usr/bin/time", "-f", "%M", "-o", str(memory), self.ashlar, *arguments]
        begun, servers = time.monotonic(), self.exact_cpu_seconds()
        with subprocess.Popen(command, env={**os.environ, "ASHLAR_CONFIG": str(self.client_config)}, stdout=subprocess.DEVNULL,
                              stderr=subprocess.PIPE, text=True) as process:
            errors = process.stderr.read() if process.stderr else ""
            _, status, usage = os.wait4(process.pid, 0)
        took, cpu = time.monotonic() - begun, usage.ru_utime + usage.ru_stime + self.exact_cpu_seconds() - servers
        if status != 0:
            raise SystemExit(f"ashlar {' '.join(arguments[:4])} failed: {errors}")
        return {"ms": took * 1000, "CPU ms": cpu * 1000, "MiB": int(memory.read_text()) / 1024}


@contextmanager
def start_cluster(program: str) -> Iterator[TimedCluster]:
    with tempfile.TemporaryDirectory() as root, TimedCluster(program, Path(root, "cluster"), 1, variables={}) as cluster:
        if os.getuid() != 0:
            cluster.act_as_superuser()
        cluster.start()
        yield cluster


class Samples:
    """Collects the results of commands, and prints their medians."""

    def __init__(self) -> None:
        self.values: dict[tuple[str, str, str], list[float]] = defaultdict(list)

    def add(self, work: str, column: str, result: dict[str, float]) -> None:
        for unit, value in result.items():
            self.values[work, column, unit].append(value)

    def print(self) -> None:
        for (work, column, unit), values in self.values.items():
            report(work, unit, values, column=column)
        self.values.clear()


def tree(cluster: TimedCluster, files: int, with_mirror: bool) -> None:
    """Takes snapshots of a tree of empty files, and compares and mirrors a few changes."""
    cluster.run("bench", "meta", "--populate", str(files))
    cluster.run("fs", "snapshot", "allow", "/populated")
    samples, column = Samples(), f"{files:,} files"
    mirror = ("mirror", "/populated", "--to", f"{cluster.client_config}:/copy")
    if with_mirror:
        samples.add("first mirror round", column, cluster.timed(*mirror))
    for run in map(str, range(3 * RUNS)):
        samples.add("no operation", column, cluster.timed("fs", "stat", "/"))
        samples.add("take a snapshot", column, cluster.timed("fs", "snapshot", "create", "/populated", run))
        cluster.run("fs", "touch", *(f"/populated/changed-{run}-{number}" for number in range(CHANGES)))
        samples.add(f"difference of {CHANGES} changes", column, cluster.timed("fs", "snapshot", "diff", "/populated", run))
        if with_mirror:
            samples.add(f"mirror round of {CHANGES} changes", column, cluster.timed(*mirror))
    samples.print()


def large_difference(cluster: TimedCluster, files: int) -> None:
    """Compares and mirrors a change of every file of a tree."""
    samples, column = Samples(), f"{files:,} files"
    mirror = ("mirror", "/populated", "--to", f"{cluster.client_config}:/copy")
    cluster.run("bench", "meta", "--populate", str(files))
    samples.add("first mirror round", column, cluster.timed(*mirror))
    cluster.run("fs", "snapshot", "create", "/populated", "before")
    cluster.run("fs", "chmod", "-R", "700", "/populated")
    samples.add("difference of all files", column, cluster.timed("fs", "snapshot", "diff", "/populated", "before"))
    samples.add("mirror round of all files", column, cluster.timed(*mirror))
    samples.print()


def changes(columns: dict[str, tuple[TimedCluster, bool]]) -> None:
    """Creates, overwrites and deletes small files in each cluster in turn. In a cluster with snapshots, each step follows a new one."""
    samples = Samples()
    for cluster, has_snapshots in columns.values():
        cluster.run("fs", "mkdir", "/data")
        if has_snapshots:
            cluster.run("fs", "snapshot", "allow", "/data")
            for _ in range(SNAPSHOTS):
                cluster.run("fs", "snapshot", "create", "/data")
    with tempfile.TemporaryDirectory() as local:
        Path(local, "tree").mkdir()
        for number in range(SMALL_FILES):
            Path(local, "tree", str(number)).write_bytes(b"x" * 1000)
        put = ("fs", "put", "-r", "-f", f"{local}/tree", "/data")
        steps = {"create": put, "overwrite": put, "delete": ("fs", "rm", "--skip-trash", "--yes", "/data/tree/*")}
        for _ in range(2 * RUNS):
            for work, command in steps.items():
                for column, (cluster, has_snapshots) in columns.items():
                    if has_snapshots:
                        cluster.run("fs", "snapshot", "create", "/data")
                    samples.add(f"{work} {SMALL_FILES:,} files", column, cluster.timed(*command))
    samples.print()


def rates(source: TimedCluster, target: TimedCluster) -> None:
    """Compares mirror rounds with `fs put` of as many bytes or files into the target's cluster."""
    samples = Samples()
    with tempfile.TemporaryDirectory() as local:
        Path(local, "pages").write_bytes(os.urandom(PAGES * PAGE))
        Path(local, "disk").write_bytes(os.urandom(PAGES * PAGE * PAGE_DISTANCE))
        for number in range(SMALL_FILES):
            Path(local, "tree", str(number % 100)).mkdir(parents=True, exist_ok=True)
            Path(local, "tree", str(number % 100), str(number)).write_bytes(os.urandom(1000))
        source.run("fs", "mkdir", "/disks")
        source.run("fs", "put", f"{local}/disk", "/disks/disk")
        source.run("mirror", "/disks", "--to", f"{target.client_config}:/disks")
        Path(local, "mount").mkdir()
        for run in range(RUNS):
            change_pages(source, Path(local, "mount"))
            samples.add(f"{PAGES:,} scattered pages", "mirror", source.timed("mirror", "/disks", "--to", f"{target.client_config}:/disks"))
            samples.add(f"{PAGES:,} scattered pages", "fs put", target.timed("fs", "put", f"{local}/pages", f"/pages-{run}"))
            source.run("fs", "put", "-r", f"{local}/tree", f"/tree-{run}")
            samples.add(f"{SMALL_FILES:,} small files", "mirror", source.timed("mirror", f"/tree-{run}", "--to", f"{target.client_config}:/tree-{run}"))
            samples.add(f"{SMALL_FILES:,} small files", "fs put", target.timed("fs", "put", "-r", f"{local}/tree", f"/put-{run}"))
    samples.print()


def change_pages(cluster: TimedCluster, point: Path) -> None:
    subprocess.run([cluster.ashlar, "mount", "--config", cluster.client_config, point], check=True, stdout=subprocess.DEVNULL)
    try:
        with open(point / "disks" / "disk", "r+b", buffering=0) as disk:
            for page in range(PAGES):
                os.pwrite(disk.fileno(), os.urandom(PAGE), page * PAGE * PAGE_DISTANCE)
            os.fsync(disk.fileno())
    finally:
        subprocess.run(["umount", point], check=True)


def listings(cluster: TimedCluster) -> None:
    """Lists one page of 1,000 objects, and one of 1,000 versions, half of which are noncurrent."""
    url, credentials = cluster.start_s3(), ":".join(cluster.access_key(0))

    def request(path: str, *options: str) -> dict[str, float]:
        command = ["curl", "-sSf", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", credentials]
        command += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", *options]
        servers = cluster.exact_cpu_seconds()
        output = subprocess.run([*command, "-w", "\\n%{time_total}", f"{url}/{path}"], check=True, stdout=subprocess.PIPE).stdout
        return {"ms": float(output.split()[-1]) * 1000, "CPU ms": (cluster.exact_cpu_seconds() - servers) * 1000}

    request("listed", "-X", "PUT")
    request("listed?versioning=", "-X", "PUT", "-d", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
    for _ in range(2):
        request("listed/[1-1000]", "-X", "PUT", "-d", "content")
    samples = Samples()
    for _ in range(4 * RUNS):
        for column, query in [("objects", "list-type=2"), ("versions", "versions=")]:
            samples.add("list 1,000", column, request(f"listed?{query}"))
    samples.print()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the program to measure")
    parts = parser.add_subparsers(dest="part", required=True)
    for name, purpose in [("tree", "snapshots and small differences"), ("mirror", "the same, and mirror rounds"), ("memory", "large differences")]:
        parts.add_parser(name, help=purpose).add_argument("files", type=int, nargs="+")
    parts.add_parser("changes", help="changes with and without snapshots")
    parts.add_parser("compare", help="changes without snapshots, against another program").add_argument("other")
    parts.add_parser("listings", help="listings of objects and of versions")
    parts.add_parser("rates", help="mirror rounds to a second cluster, against fs put; needs root")
    args = parser.parse_args()
    if args.part in ("changes", "compare"):
        has_snapshots = args.part == "changes"
        other, column = (args.ashlar, f"{SNAPSHOTS} snapshots or more") if has_snapshots else (args.other, "other program")
        with start_cluster(args.ashlar) as first, start_cluster(other) as second:
            changes({"no snapshots": (first, False), column: (second, has_snapshots)})
    elif args.part == "rates":
        with start_cluster(args.ashlar) as first, start_cluster(args.ashlar) as second:
            rates(first, second)
    elif args.part == "listings":
        with start_cluster(args.ashlar) as cluster:
            listings(cluster)
    else:
        for files in args.files:
            with start_cluster(args.ashlar) as cluster:
                if args.part == "memory":
                    large_difference(cluster, files)
                else:
                    tree(cluster, files, with_mirror=args.part == "mirror")


if __name__ == "__main__":
    main()
