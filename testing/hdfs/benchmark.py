"""Measures Hadoop's client against HDFS and against Ashlar, in turns, each with three replicas."""

import os
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

import tables
from hadoop import Hadoop, HdfsCluster, real_hdfs
from results import report

# The first round warms up the JVMs, and is not counted.
ROUNDS = 4
FILES = 3000
LARGE_MIB = 512
STREAMS = 200
# The count and the unit of each workload.
WORKLOADS = {
    "put": (LARGE_MIB, "MiB/s"),
    "get": (LARGE_MIB, "MiB/s"),
    "create": (FILES, "ops/s"),
    "open": (FILES, "ops/s"),
    "list": (40, "listings/s"),
    "rename": (FILES, "ops/s"),
    "delete": (FILES, "ops/s"),
    "create-4k": (400, "ops/s"),
    "hflush": (500, "us"),
    "hsync": (500, "us"),
}
# The clock of a process's CPU time; see clock_getcpuclockid(3).
CPU_CLOCK = 2


def cpu_seconds(processes: Iterable[subprocess.Popen[bytes]]) -> float:
    return sum(time.clock_gettime(~process.pid << 3 | CPU_CLOCK) for process in processes)


def benchmark(ashlar: str, scratch: Path) -> None:
    """Prints one JSON object per line, and a table on standard error."""
    samples: dict[tuple[str, str, str], list[float]] = defaultdict(list)
    with real_hdfs(scratch / "hdfs", datanodes=3) as (old, servers), HdfsCluster(ashlar, scratch / "cluster", nodes=3, gateways=1) as cluster:
        cluster.start()
        hadoop = Hadoop(scratch / "hadoop", cluster.properties())
        hadoop.compile("Workloads")
        stores = {"Ashlar": (f"hdfs://{cluster.address}", list(cluster.processes.values())), "HDFS": (old["fs.defaultFS"], servers)}
        with subprocess.Popen(hadoop.command("Workloads"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as client:

            def run(workload: str, count: int, directory: str) -> float:
                client.stdin.write(f"{workload} {count} {directory}\n")
                return float(client.stdout.readline())

            for number in range(ROUNDS):
                for workload, (count, unit) in WORKLOADS.items():
                    for column, (root, processes) in stores.items():
                        os.sync()
                        before = cpu_seconds(processes)
                        seconds = run(workload, count, f"{root}/{number}")
                        samples[workload, unit, column].append(seconds * 1e6 / count if unit == "us" else count / seconds)
                        if unit == "MiB/s":
                            samples[f"{workload}, CPU of the servers", "s/GiB", column].append((cpu_seconds(processes) - before) * 1024 / count)
                for root, _ in stores.values():
                    run("remove", 1, f"{root}/{number}")
            run("streams", STREAMS, f"hdfs://{cluster.address}/streams")
        results = [report(metric, unit, values[1:], column=column) for (metric, unit, column), values in samples.items()]
        results.append(report(f"peak memory of the gateway with {STREAMS} streams", "MiB", [cluster.memory_mib("VmHWM")["gateway"]], column="Ashlar"))
    print(tables.comparison(results), end="", file=sys.stderr)
