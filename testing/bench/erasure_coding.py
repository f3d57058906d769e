#!/usr/bin/env python3
"""Measures erasure coding with 6+3 in temporary clusters of eleven datanodes.

docs/operations/scale.md has the results. Run it with scripts/isolate.sh, because it counts all bytes on the loopback interface.
"""

import argparse
import json
import os
import re
import statistics
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness.cluster import Cluster
from harness.results import Measurement, parse, report
from harness.wait import wait_until

DATANODES = 11
MIB = 1 << 20
BLOCK = 128 * MIB
LARGE_FILES = 14
SMALL_FILE = 64 << 10
SMALL_FILES = 4000
RUNS = 9
CPU_READS = 8
TIMEOUT = 1200
SETTINGS = {"CODING_INTERVAL": "1s", "SCAN_INTERVAL": "500ms", "SUSPECT_AFTER": "3s", "DEAD_AFTER": "4s", "REPAIR_AFTER": "5s", "REBUILD_DELAY": "0s"}
# The figures that are taken from `bench read`: the name, the unit, and the metric and the field of its output.
READ_FIGURES = [
    ("sequential", "MB/s", "read.sequential", "value"),
    ("random_4k.p50", "us", "read.random_4k", "p50_us"),
    ("random_4k.p99", "us", "read.random_4k", "p99_us"),
]


@contextmanager
def start_cluster(ashlar: str, keys: bool) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as root, Cluster(ashlar, Path(root, "cluster"), 1, keys=keys, datanodes=DATANODES) as cluster:
        cluster.start()
        cluster.run("admin", "class", "set", "CODED", "any:6+3")
        yield cluster


def network_bytes(work: Callable[[], object]) -> int:
    def received() -> int:
        return int(re.findall(r"lo:\s*(\d+)", Path("/proc/self/net/dev").read_text())[0])

    before = received()
    work()
    return received() - before


def disk_bytes(cluster: Cluster) -> int:
    """Returns the space that the volumes take, once all pending deletions are done."""
    cluster.run("admin", "reclaim", "--yes")
    os.sync()
    return sum(path.lstat().st_blocks * 512 for path in cluster.root.glob("dn*/**/*"))


def blocks(cluster: Cluster, directory: str) -> dict[str, dict[str, Any]]:
    """Returns the only block of each file, by path."""
    return {found["path"]: found["block"] for found in json.loads(cluster.run("admin", "fsck", "--blocks", "--json", directory)) if "block" in found}


def datanodes(cluster: Cluster) -> dict[int, dict[str, Any]]:
    return {found["node"]: found for found in json.loads(cluster.run("admin", "report", "--json"))["datanodes"]}


def is_converted(cluster: Cluster, coded_before: int) -> bool:
    """Returns whether more data is coded, and only blocks that fill no stripe still wait."""
    coding = cluster.status()["erasure_coding"]
    is_queued = any(waiting["reason"] == "queued" for waiting in coding["waiting"])
    return bool(coding["live_bytes"] > coded_before and coding["surplus_bytes"] == 0 and not is_queued)


def convert(cluster: Cluster, directory: str, meanwhile: Callable[[], object] = lambda: None) -> int:
    """Codes the files of a directory, and returns the bytes that were coded."""
    def is_done() -> bool:
        meanwhile()
        return is_converted(cluster, before)

    before: int = cluster.status()["erasure_coding"]["live_bytes"]
    cluster.run("fs", "setclass", "-R", "CODED", directory)
    wait_until("the files are coded", is_done, TIMEOUT)
    return int(cluster.status()["erasure_coding"]["live_bytes"] - before)


def report_space(cluster: Cluster, kind: str, empty: int, length: int, coded: int) -> None:
    """Reports the space of the coded data. The blocks that fill no stripe keep their three replicas."""
    report(f"{kind}.coded_share", "ratio", [coded / length])
    report(f"{kind}.raw_per_coded_byte", "ratio", [(disk_bytes(cluster) - empty - 3 * (length - coded)) / coded])


def put_large_files(cluster: Cluster, directory: str, count: int) -> None:
    source = cluster.root / "large"
    source.write_bytes(os.urandom(BLOCK))
    cluster.run("fs", "mkdir", directory)
    for number in range(count):
        cluster.run("fs", "put", source, f"{directory}/{number}")


def read(cluster: Cluster, path: str) -> dict[str, Measurement]:
    output = cluster.run("bench", "read", "--json", f"--file={path}", "--runs=1", "--outstanding=1", "--count=2000")
    return {found["metric"]: found for found in parse(output)}


def compare_reads(name: str, runs: dict[str, list[dict[str, Measurement]]]) -> None:
    """Reports the figures of two series of runs, and the ratio of the second to the first."""
    for figure, unit, metric, field in READ_FIGURES:
        first, second = (report(f"{name}.{figure}.{series}", unit, [run[metric][field] for run in found]) for series, found in runs.items())
        report(f"{name}.{figure}", "ratio", [second["value"] / first["value"]])


def alternate_reads(cluster: Cluster, name: str, paths: dict[str, str]) -> None:
    runs = defaultdict(list)
    for _ in range(RUNS):
        for series, path in paths.items():
            runs[series].append(read(cluster, path))
    compare_reads(name, runs)


def decode_cost(cluster: Cluster) -> None:
    """Compares the processor time of the datanodes for sequential reads of a coded file, before and after its datanode is lost."""
    def cpu_seconds() -> list[float]:
        samples = []
        for _ in range(RUNS):
            before = cluster.cpu_seconds("datanode")
            for _ in range(CPU_READS):
                cluster.run("fs", "get", "-f", path, "/dev/null", ASHLAR_CLIENT__LOCAL_READS="false")
            samples.append((cluster.cpu_seconds("datanode") - before) * (1 << 30) / (CPU_READS * BLOCK))
        return samples

    put_large_files(cluster, "/files", LARGE_FILES)
    convert(cluster, "/files")
    disk_bytes(cluster)
    path, home = next((path, block["replicas"][0]) for path, block in blocks(cluster, "/").items() if "stripe" in block)
    healthy = report("degraded.cpu.healthy", "s/GiB", cpu_seconds())
    cluster.run("admin", "job", "pause", "repair")
    cluster.kill(datanodes(cluster)[home]["host"])
    wait_until("the datanode is dead", lambda: cluster.status()["datanodes"]["dead"] == 1)
    decoded = report("degraded.cpu.decoded", "s/GiB", cpu_seconds())
    report("degraded.cpu", "ratio", [decoded["value"] / healthy["value"]])


def failures(cluster: Cluster) -> None:
    """Measures degraded reads, a rebuild and a drain. All files of the cluster are coded."""
    homes = {path: block["replicas"][0] for path, block in blocks(cluster, "/").items()}
    lost_path, lost = next(iter(homes.items()))
    victim = datanodes(cluster)[lost]
    cluster.run("admin", "job", "pause", "repair")
    cluster.kill(victim["host"])
    wait_until("the datanode is dead", lambda: cluster.status()["datanodes"]["dead"] == 1)
    alternate_reads(cluster, "degraded", {"healthy": next(path for path, home in homes.items() if home != lost), "decoded": lost_path})

    def rebuild() -> None:
        cluster.run("admin", "job", "resume", "repair")
        wait_until("the columns are rebuilt", lambda: all(found["margin"] == 3 for found in cluster.status()["erasure_coding"]["stripes"]), TIMEOUT)

    report("network.per_rebuilt_byte", "ratio", [network_bytes(rebuild) / victim["used"]])
    disk_bytes(cluster)
    drained = max((found for found in datanodes(cluster).values() if found["state"] == "alive"), key=lambda found: found["used"])
    report("network.per_drained_byte", "ratio", [network_bytes(lambda: cluster.run("admin", "decommission", "--yes", drained["host"])) / drained["used"]])


def large(cluster: Cluster) -> None:
    empty, converted = disk_bytes(cluster), []
    put_large_files(cluster, "/first", LARGE_FILES)
    traffic = network_bytes(lambda: converted.append(convert(cluster, "/first")))
    report_space(cluster, "large", empty, LARGE_FILES * BLOCK, converted[0])
    report("network.per_converted_byte", "ratio", [traffic / converted[0]])

    put_large_files(cluster, "/replicated", 1)
    coded = next(path for path, block in blocks(cluster, "/first").items() if "stripe" in block)
    alternate_reads(cluster, "healthy", {"replicated": "/replicated/0", "coded": coded})

    put_large_files(cluster, "/second", LARGE_FILES)
    os.sync()
    idle, busy = [read(cluster, "/replicated/0") for _ in range(RUNS)], []
    convert(cluster, "/second", lambda: busy.append(read(cluster, "/replicated/0")))
    compare_reads("conversion", {"idle": idle, "converting": busy})

    cluster.run("fs", "rm", "--skip-trash", "--yes", *(path for path, block in blocks(cluster, "/").items() if "stripe" not in block))
    disk_bytes(cluster)
    failures(cluster)


def writes(cluster: Cluster) -> None:
    """Writes with a default class that codes at once, in turn with one that does not."""
    rates = defaultdict(list)
    for _ in range(RUNS):
        for series, storage_class in [("replicated", "STANDARD"), ("coded", "CODED")]:
            cluster.run("admin", "policy", "set", "class", storage_class)
            found = parse(cluster.run("bench", "write", "--json", "--level=close", "--runs=1", "--size=1GiB"))
            rates[series].append(found[-1]["value"])
            disk_bytes(cluster)
    for series, found_rates in rates.items():
        report(f"write.{series}", "MB/s", found_rates)
    report("write", "ratio", [statistics.median(rates["coded"]) / statistics.median(rates["replicated"])])


def small(cluster: Cluster, copies: int) -> None:
    """Codes copies of a directory of small files, and measures their space and the peak memory during the conversion."""
    tree, kind = cluster.root / "small", f"small_{copies * SMALL_FILES}"
    tree.mkdir()
    for number in range(SMALL_FILES):
        (tree / str(number)).write_bytes(os.urandom(SMALL_FILE))
    empty = disk_bytes(cluster)
    cluster.run("fs", "mkdir", "/small")
    for copy in range(copies):
        cluster.run("fs", "put", "-r", tree, f"/small/{copy}")
    cluster.run("admin", "job", "pause", "coding")
    cluster.run("fs", "setclass", "-R", "CODED", "/small")
    memory = [cluster.memory_mib()]
    cluster.run("admin", "job", "resume", "coding")
    coded = convert(cluster, "/small", lambda: memory.append(cluster.memory_mib()))
    report_space(cluster, kind, empty, copies * SMALL_FILES * SMALL_FILE, coded)
    report(f"{kind}.stripes", "stripes", [sum(found["count"] for found in cluster.status()["erasure_coding"]["stripes"])])
    for role, before in memory[0].items():
        report(f"{kind}.{role}.before", "MiB", [before])
        report(f"{kind}.{role}.peak_of_first_half", "MiB", [max(sample[role] for sample in memory[: len(memory) // 2 + 1])])
        report(f"{kind}.{role}.peak", "MiB", [max(sample[role] for sample in memory)])


PARTS: dict[str, Callable[[Cluster], None]] = {
    "large": large,
    "decode": decode_cost,
    "writes": writes,
    "small": lambda cluster: small(cluster, 1),
    "many": lambda cluster: small(cluster, 10),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the program to measure")
    parser.add_argument("--part", action="append", choices=PARTS, help="run only this part")
    parser.add_argument("--keys", action="store_true", help="encrypt all connections")
    arguments = parser.parse_args()
    os.environ |= {f"ASHLAR_NAMENODE__{name}": value for name, value in SETTINGS.items()}
    for part in arguments.part or PARTS:
        with start_cluster(arguments.ashlar, arguments.keys) as cluster:
            PARTS[part](cluster)


if __name__ == "__main__":
    main()
