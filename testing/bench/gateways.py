"""Measures one gateway once, on one namenode and one datanode: gateways.py ASHLAR SCRATCH nbd|hdfs

releases.py runs it. It needs `scripts/tools.sh interfaces hdfs`."""

import sys
from pathlib import Path

from fio_jobs import FIO_JOBS, fio
from harness.hadoop import Hadoop, HdfsCluster
from harness.nbd_servers import NbdServer
from harness.results import report
from hdfs_benchmark import GROUPS


def nbd(cluster: HdfsCluster) -> None:
    cluster.run("fs", "truncate", "--size=1GiB", "/disk")
    uri = NbdServer(cluster, "/disk").uri()
    for metric, (unit, options) in FIO_JOBS.items():
        report(f"nbd {metric}", unit, [fio(uri, unit, options)])


def hdfs(cluster: HdfsCluster) -> None:
    hadoop = Hadoop(cluster.root / "hadoop", cluster.properties())
    with hadoop.workloads() as run:
        # The first round warms up the JVM.
        for directory in ("warm-up", "measured"):
            for group, workloads in GROUPS.items():
                for workload, (count, unit) in workloads.items():
                    seconds = run(workload, count, f"hdfs://{cluster.address}/{directory}", 1 if group in ("large", "flush") else 8)
                    if directory == "measured":
                        report(f"hdfs {workload}", unit, [count / seconds])


def main() -> None:
    ashlar, scratch, gateway = sys.argv[1:]
    with HdfsCluster(ashlar, Path(scratch) / "c", nodes=1, gateways=1) as cluster:
        cluster.start()
        {"nbd": nbd, "hdfs": hdfs}[gateway](cluster)


if __name__ == "__main__":
    main()
