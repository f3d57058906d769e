#!/usr/bin/env python3
"""Runs short benchmarks with two programs in turn, and prints the median of each and the speed of the second relative to the first.

A row is better or worse if the 95 % confidence interval of its speed excludes 1. One unchanged row in forty is worse by chance, so repeat such a
benchmark with --only. Run it as root with scripts/isolate.sh. Prints one JSON object per line, and a table on standard error."""

import argparse
import math
import os
import statistics
import sys
import tempfile
import time
import traceback
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

import tables
from harness.results import Measurement, report
from stores import Stores
from suites import HERE, Suites, run
from users import USER_ID

TIME_UNITS = ("s", "ms", "us")
MIN_ROUNDS = 3
# The 97.5th percentile of Student's t, by degrees of freedom.
STUDENT_T = {2: 4.30, 3: 3.18, 4: 2.78, 5: 2.57, 6: 2.45, 7: 2.36, 9: 2.26, 14: 2.14, 29: 2.05}
NEW_FILES = "create,write-small,open,stat-cold,rename,unlink,mkdir,unpack,append-fsync,write-random,write-large,read-large,read-random"
DEFAULT_BENCHMARKS = ["meta", "write", "read", "small", "s3", "compare-1", "compare-3", "processes-fsync", "processes-close"]

Benchmark = Callable[[Suites], list[Measurement]]
# The values of the earlier and the later program, by benchmark, metric and unit.
PairedSamples = dict[tuple[str, str, str], tuple[list[float], list[float]]]


def compare(suites: Suites, driver: str, nodes: int, durability: str, options: str) -> list[Measurement]:
    with Stores(suites.ashlar, suites.scratch) as stores:
        point = stores.mount_ashlar("ashlar", nodes, durability)
        suites.open_to_users(point)
        found = run(driver, "bench", "compare", "--json", "--runs=1", f"--uid={USER_ID}", *options.split(), point)
    return [measurement | {"metric": f"{measurement['metric']} {nodes}+{nodes} {durability}"} for measurement in found]


def several_processes(suites: Suites, durability: str) -> list[Measurement]:
    with Stores(suites.ashlar, suites.scratch) as stores:
        point = stores.mount_ashlar("ashlar", 1, durability)
        suites.open_to_users(point)
        return run(sys.executable, HERE / "small_files.py", "--runs=1", point)


def first_read(suites: Suites, driver: str) -> list[Measurement]:
    over_tcp = run(sys.executable, HERE / "first_read.py", suites.ashlar, suites.scratch)
    return over_tcp + compare(suites, driver, 1, "fsync", "--size=512MiB --only=read-first")


def gateway(suites: Suites, name: str) -> list[Measurement]:
    return run(sys.executable, HERE / "gateways.py", suites.ashlar, suites.scratch, name)


def growth(suites: Suites) -> list[Measurement]:
    with Stores(suites.ashlar, suites.scratch) as stores:
        point = stores.mount_ashlar("ashlar", 1, "fsync")
        suites.open_to_users(point)
        return run(sys.executable, HERE / "growth.py", point, "5000")


def benchmarks(driver: str) -> dict[str, Benchmark]:
    """Returns the benchmarks by name. `driver` runs the workloads of `bench compare` on the mounts of both programs."""
    return {
        "meta": lambda suites: suites.bench("meta --kills=0 --count=4000 --runs=1"),
        "write": lambda suites: suites.bench("write --level=close --size=128MiB --runs=1"),
        # The median of three runs leaves out the first read, which may wait for the disk.
        "read": lambda suites: suites.bench("read --size=128MiB --count=4000 --runs=3"),
        "small": lambda suites: suites.bench("small --count=600 --runs=1"),
        "s3": lambda suites: suites.bench("s3 --size=16MiB --objects=8 --count=2000 --keys=5000 --runs=1"),
        "compare-1": lambda suites: compare(suites, driver, 1, "fsync", f"--files=1000 --size=64MiB --only={NEW_FILES}"),
        "compare-3": lambda suites: compare(suites, driver, 3, "close", "--files=300 --size=16MiB --only=create,write-small,append-fsync,overwrite-fsync"),
        "processes-fsync": lambda suites: several_processes(suites, "fsync"),
        "processes-close": lambda suites: several_processes(suites, "close"),
        "namenode-cpu": lambda suites: suites.script("namenode_cpu.py", "--runs=1"),
        "first-read": lambda suites: first_read(suites, driver),
        "old-files": lambda suites: compare(suites, driver, 1, "fsync", "--files=1000 --only=stat-old,rewrite-old,rename-old,mixed-old"),
        "mount": lambda suites: suites.bench("mount --size=128MiB --files=1000 --runs=1"),
        "repair": lambda suites: suites.bench("repair --size=512MiB"),
        "nbd": lambda suites: gateway(suites, "nbd"),
        "hdfs": lambda suites: gateway(suites, "hdfs"),
        "growth": growth,
    }


def measure_pair(name: str, benchmark: Benchmark, programs: tuple[str, str], number: int, samples: PairedSamples) -> None:
    """Adds round `number` to the samples, for each metric that both programs report."""
    values = {}
    # The second program of a round finds the memory that the first has freed, so the order alternates.
    for side in (1, 0) if number % 2 else (0, 1):
        os.sync()
        with tempfile.TemporaryDirectory(prefix="ashlar-bench-") as scratch:
            results = benchmark(Suites(programs[side], Path(scratch)))
        values[side] = {(name, found["metric"], found["unit"]): found["value"] for found in results if not found["metric"].startswith("limit.")}
    for key in values[0]:
        if key in values[1]:
            for side in (0, 1):
                samples[key][side].append(values[side][key])


def measure(selected: dict[str, Benchmark], programs: tuple[str, str], seconds: float) -> tuple[PairedSamples, list[str]]:
    """Runs rounds of all benchmarks while another one fits into the time. Returns the samples, and the benchmarks that failed."""
    samples: PairedSamples = defaultdict(lambda: ([], []))
    failed: list[str] = []
    begun = time.monotonic()
    rounds = 0
    while len(failed) < len(selected) and (rounds < MIN_ROUNDS or (time.monotonic() - begun) / rounds * (rounds + 1) < seconds):
        for name in [name for name in selected if name not in failed]:
            try:
                measure_pair(name, selected[name], programs, rounds, samples)
            except Exception:
                traceback.print_exc()
                failed.append(name)
        rounds += 1
        print(f"round {rounds} ended after {time.monotonic() - begun:.0f} s", file=sys.stderr)
    return samples, failed


def judge(ratios: list[float]) -> list[str]:
    """Formats the geometric mean, its confidence interval and the verdict."""
    mean = statistics.geometric_mean(ratios)
    quantile = min(value for degrees, value in STUDENT_T.items() if degrees < len(ratios))
    factor = math.exp(quantile * statistics.stdev(map(math.log, ratios)) / math.sqrt(len(ratios)))
    verdict = "worse" if mean * factor < 1 else "better" if mean / factor > 1 else "within noise"
    return [f"{mean:.2f}", f"{mean / factor:.2f} .. {mean * factor:.2f}", verdict]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("before", help="the earlier program")
    parser.add_argument("after", help="the later program, whose `bench compare` must have --uid")
    parser.add_argument("--only", nargs="+", choices=list(benchmarks("")), default=DEFAULT_BENCHMARKS, help="default: %(default)s")
    parser.add_argument("--seconds", type=float, default=600, help=f"the time for all rounds, of which at least {MIN_ROUNDS} run; default: %(default)s")
    arguments = parser.parse_args()
    known = benchmarks(arguments.after)
    samples, failed = measure({name: known[name] for name in arguments.only}, (arguments.before, arguments.after), arguments.seconds)
    rows = []
    for (name, metric, unit), (before, after) in samples.items():
        if name not in failed:
            ratios = [old / new if unit in TIME_UNITS else new / old for old, new in zip(before, after, strict=True)]
            report(metric, "ratio", ratios, before=before, after=after)
            medians = [tables.number(statistics.median(values)) for values in (before, after)]
            rows.append([name, f"`{metric}`", unit, *medians, *judge(ratios)])
    print(tables.table(["benchmark", "metric", "unit", "before", "after", "speed", "interval", "verdict"], rows), end="", file=sys.stderr)
    if failed:
        sys.exit(f"failed: {' '.join(failed)}")


if __name__ == "__main__":
    main()
