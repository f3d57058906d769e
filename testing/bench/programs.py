#!/usr/bin/env python3
"""Measures PostgreSQL, SQLite, git and tar on mounts of 1+1 and 3+3 and on the local disk, in turns, as ordinary users. Needs root.

Prints one JSON object per line, and a table on standard error. `scripts/tools.sh bench` installs the programs."""

import argparse
import os
import re
import shutil
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from itertools import product
from pathlib import Path

import tables
from harness.cluster import DURABILITY_MODES, Cluster
from harness.postgres import Postgres
from harness.results import Measurement, report
from users import USER_ID, as_root, as_user, user_directory

REPOSITORY = Path(__file__).resolve().parents[2]
LOCAL = "local disk"
# With fewer branches than clients, pgbench would measure the wait for row locks.
PGBENCH_CLIENTS = PGBENCH_SCALE = 4


@dataclass
class Sample:
    """The cost of a number of transactions, or of one run of a program."""

    operations: int = 1
    seconds: float = 0
    # Entries of the Raft log, and CPU time of the servers and the mount.
    commits: int = 0
    cpu_seconds: float = 0


@dataclass
class Store:
    """A directory to measure, with the samples of the current workload."""

    name: str
    directory: Path
    cluster: Cluster | None = None
    samples: list[Sample] = field(default_factory=list)

    def counters(self) -> tuple[int, float]:
        with as_root():
            return (self.cluster.status()["commit"], self.cluster.cpu_seconds()) if self.cluster else (0, 0)

    @contextmanager
    def timed(self) -> Iterator[Sample]:
        """Measures a block, and the commit of the changes that it has deferred."""
        subprocess.run(["sync", self.directory], check=True)
        sample, (commits, cpu_seconds) = Sample(), self.counters()
        begun = time.monotonic()
        yield sample
        subprocess.run(["sync", self.directory], check=True)
        sample.seconds = time.monotonic() - begun
        commits_after, cpu_seconds_after = self.counters()
        sample.commits, sample.cpu_seconds = commits_after - commits, cpu_seconds_after - cpu_seconds
        self.samples.append(sample)


class Programs:
    """The workloads. Each takes one sample in an empty directory of a store."""

    def __init__(self, scratch: Path, seconds: int) -> None:
        self.scratch = scratch
        self.seconds = seconds
        self.origin = scratch / "origin.git"
        self.archive = scratch / "source.tar"
        subprocess.run(["git", "clone", "--quiet", "--bare", "--single-branch", REPOSITORY, self.origin], check=True)
        subprocess.run(["git", "-C", self.origin, "repack", "-adq"], check=True)
        subprocess.run(["git", "-C", self.origin, "prune"], check=True)
        subprocess.run(["git", "-C", self.origin, "archive", f"--output={self.archive}", "HEAD"], check=True)
        # git refuses to clone the repository of another user.
        subprocess.run(["chown", "-R", f"{USER_ID}:{USER_ID}", self.origin], check=True)

    def pgbench(self, store: Store, directory: Path) -> None:
        server = Postgres(directory / "data", self.scratch / "postgres", [])
        try:
            server.create(PGBENCH_SCALE)
            server.query("checkpoint")
            with store.timed() as sample:
                output = server.run("pgbench", "--no-vacuum", f"--client={PGBENCH_CLIENTS}", "--jobs=2", f"--time={self.seconds}")
                sample.operations = int(re.findall(r"actually processed: (\d+)", output)[0])
        finally:
            server.abort()
        shutil.rmtree(server.runtime)

    def sqlite(self, store: Store, directory: Path) -> None:
        with as_user(), closing(sqlite3.connect(directory / "db", isolation_level=None)) as database:
            if database.execute("pragma journal_mode=wal").fetchone() != ("wal",):
                raise RuntimeError(f"SQLite cannot use WAL mode in {directory}")
            database.execute("pragma synchronous=full")
            database.execute("create table log (id integer primary key, content)")
            with store.timed() as sample:
                deadline = time.monotonic() + self.seconds / 2
                while time.monotonic() < deadline:
                    sample.operations = database.execute("insert into log (content) values (randomblob(100))").lastrowid

    def git_clone(self, store: Store, directory: Path) -> None:
        with as_user(), store.timed():
            subprocess.run(["git", "clone", "--quiet", "--no-hardlinks", self.origin, "."], cwd=directory, check=True)

    def tar_x(self, store: Store, directory: Path) -> None:
        with as_user(), store.timed():
            subprocess.run(["tar", "-xf", self.archive, "-C", directory], check=True)


# The unit and the function of each workload.
WORKLOADS: dict[str, tuple[str, Callable[[Programs, Store, Path], None]]] = {
    "git-clone": ("s", Programs.git_clone),
    "tar-x": ("s", Programs.tar_x),
    "sqlite-wal": ("transactions/s", Programs.sqlite),
    "pgbench": ("transactions/s", Programs.pgbench),
}


def measure(programs: Programs, workload: str, stores: list[Store], runs: int) -> list[Measurement]:
    unit, take_sample = WORKLOADS[workload]
    for run in range(runs):
        for store in stores:
            directory = user_directory(store.directory / f"{workload}-{run}")
            take_sample(programs, store, directory)
            shutil.rmtree(directory)
    results = []
    for store in stores:
        samples, store.samples = store.samples, []
        values = [sample.seconds if unit == "s" else sample.operations / sample.seconds for sample in samples]
        commits = statistics.median(sample.commits / sample.operations for sample in samples)
        cpu = statistics.median(sample.cpu_seconds * 1e6 / sample.operations for sample in samples)
        costs = {"commits_per_op": commits, "cpu_us_per_op": cpu} if store.cluster else {}
        results.append(report(workload, unit, values, column=store.name, **costs))
    return results


def summary(results: list[Measurement]) -> str:
    local = {found["metric"]: found["value"] for found in results if found["column"] == LOCAL}
    rows = []
    for found in results:
        row = [found["metric"], found["column"], tables.quantity(found), "", "", ""]
        if found["column"] != LOCAL:
            ratio = found["value"] / local[found["metric"]]
            speed = 1 / ratio if found["unit"] == "s" else ratio
            row[3:] = [f"{speed * 100:.0f} %", tables.number(found["commits_per_op"]), tables.duration(found["cpu_us_per_op"])]
        rows.append(row)
    return tables.table(["workload", "store", "value", "speed of the local disk", "commits each", "CPU of Ashlar each"], rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the binary to measure")
    parser.add_argument("--short", action="store_true", help="one run with 10 s of pgbench, instead of three")
    parser.add_argument("--seconds", type=int, default=30, help="the time of each of the three runs of pgbench; SQLite gets half; default: %(default)s")
    parser.add_argument("--only", nargs="+", choices=list(WORKLOADS), default=list(WORKLOADS), help="the workloads to run")
    parser.add_argument("--nodes", nargs="+", type=int, choices=[1, 3], default=[1, 3], help="the sizes of the clusters")
    parser.add_argument("--durability", nargs="+", choices=DURABILITY_MODES, default=DURABILITY_MODES, help="the modes of the mounts")
    parser.add_argument("--dir", help="a directory on the disk to measure, which all users can reach")
    arguments = parser.parse_args()
    runs, seconds = (1, 10) if arguments.short else (3, arguments.seconds)

    os.umask(0o022)
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ashlar-programs-", dir=arguments.dir))).resolve()
        scratch.chmod(0o755)
        stores = []
        for durability, nodes in product(arguments.durability, arguments.nodes):
            cluster = stack.enter_context(Cluster(arguments.ashlar, scratch / f"cluster{nodes}-{durability}", nodes, durability))
            cluster.start()
            # The root of the namespace is never delegated.
            stores.append(Store(f"{nodes}+{nodes} {durability}", cluster.mount() / "work", cluster))
        stores.append(Store(LOCAL, scratch / "local"))
        for store in stores:
            user_directory(store.directory)
        programs = Programs(scratch, seconds)
        results = [found for workload in arguments.only for found in measure(programs, workload, stores, runs)]
    print(summary(results), end="", file=sys.stderr)


if __name__ == "__main__":
    main()
