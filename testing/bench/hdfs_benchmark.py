"""Measures Hadoop's client against Ashlar and HDFS, in turns, each with three replicas. docs/benchmarks/hdfs.md describes the method.

Prints one JSON object per line, and tables on standard error."""

import argparse
import os
import statistics
import sys
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import tables
from harness.hadoop import Hadoop, RunWorkload
from harness.results import Measurement, report
from hdfs_stores import ALL_STORES, REPLICAS, STORES, HdfsStore, start_store

FILES = 3000
SMALL_FILES = 384
LARGE_MIB = 1024
FLUSHES = 4096
STREAMS = 200
MAX_THREADS = 256
# The count and the unit of each workload, by group. A workload uses the files of those before it in its group.
GROUPS = {
    "large": {"put": (LARGE_MIB, "MiB/s"), "get": (LARGE_MIB, "MiB/s")},
    "small": {"create-4k": (SMALL_FILES, "ops/s"), "put-64k": (SMALL_FILES, "ops/s"), "get-64k": (SMALL_FILES, "ops/s")},
    "metadata": {
        "create": (FILES, "ops/s"),
        "stat": (FILES, "ops/s"),
        "open": (FILES, "ops/s"),
        "list": (64, "listings/s"),
        "rename": (FILES, "ops/s"),
        "delete": (FILES, "ops/s"),
    },
    "flush": {"hflush": (FLUSHES, "ops/s"), "hsync": (FLUSHES, "ops/s")},
}
# The counts of the workloads that run, by the number of threads.
Plan = dict[int, dict[str, int]]
# One thread shows the latency of a call, and 64 how well calls are batched.
SHORT_PLAN: Plan = {
    8: {"put": 256, "get": 256, "put-64k": 256, "get-64k": 256} | dict.fromkeys(["create", "stat", "open", "rename", "delete"], FILES),
    1: {"create": 400, "stat": 400, "hsync": 600},
    64: {"create": FILES, "stat": FILES},
}
# A JVM fully compiles a method after 5,000 to 15,000 calls, which is more than a short round makes.
JVM_WARM_UP: Plan = {64: dict.fromkeys(["create", "stat", "open", "rename", "delete"], 3 * FILES)}
# These change nothing, and are repeated until a sample has this many seconds.
REPEATABLE = {"stat", "open", "list", "get, cached", "get-64k, cached"}
MIN_SECONDS = 0.6


@dataclass
class Sample:
    rate: float
    # These are for one operation or MiB.
    cpu_us_by_role: dict[str, float]
    disk_read_bytes: float


class Comparison:
    def __init__(self, stores: list[HdfsStore], run: RunWorkload, scale: float) -> None:
        self.stores = stores
        self.run = run
        self.scale = scale
        self.streams = max(1, round(STREAMS * scale))
        # By metric, unit, number of threads and store.
        self.samples: dict[tuple[str, str, int, str], list[Sample]] = defaultdict(list)

    def sample(self, store: HdfsStore, workload: str, count: int, threads: int, min_seconds: float) -> Sample:
        directory = f"{store.url}/work"
        cpu_before = store.cpu_seconds()
        read_before = store.disk_read_bytes()
        times: list[float] = []
        while not times or sum(times) < min_seconds:
            times.append(self.run(workload, count, directory, threads))
        count *= len(times)
        cpu = {role: (total - cpu_before[role]) * 1e6 / count for role, total in store.cpu_seconds().items()}
        return Sample(count / sum(times), cpu, (store.disk_read_bytes() - read_before) / count)

    def measure_group(self, store: HdfsStore, group: str, threads: int, counts: dict[str, int]) -> None:
        for workload, (_, unit) in GROUPS[group].items():
            if workload not in counts:
                continue
            count = max(1, round(counts[workload] * self.scale / threads)) * threads
            reads = {f"{workload}, cold": store.evict_replicas, f"{workload}, cached": store.cache_replicas}
            for metric, prepare in (reads if workload.startswith("get") else {workload: os.sync}).items():
                prepare()
                min_seconds = MIN_SECONDS * self.scale if metric in REPEATABLE else 0
                self.samples[metric, unit, threads, store.name].append(self.sample(store, workload, count, threads, min_seconds))
        self.run("remove", 1, f"{store.url}/work", 1)

    def measure_round(self, groups: list[str], plan: Plan) -> None:
        for threads, counts in plan.items():
            for group in groups:
                if counts.keys().isdisjoint(GROUPS[group]):
                    continue
                for store in self.stores:
                    self.measure_group(store, group, threads, counts)

    def warm_up(self, groups: list[str], plan: Plan) -> None:
        if plan is SHORT_PLAN:
            java_stores = [store for store in self.stores if not store.cluster]
            Comparison(java_stores, self.run, self.scale).measure_round(groups, JVM_WARM_UP)
            plan = {8: plan[8]}
        self.measure_round(groups, plan)
        self.samples.clear()

    def results(self) -> list[Measurement]:
        results = []
        for (metric, unit, threads, column), samples in self.samples.items():
            cpu = {role: statistics.median(sample.cpu_us_by_role[role] for sample in samples) for role in samples[0].cpu_us_by_role}
            read = statistics.median(sample.disk_read_bytes for sample in samples)
            case = "1 thread" if threads == 1 else f"{threads} threads"
            rates = [sample.rate for sample in samples]
            results.append(report(metric, unit, rates, case=case, column=column, cpu_us_by_role=cpu, disk_read_bytes_per_op=read))
        return results

    def gateway_memory(self, store: HdfsStore) -> float:
        """Returns the peak in MiB while many streams are open."""
        self.run("streams", self.streams, f"{store.url}/streams", 8)
        peak = store.cluster.memory_mib("VmHWM")["gateway"]
        self.run("remove", 1, f"{store.url}/streams", 1)
        return peak


def parse_options(options: tuple[str, ...]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run.sh benchmark", description=__doc__)
    parser.add_argument("--stores", nargs="+", choices=ALL_STORES, default=STORES, help="default: %(default)s")
    parser.add_argument("--only", nargs="+", choices=[*GROUPS, "memory"], default=[*GROUPS, "memory"], help="default: all")
    plans = parser.add_mutually_exclusive_group()
    plans.add_argument("--short", action="store_true", help="the published rows and sizes, which take about seven minutes on two cores")
    plans.add_argument("--threads", nargs="+", type=int, default=[1, 8, 64], help="default: %(default)s")
    parser.add_argument("--runs", type=int, default=3, help="the rounds after the one that warms up the JVMs; default: %(default)s")
    parser.add_argument("--scale", type=float, default=1, help="multiplies all counts and sizes; default: %(default)s")
    arguments = parser.parse_args(options)
    if arguments.runs < 1 or arguments.scale <= 0:
        parser.error("--runs and --scale must be positive")
    if not all(1 <= threads <= MAX_THREADS for threads in arguments.threads):
        parser.error(f"--threads must be between 1 and {MAX_THREADS}")
    return arguments


def benchmark(ashlar: str, scratch: Path, *options: str) -> None:
    arguments = parse_options(options)
    groups = [group for group in GROUPS if group in arguments.only]
    full_counts = {workload: count for workloads in GROUPS.values() for workload, (count, _) in workloads.items()}
    plan = SHORT_PLAN if arguments.short else dict.fromkeys(arguments.threads, full_counts)
    with_memory = "memory" in arguments.only and not arguments.short
    with ExitStack() as stack:
        stores = [start_store(stack, name, ashlar, scratch / name) for name in ALL_STORES if name in arguments.stores]
        client = Hadoop(scratch / "hadoop", {"dfs.replication": str(REPLICAS)})
        comparison = Comparison(stores, stack.enter_context(client.workloads()), arguments.scale)
        # This comes first, so that the peak is not that of another workload.
        peaks = {store.name: comparison.gateway_memory(store) for store in stores if store.cluster and with_memory}
        comparison.warm_up(groups, plan)
        for _ in range(arguments.runs):
            comparison.measure_round(groups, plan)
        results = comparison.results()
        results += [report("peak memory of the gateway", "MiB", [peak], case=f"{comparison.streams} streams", column=name) for name, peak in peaks.items()]
    print(tables.comparison(results), tables.cpu_by_role(results), sep="\n", end="", file=sys.stderr)


if __name__ == "__main__":
    benchmark(sys.argv[1], Path(sys.argv[2]), *sys.argv[3:])
