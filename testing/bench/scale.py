#!/usr/bin/env python3
"""Measures how the time and the memory of each role grow with files, clients, the depth of a tree, and time under load. Needs root.

Prints one JSON object per line, and a table on standard error."""

import argparse
import json
import os
import resource
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import tables
from harness.cluster import MOUNT, Cluster
from harness.results import Measurement, parse, report

# Longer than the default of `inline_max`, so that a file of this content has a block.
BLOCK_CONTENT = os.urandom(17 << 10)
BLOCKS_PER_DIRECTORY = 200
IDLE_SECONDS = 10
OPERATIONS = 20_000
LOAD_FILES = 100
LOAD_SAMPLES = 6


class Scale:
    """The benchmarks on one cluster. Each step is a column of the results."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.column = ""
        self.results: list[Measurement] = []

    def record(self, metric: str, unit: str, value: float) -> None:
        self.results.append(report(metric, unit, [value], column=self.column))

    def record_memory(self, when: str, field: str = "RssAnon") -> None:
        for role, mib in sorted(self.cluster.memory_mib(field).items()):
            self.record(f"{role} memory {when}", "MiB", mib)

    @contextmanager
    def timed(self, work: str, items: int, *roles: str) -> Iterator[None]:
        """Records the rate of a block, and the CPU time of some roles for each item."""
        before, begun = {role: self.cluster.cpu_seconds(role) for role in roles}, time.monotonic()
        yield
        self.record(work, "1/s", items / (time.monotonic() - begun))
        for role, seconds in before.items():
            self.record(f"{work}, {role} CPU", "us", (self.cluster.cpu_seconds(role) - seconds) * 1e6 / items)

    def operations(self, *options: str) -> None:
        """Records the rates of `bench meta`, and the CPU time of the namenodes for all its steps."""
        before = self.cluster.cpu_seconds("namenode")
        for found in parse(self.cluster.run("bench", "meta", "--json", "--runs=1", f"--count={OPERATIONS}", *options)):
            if found["metric"] in ("meta.create", "meta.stat", "meta.rename", "meta.delete"):
                self.record(found["metric"], found["unit"], found["value"])
        self.record("bench meta, namenode CPU", "s", self.cluster.cpu_seconds("namenode") - before)

    def restart(self) -> None:
        """Kills all servers, and records their start and their cost when idle."""
        self.cluster.kill(*self.cluster.processes)
        begun = time.monotonic()
        self.cluster.start_servers()
        self.cluster.run("fs", "stat", "/")
        self.record("start until the first read", "s", time.monotonic() - begun)
        self.cluster.start()
        self.record("start until healthy", "s", time.monotonic() - begun)
        started = {role: self.cluster.cpu_seconds(role) for role in ("namenode", "datanode")}
        time.sleep(IDLE_SECONDS)
        for role, seconds in started.items():
            self.record(f"start, {role} CPU", "s", seconds)
            self.record(f"idle, {role} CPU", "%", (self.cluster.cpu_seconds(role) - seconds) / IDLE_SECONDS * 100)
        self.record_memory("after the start")

    def files(self, sizes: list[int], files_per_block: int) -> None:
        """Grows the namespace with empty files, and with one file that has a block for every `files_per_block` of them."""
        source = self.cluster.root / "source"
        source.mkdir()
        for number in range(BLOCKS_PER_DIRECTORY):
            (source / str(number)).write_bytes(BLOCK_CONTENT)
        empty_files = directories = 0
        for size in sizes:
            self.column = f"{size:,} files"
            new_directories = range(directories, max(directories + 1, size // files_per_block // BLOCKS_PER_DIRECTORY))
            directories = new_directories.stop
            with self.timed("put a block", len(new_directories) * BLOCKS_PER_DIRECTORY, "namenode", "datanode"):
                for number in new_directories:
                    self.cluster.run("fs", "put", "-r", source, f"/blocks{number}")
            wanted = size - directories * BLOCKS_PER_DIRECTORY
            with self.timed("populate", wanted - empty_files, "namenode"):
                self.cluster.run("bench", "meta", "--json", f"--populate={wanted}")
            empty_files = wanted
            self.operations()
            point = self.cluster.mount()
            with self.timed("du", size, "namenode", "mount"):
                subprocess.run(["du", "--summarize", point], check=True, stdout=subprocess.DEVNULL)
            self.record_memory("after the work")
            self.restart()

    def clients(self, sizes: list[int]) -> None:
        """Runs the same number of operations from more and more sessions, each with one operation at a time."""
        for size in sizes:
            self.column = f"{size:,} clients"
            self.operations(f"--clients={size}", f"--outstanding={size}")
            self.record_memory("at its peak", "VmHWM")

    def depth(self, sizes: list[int]) -> None:
        """Creates and removes a chain of directories through the mount."""
        for size in sizes:
            self.column = f"{size:,} levels"
            point = self.cluster.mount()
            with self.timed("mkdir", size, "namenode", "mount"):
                parent = os.open(point, os.O_RDONLY)
                for _ in range(size):
                    os.mkdir("d", dir_fd=parent)
                    child = os.open("d", os.O_RDONLY, dir_fd=parent)
                    os.close(parent)
                    parent = child
                os.fsync(parent)
                os.close(parent)
            with self.timed("rm -r", size, "namenode", "mount"):
                subprocess.run(["rm", "-r", point / "d"], check=True)
                subprocess.run(["sync", point], check=True)
            self.record_memory("after the work")
            self.cluster.kill(MOUNT)

    def load(self, seconds: int) -> None:
        """Samples the memory while the mount, the gateway and short sessions replace a constant amount of data."""
        loads = [mount_load(self.cluster), s3_load(self.cluster), session_load(self.cluster)]
        done, rounds = threading.Event(), [0] * len(loads)

        def repeat(index: int) -> None:
            try:
                while not done.is_set():
                    loads[index](rounds[index])
                    rounds[index] += 1
            finally:
                done.set()

        with ThreadPoolExecutor(len(loads)) as pool:
            workers = [pool.submit(repeat, index) for index in range(len(loads))]
            try:
                for sample in range(1, LOAD_SAMPLES + 1):
                    if done.wait(seconds / LOAD_SAMPLES):
                        break
                    self.column = f"{seconds * sample / LOAD_SAMPLES:,g} s"
                    for name, count in zip(["files through the mount", "objects", "sessions"], rounds, strict=True):
                        self.record(name, "so far", count)
                    self.record_memory("under load")
            finally:
                done.set()
        for worker in workers:
            worker.result()


def mount_load(cluster: Cluster) -> Callable[[int], None]:
    directory = cluster.mount() / "load"
    directory.mkdir()

    def replace_file(number: int) -> None:
        path = directory / f"new{number}"
        with path.open("wb", buffering=0) as file:
            for _ in range(1 + number % 8):
                file.write(BLOCK_CONTENT[:4096])
                os.fsync(file)
        path.rename(directory / str(number % LOAD_FILES)).read_bytes()

    return replace_file


def s3_load(cluster: Cluster) -> Callable[[int], None]:
    key = json.loads(cluster.run("admin", "key", "create", "--user=root", "--json"))
    environment = {"AWS_ENDPOINT_URL": cluster.start_s3(), "AWS_ACCESS_KEY_ID": key["access_key"], "AWS_SECRET_ACCESS_KEY": key["secret_key"]}
    cluster.run("object", "mb", "load")
    urls = {method: cluster.run("object", "presign", f"--method={method}", "--expires=168h", "load/object", **environment).strip() for method in ("PUT", "GET")}
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def replace_object(number: int) -> None:
        for method, body in (("PUT", BLOCK_CONTENT[: 1024 if number % 2 else None]), ("GET", None)):
            with opener.open(urllib.request.Request(urls[method], body, {"Content-Type": "application/octet-stream"}, method=method)) as response:
                response.read()

    return replace_object


def session_load(cluster: Cluster) -> Callable[[int], None]:
    def run_session(_number: int) -> None:
        cluster.run("fs", "put", "--force", cluster.root / "client.toml", "/session")

    return run_session


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the binary to measure")
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1, help="the number of namenodes, and of datanodes")
    parser.add_argument("--dir", help="a directory on the disk to measure")
    benchmarks = parser.add_subparsers(dest="benchmark", required=True)
    for name, sizes in {"files": [1_000_000, 10_000_000], "clients": [10, 100, 1000], "depth": [200, 2000]}.items():
        benchmark = benchmarks.add_parser(name, help=getattr(Scale, name).__doc__)
        benchmark.add_argument("sizes", type=int, nargs="*", default=sizes, help="default: %(default)s")
    benchmarks.choices["files"].add_argument("--files-per-block", type=int, default=50, help="default: %(default)s")
    benchmarks.add_parser("load", help=Scale.load.__doc__).add_argument("seconds", type=int, nargs="?", default=3600)
    arguments = parser.parse_args()

    # Each client has a connection to each namenode.
    most_descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_descriptors, most_descriptors))
    with (
        tempfile.TemporaryDirectory(prefix="ashlar-scale-", dir=arguments.dir) as scratch,
        Cluster(arguments.ashlar, Path(scratch, "cluster").resolve(), arguments.nodes) as cluster,
    ):
        cluster.start()
        scale = Scale(cluster)
        if arguments.benchmark == "load":
            scale.load(arguments.seconds)
        elif arguments.benchmark == "files":
            scale.files(sorted(set(arguments.sizes)), arguments.files_per_block)
        else:
            getattr(scale, arguments.benchmark)(sorted(set(arguments.sizes)))
    print(tables.comparison(scale.results), end="", file=sys.stderr)


if __name__ == "__main__":
    main()
