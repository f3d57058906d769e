#!/usr/bin/env python3
"""Profiles an ordinary user's workloads on a mount: requests, commits, context switches and the CPU time of each role, for one operation. Needs root.

Prints one JSON object per line, and a table on standard error."""

import argparse
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from pathlib import Path

import tables
from harness.cluster import DURABILITY_MODES, MOUNT, Cluster
from harness.postgres import Postgres
from harness.results import Measurement, parse, report
from programs import PGBENCH_CLIENTS, PGBENCH_SCALE, Programs
from users import as_root, as_user, user_directory

SYNCS = 3000
COMMITS = 500
# Of each client of pgbench.
TRANSACTIONS = 2000
OLD_FILES = 1600
STAT_FILES = 10_000
# Delegations and holds on closed files expire within this time.
AGING_SECONDS = 12
LARGE_MIB = 512
UNITS = {
    "time": "us",
    "time on the local disk": "us",
    "FUSE requests and reads of /proc": "",
    "commits": "",
    "context switches": "",
    "mount CPU": "us",
    "datanode CPU": "us",
    "namenode CPU": "us",
    "CPU in the kernel": "%",
}

# Measures a block that performs the given number of operations.
Meter = Callable[[int], AbstractContextManager[None]]


def counters(cluster: Cluster) -> Counter[str]:
    """Returns the totals since the start of the processes."""
    totals = Counter({"commits": cluster.status()["commit"], "kernel CPU": round(cluster.cpu_times()[1] * 1e6)})
    for role in (None, "mount", "datanode", "namenode"):
        totals[f"{role or 'all'} CPU"] = round(cluster.cpu_seconds(role) * 1e6)
    for name, process in cluster.processes.items():
        for thread in Path(f"/proc/{process.pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                totals["context switches"] += int((thread / "schedstat").read_text().split()[2])
                # These threads read one request at a time from /dev/fuse, and the groups of its caller from /proc.
                if name == MOUNT and (thread / "comm").read_text().startswith("fuse"):
                    totals["FUSE requests and reads of /proc"] += int(re.findall(r"syscr: (\d+)", (thread / "io").read_text())[0])
    return totals


def sync(directory: Path) -> None:
    descriptor = os.open(directory, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def round_trip(directory: Path, meter: Meter) -> None:
    """The mount answers the `fsync` of an unchanged file from memory."""
    with (directory / "file").open("wb", buffering=0) as file:
        os.fsync(file)
        with meter(10 * SYNCS):
            for _ in range(10 * SYNCS):
                os.fsync(file)


def commit(directory: Path, meter: Meter) -> None:
    with meter(COMMITS):
        for number in range(COMMITS):
            (directory / str(number)).mkdir()
            sync(directory)


def append_fsync(directory: Path, meter: Meter) -> None:
    content = os.urandom(4096)
    with (directory / "file").open("ab", buffering=0) as file, meter(SYNCS):
        for _ in range(SYNCS):
            file.write(content)
            os.fsync(file)


def overwrite_fsync(directory: Path, meter: Meter) -> None:
    content, size, offsets = os.urandom(8192), 64 << 20, random.Random(1)
    with (directory / "file").open("w+b", buffering=0) as file:
        file.write(os.urandom(size))
        os.fsync(file)
        with meter(SYNCS):
            for _ in range(SYNCS):
                os.pwrite(file.fileno(), content, offsets.randrange(0, size, len(content)))
                os.fsync(file)


def age(directory: Path) -> None:
    """Waits until neither the kernel nor the mount remembers the files."""
    sync(directory)
    time.sleep(AGING_SECONDS)
    with as_root():
        Path("/proc/sys/vm/drop_caches").write_text("3")


def stat_old(directory: Path, meter: Meter) -> None:
    paths = [directory / str(number % 4) / str(number) for number in range(STAT_FILES)]
    for path in paths:
        path.parent.mkdir(exist_ok=True)
        path.open("x").close()
    age(directory)
    with meter(STAT_FILES):
        for path in paths:
            path.stat()


def mixed_old(directory: Path, meter: Meter) -> None:
    tree = directory / "tree"
    for number in range(OLD_FILES):
        parent = tree / str(number // 256) / str(number // 16 % 16)
        parent.mkdir(parents=True, exist_ok=True)
        (parent / str(number)).write_bytes(bytes(4096 if number % 8 else 32768))
    age(directory)
    with meter(OLD_FILES):
        subprocess.run(["find", tree, "-type", "f", "-exec", "cat", "{}", "+"], cwd=directory, check=True, stdout=subprocess.DEVNULL)
        subprocess.run(["chmod", "-R", "g+w", tree], check=True)
        subprocess.run(["rm", "-r", tree], check=True)


def write_large(directory: Path, meter: Meter) -> None:
    content = os.urandom(1 << 20)
    with (directory / "file").open("wb", buffering=0) as file, meter(LARGE_MIB):
        for _ in range(LARGE_MIB):
            file.write(content)
        os.fsync(file)


def pgbench(directory: Path, meter: Meter) -> None:
    # The server runs as the user postgres.
    with as_root(), tempfile.TemporaryDirectory(prefix="ashlar-postgres-") as runtime:
        Path(runtime).chmod(0o755)
        server = Postgres(directory / "data", Path(runtime) / "postgres", [])
        try:
            server.create(PGBENCH_SCALE)
            server.query("checkpoint")
            with meter(PGBENCH_CLIENTS * TRANSACTIONS):
                server.run("pgbench", "--no-vacuum", f"--client={PGBENCH_CLIENTS}", "--jobs=2", f"--transactions={TRANSACTIONS}")
        finally:
            server.abort()


def source_tree(archive: Path, command: list[str | Path], directory: Path, meter: Meter) -> None:
    """Runs a command that creates the files of the archive in its working directory."""
    entries = subprocess.run(["tar", "-tf", archive], check=True, stdout=subprocess.PIPE).stdout.count(b"\n")
    with meter(entries):
        subprocess.run(command, cwd=directory, check=True)


def profile(cluster: Cluster, workload: Callable[[Path, Meter], None], mounted: Path, local: Path) -> dict[str, float]:
    costs: dict[str, float] = {}

    @contextmanager
    def timed(metric: str, directory: Path, operations: int) -> Iterator[None]:
        begun = time.monotonic()
        yield
        sync(directory)
        costs[metric] = (time.monotonic() - begun) * 1e6 / operations

    @contextmanager
    def counted(operations: int) -> Iterator[None]:
        sync(mounted)
        with as_root():
            before = counters(cluster)
        with timed("time", mounted, operations):
            yield
        with as_root():
            used = counters(cluster) - before
        costs.update({metric: round(used[metric] / operations, 2) for metric in UNITS.keys() - costs.keys()})
        costs["CPU in the kernel"] = used["kernel CPU"] / used["all CPU"] * 100

    user_directory(mounted)
    user_directory(local)
    with as_user():
        workload(mounted, counted)
        workload(local, partial(timed, "time on the local disk", local))
    shutil.rmtree(local)
    return costs


def bare_pipeline(ashlar: str, nodes: int, scratch: Path) -> Measurement:
    """Measures a synced append without FUSE, checksums and a namenode."""
    metric = "limit.sync_chain" if nodes == 1 else "limit.sync_chain3"
    command = [ashlar, "bench", "limits", "--json", "--runs=1", f"--only={metric}", f"--dir={scratch}"]
    [limit] = parse(subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout)
    return report(metric, "us", [1e6 / limit["value"]], column="append-fsync")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the binary to measure")
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1, help="the number of namenodes, and of datanodes")
    parser.add_argument("--durability", choices=DURABILITY_MODES, default="fsync", help="the mode of the mount")
    parser.add_argument("--only", nargs="+", default=[], metavar="COLUMN", help="default: all")
    parser.add_argument("--dir", help="a directory on the disk to measure, which all users can reach")
    arguments = parser.parse_args()

    os.umask(0o022)
    with tempfile.TemporaryDirectory(prefix="ashlar-costs-", dir=arguments.dir) as name:
        scratch = Path(name).resolve()
        scratch.chmod(0o755)
        sources = Programs(scratch, seconds=0)
        workloads: dict[str, Callable[[Path, Meter], None]] = {
            "round-trip": round_trip,
            "commit": commit,
            "append-fsync": append_fsync,
            "overwrite-fsync": overwrite_fsync,
            "pgbench": pgbench,
            "tar-x": partial(source_tree, sources.archive, ["tar", "-xf", sources.archive]),
            "git-clone": partial(source_tree, sources.archive, ["git", "clone", "--quiet", "--no-hardlinks", sources.origin, "."]),
            "stat-old": stat_old,
            "mixed-old": mixed_old,
            "write-large": write_large,
        }
        if not workloads.keys() >= set(arguments.only):
            parser.error(f"--only accepts {', '.join(workloads)}")
        results: list[Measurement] = []
        with Cluster(arguments.ashlar, scratch / "cluster", arguments.nodes, arguments.durability) as cluster:
            cluster.start()
            point = cluster.mount()
            for column in arguments.only or workloads:
                os.sync()
                costs = profile(cluster, workloads[column], point / column, scratch / column)
                results += [report(metric, unit, [costs[metric]], column=column) for metric, unit in UNITS.items()]
        results.append(bare_pipeline(arguments.ashlar, arguments.nodes, scratch))
    print(tables.comparison(results), end="", file=sys.stderr)


if __name__ == "__main__":
    main()
