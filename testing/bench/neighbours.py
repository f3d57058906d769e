#!/usr/bin/env python3
"""Measures how users share a cluster. A light user's latency beside a flood is compared with a control, in which the same flood goes to a second
cluster on the same processors. `pairs` compares two heavy users, and `alone` one user with another build. Prints one JSON object per line."""

import argparse
import asyncio
import multiprocessing
import os
import resource
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from pathlib import Path

from harness.cluster import Cluster
from harness.results import parse, report
from s3_load import Connection, Outcomes, run_clients

LIGHT_USER, FIRST_HEAVY_USER = 2001, 3001
MAX_HEAVY_USERS = 10
# The generators of floods stand in for other hosts, and must not take the processors from the light user.
FLOOD_NICENESS = 10
WARM_UP_SECONDS = 2
# The arguments of `bench steady` for each flood, and the number of operations that its users keep outstanding together.
STEADY_FLOODS = {"create": (["create"], 16_384), "stat": (["stat"], 16_384), "list": (["list", "--files=10000"], 256)}
S3_CONNECTIONS = 500
SMALL = os.urandom(4096)
REMOVED_FILES = 600_000

# The median and the 99th percentile of each operation, in microseconds.
Latencies = dict[str, tuple[float, float]]


class SharedCluster(Cluster):
    def __init__(self, ashlar: str, root: Path, nodes: int, generator: str) -> None:
        super().__init__(ashlar, root, nodes)
        self._generator = generator
        self.act_as_superuser()
        self.start()
        self.shared_directory("/")
        self.shared_directory("/s3")
        self.s3_address = self.start_gateway("s3", "s3", {"s3": {"connections_per_address": 4096}})
        self.keys = {uid: self.access_key(uid) for uid in [LIGHT_USER, *heavy_users(MAX_HEAVY_USERS)]}

    def start_as(self, uid: int, *arguments: str, niceness: int = FLOOD_NICENESS) -> subprocess.Popen[str]:
        command = ["nice", f"-n{niceness}", self._generator, *arguments, f"--config={self.client_config}"]
        user = {"ASHLAR_CLIENT__USER__UID": str(uid), "ASHLAR_CLIENT__USER__GID": str(uid)}
        return subprocess.Popen(command, env=os.environ | user, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def start_steady(self, uid: int, flood: str, clients: int, outstanding: int, seconds: float) -> subprocess.Popen[str]:
        options = [f"--clients={clients}", f"--outstanding={outstanding}", f"--duration={seconds:.0f}s", "--json"]
        return self.start_as(uid, "bench", "steady", *STEADY_FLOODS[flood][0], *options)


def heavy_users(count: int) -> range:
    return range(FIRST_HEAVY_USER, FIRST_HEAVY_USER + count)


def output_of(process: subprocess.Popen[str]) -> str:
    output, errors = process.communicate()
    if process.returncode != 0:
        raise RuntimeError(f"{process.args!r} ended with status {process.returncode}:\n{errors}")
    return output


@contextmanager
def running(processes: list[subprocess.Popen[str]]) -> Iterator[None]:
    try:
        time.sleep(WARM_UP_SECONDS)
        yield
        for process in processes:
            if process.poll() is not None:
                raise RuntimeError(f"the flood has ended early: {output_of(process)}")
    finally:
        for process in processes:
            process.kill()
            process.communicate()


def steady_flood(flood: str, cluster: SharedCluster, users: int) -> AbstractContextManager[None]:
    outstanding = STEADY_FLOODS[flood][1] // users
    processes = [cluster.start_steady(uid, flood, 4, outstanding, 3600) for uid in heavy_users(users)]
    for process in processes:
        if process.stderr:
            process.stderr.readline()  # It has created its files.
    return running(processes)


def write_flood(cluster: SharedCluster, users: int) -> AbstractContextManager[None]:
    arguments = ["bench", "write", f"--files={max(16 // users, 2)}", "--size=64MiB", "--level=close", "--runs=1000"]
    return running([cluster.start_as(uid, *arguments) for uid in heavy_users(users)])


@contextmanager
def removal_flood(cluster: SharedCluster, users: int) -> Iterator[None]:
    """Removes large trees at once. The leader frees their entries during the measurement."""
    for uid in heavy_users(users):
        output_of(cluster.start_as(uid, "bench", "meta", f"--populate={REMOVED_FILES // users}", "--outstanding=1024"))
        cluster.run("fs", "mv", "/populated", f"/tree-{uid}")
    for process in [cluster.start_as(uid, "fs", "rm", "-r", "--skip-trash", "--yes", f"/tree-{uid}") for uid in heavy_users(users)]:
        output_of(process)
    yield


def put_objects(address: str, key: tuple[str, str], connections: int, seconds: float, niceness: int = FLOOD_NICENESS) -> Outcomes:
    os.nice(niceness)
    bucket = f"/{key[0].lower()}"
    asyncio.run(run_clients(address, key, lambda connection, _: connection.request("PUT", bucket), 1, lambda started: started < 1))
    deadline = time.monotonic() + seconds

    async def put(connection: Connection, number: int) -> int:
        return await connection.request("PUT", f"{bucket}/{number % 10_000}", SMALL)

    outcomes = asyncio.run(run_clients(address, key, put, connections, lambda _: time.monotonic() < deadline))
    if outcomes.failures or outcomes.refused:
        raise RuntimeError(f"{outcomes.refused} puts were refused; failures: {outcomes.failures[:3]}")
    return outcomes


@contextmanager
def s3_flood(cluster: SharedCluster, users: int) -> Iterator[None]:
    arguments = [(cluster.s3_address, cluster.keys[uid], S3_CONNECTIONS // users, 3600) for uid in heavy_users(users)]
    processes = [multiprocessing.get_context("fork").Process(target=put_objects, args=each) for each in arguments]
    for process in processes:
        process.start()
    try:
        time.sleep(WARM_UP_SECONDS)
        yield
        if not all(process.is_alive() for process in processes):
            raise RuntimeError("the flood has ended early")
    finally:
        for process in processes:
            process.kill()
            process.join()


FLOODS: dict[str, Callable[[SharedCluster, int], AbstractContextManager[None]]] = {
    **{flood: partial(steady_flood, flood) for flood in STEADY_FLOODS}, "remove": removal_flood, "s3": s3_flood, "write": write_flood,
}


def light_user(cluster: SharedCluster, flood: str, seconds: float) -> Latencies:
    if flood == "s3":
        with ProcessPoolExecutor(1) as pool:
            times = sorted(pool.submit(put_objects, cluster.s3_address, cluster.keys[LIGHT_USER], 1, seconds, 0).result().latencies)
        return {"s3 put": (statistics.median(times) * 1e6, times[len(times) * 99 // 100] * 1e6)}
    arguments = ["bench", "steady", "stat", "create", "put", "--files=1", "--pause=2ms", f"--duration={seconds:.0f}s", "--json"]
    measurements = parse(output_of(cluster.start_as(LIGHT_USER, *arguments, niceness=0)))
    return {each["metric"].removeprefix("steady."): (each["p50_us"], each["p99_us"]) for each in measurements}


@contextmanager
def new_clusters(options: argparse.Namespace, *programs: str) -> Iterator[list[SharedCluster]]:
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ashlar-bench-")))
        yield [stack.enter_context(SharedCluster(program, scratch / str(number), options.nodes, options.ashlar)) for number, program in enumerate(programs)]


def measure_light_user(options: argparse.Namespace, flood: str, users: int) -> None:
    runs: list[list[Latencies]] = []
    for _ in range(options.runs):
        runs.append([])
        # The flooded cluster is new each time, so that the other measurement does not include what a flood leaves to do.
        for count in (2, 1):
            with new_clusters(options, *[options.servers or options.ashlar] * count) as clusters, FLOODS[flood](clusters[-1], users):
                runs[-1].append(light_user(clusters[0], flood, options.seconds))
    for operation in runs[0][0]:
        for index, name in enumerate(["median", "p99"]):
            control, shared = ([run[case][operation][index] for run in runs] for case in (0, 1))
            ratio = statistics.median(shared) / statistics.median(control)
            report(f"neighbours.{name}", "us", shared, flood=flood, users=users, operation=operation, control=statistics.median(control), ratio=round(ratio, 2))


def rates(cluster: SharedCluster, flood: str, connections: list[int], seconds: float) -> list[float]:
    """Runs one user for each number of connections, and returns their operations per second."""
    time.sleep(WARM_UP_SECONDS)  # Until the superuser, who has prepared the cluster, no longer counts as active.
    users = list(zip(heavy_users(len(connections)), connections, strict=True))
    if flood == "s3":
        with ProcessPoolExecutor(len(users)) as pool:
            results = [pool.submit(put_objects, cluster.s3_address, cluster.keys[uid], 64 * count, seconds) for uid, count in users]
            return [len(result.result().latencies) / result.result().seconds for result in results]
    # Only listings that end in time are counted, so they must be few.
    outstanding = 2 if flood == "list" else 1024
    processes = [cluster.start_steady(uid, flood, count, outstanding * count, seconds) for uid, count in users]
    return [parse(output_of(process))[0]["value"] for process in processes]


def measure_pair(options: argparse.Namespace, flood: str) -> None:
    runs = []
    for _ in range(options.runs):
        with new_clusters(options, options.servers or options.ashlar) as (cluster,):
            runs.append(rates(cluster, flood, [1, 8], options.seconds))
    total = statistics.median(sum(run) for run in runs)
    report("neighbours.pair", "ratio", [few / many for few, many in runs], flood=flood, total=total)


def measure_alone(options: argparse.Namespace, flood: str) -> None:
    samples: list[list[float]] = [[], []]
    for run in range(options.runs):
        for case in (run % 2, 1 - run % 2):
            with new_clusters(options, [options.baseline, options.ashlar][case]) as (cluster,):
                samples[case] += rates(cluster, flood, [2], options.seconds)
    baseline = statistics.median(samples[0])
    ratio = round(statistics.median(samples[1]) / baseline, 3)
    report("neighbours.alone", "ops/s", samples[1], flood=flood, baseline=baseline, baseline_range=[min(samples[0]), max(samples[0])], ratio=ratio)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the program")
    parser.add_argument("case", choices=["light", "pairs", "alone"])
    parser.add_argument("--baseline", help="the build that `alone` compares with")
    parser.add_argument("--servers", help="another build for the servers of `light` and `pairs`")
    parser.add_argument("--floods", nargs="+", choices=FLOODS, default=list(FLOODS))
    parser.add_argument("--users", nargs="+", type=int, choices=range(1, MAX_HEAVY_USERS + 1), default=[1, MAX_HEAVY_USERS], help="default: %(default)s")
    parser.add_argument("--nodes", type=int, default=1, help="namenodes, and datanodes; default: %(default)s")
    parser.add_argument("--runs", type=int, default=3, help="default: %(default)s")
    parser.add_argument("--seconds", type=int, default=5, help="the time of each measurement; default: %(default)s")
    options = parser.parse_args()
    if options.case == "alone" and not options.baseline:
        parser.error("`alone` needs --baseline")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    for flood in options.floods:
        if options.case == "light":
            for users in options.users:
                measure_light_user(options, flood, users)
        elif flood in (*STEADY_FLOODS, "s3"):
            (measure_pair if options.case == "pairs" else measure_alone)(options, flood)


if __name__ == "__main__":
    main()
