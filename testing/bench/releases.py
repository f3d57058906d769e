#!/usr/bin/env python3
"""Runs short benchmarks with two programs in turn, and prints the median of each and the speed of the second relative to the first.

Needs root and a network namespace of its own. Prints one JSON object per line, and a table on standard error."""

import argparse
import math
import os
import statistics
import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

import tables
from results import Measurement, report
from stores import Stores
from suites import HERE, Suites, run

TIME_UNITS = ("s", "ms", "us")
NEW_FILES = "create,write-small,open,stat-cold,rename,unlink,mkdir,unpack,append-fsync,write-random,write-large,read-large,read-random"


def compare(suites: Suites, driver: str, nodes: int, workloads: str = NEW_FILES) -> list[Measurement]:
    with Stores(suites.ashlar, suites.scratch) as stores:
        point = stores.mount_ashlar("ashlar", nodes, "fsync")
        found = run(driver, "bench", "compare", "--json", "--runs=1", "--files=1000", "--size=128MiB", f"--only={workloads}", point)
    return [measurement | {"metric": f"{measurement['metric']} {nodes}+{nodes}"} for measurement in found]


def gateway(suites: Suites, name: str) -> list[Measurement]:
    modules = f"PYTHONPATH={HERE.parent}/hdfs:{HERE.parent}/nbd"
    return run("env", modules, sys.executable, HERE / "gateways.py", suites.ashlar, suites.scratch, name)


def benchmarks(driver: str) -> dict[str, Callable[[Suites], list[Measurement]]]:
    """Returns the benchmarks by name. `driver` runs the workloads of `bench compare` on the mounts of both programs."""
    return {
        "meta": lambda suites: suites.bench("meta --kills=0 --runs=1"),
        "write": lambda suites: suites.bench("write --size=512MiB --runs=1"),
        # The median of three runs leaves out the first read, which waits for the disk.
        "read": lambda suites: suites.bench("read --size=256MiB --runs=3"),
        "small": lambda suites: suites.bench("small --runs=1"),
        "repair": lambda suites: suites.bench("repair --size=1GiB"),
        "s3": lambda suites: suites.bench("s3 --objects=8 --count=5000 --keys=20000 --runs=1"),
        "mount": lambda suites: suites.bench("mount --files=3000 --runs=1"),
        "compare-1": lambda suites: compare(suites, driver, 1),
        "compare-3": lambda suites: compare(suites, driver, 3),
        "rewrite": lambda suites: compare(suites, driver, 1, "rewrite-old"),
        "nbd": lambda suites: gateway(suites, "nbd"),
        "hdfs": lambda suites: gateway(suites, "hdfs"),
        "growth": lambda suites: suites.growth("5000"),
    }


def mean_and_interval(ratios: list[float]) -> tuple[str, str]:
    """Formats the geometric mean, and the interval of two standard errors around it."""
    mean = statistics.geometric_mean(ratios)
    factor = math.exp(2 * statistics.stdev(map(math.log, ratios)) / math.sqrt(len(ratios)))
    return f"{mean:.2f}", f"{mean / factor:.2f} .. {mean * factor:.2f}"


def measure(benchmark: Callable[[Suites], list[Measurement]], programs: tuple[str, str], rounds: int) -> list[list[str]]:
    """Returns a table row for each metric that both programs report."""
    samples: defaultdict[tuple[str, str], tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
    for number in range(rounds):
        # The second program of a round finds the memory that the first has freed, so the order alternates.
        for side in (1, 0) if number % 2 else (0, 1):
            os.sync()
            with tempfile.TemporaryDirectory(prefix="ashlar-bench-") as scratch:
                for found in benchmark(Suites(programs[side], Path(scratch))):
                    samples[found["metric"], found["unit"]][side].append(found["value"])
    rows = []
    for (metric, unit), (before, after) in samples.items():
        if before and after and not metric.startswith("limit."):
            ratios = [old / new if unit in TIME_UNITS else new / old for old, new in zip(before, after, strict=True)]
            report(metric, "ratio", ratios, before=before, after=after)
            medians = [tables.number(statistics.median(values)) for values in (before, after)]
            rows.append([f"`{metric}`", unit, *medians, *mean_and_interval(ratios)])
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("before", help="the earlier program")
    parser.add_argument("after", help="the later program")
    parser.add_argument("--only", nargs="+", choices=list(benchmarks("")), help="default: all")
    parser.add_argument("--rounds", type=int, default=8, help="default: %(default)s")
    arguments = parser.parse_args()
    if arguments.rounds < 2:
        parser.error("--rounds must be at least 2")
    programs, known = (arguments.before, arguments.after), benchmarks(arguments.after)
    rows = [row for name in arguments.only or known for row in measure(known[name], programs, arguments.rounds)]
    print(tables.table(["metric", "unit", "before", "after", "speed", "interval"], rows), end="", file=sys.stderr)


if __name__ == "__main__":
    main()
