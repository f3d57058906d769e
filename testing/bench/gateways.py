"""Measures one gateway once, on one namenode and one datanode: gateways.py ASHLAR SCRATCH nbd|hdfs

releases.py runs it. It needs `scripts/tools.sh interfaces hdfs`."""

import subprocess
import sys
from pathlib import Path

from benchmark import WORKLOADS
from fio_jobs import FIO_JOBS, fio
from hadoop import Hadoop, HdfsCluster
from nbd_servers import NbdServer
from results import report


def nbd(cluster: HdfsCluster) -> None:
    cluster.run("fs", "truncate", "--size=1GiB", "/disk")
    uri = NbdServer(cluster, "/disk").uri()
    for metric, (unit, options) in FIO_JOBS.items():
        report(f"nbd {metric}", unit, [fio(uri, unit, options)])


def hdfs(cluster: HdfsCluster) -> None:
    hadoop = Hadoop(cluster.root / "hadoop", cluster.properties())
    hadoop.compile("Workloads")
    with subprocess.Popen(hadoop.command("Workloads"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as client:
        # The first round warms up the JVM.
        for directory in ("warm-up", "measured"):
            for workload, (count, unit) in WORKLOADS.items():
                client.stdin.write(f"{workload} {count} hdfs://{cluster.address}/{directory}\n")
                seconds = float(client.stdout.readline())
                if directory == "measured":
                    report(f"hdfs {workload}", unit, [seconds * 1e6 / count if unit == "us" else count / seconds])


def main() -> None:
    ashlar, scratch, gateway = sys.argv[1:]
    with HdfsCluster(ashlar, Path(scratch) / "c", nodes=1, gateways=1) as cluster:
        cluster.start()
        {"nbd": nbd, "hdfs": hdfs}[gateway](cluster)


if __name__ == "__main__":
    main()
