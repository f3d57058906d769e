"""Measures put and get of Hadoop's client with and without `privacy`, at one gateway, and against HDFS with encrypted data.

The three take turns, and each stores three replicas."""

import os
import sys
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

from harness import kdc
from harness.hadoop import SUPERUSER, Hadoop, HdfsCluster, real_hdfs
from harness.results import report

PRINCIPAL = f"nn/localhost@{kdc.REALM}"
LEVELS = ["authentication", "privacy"]
SETTINGS = f"""{SUPERUSER}
protection = {LEVELS}
kerberos = {{ keytab = "../kdc/gateway.keytab", principal = "{PRINCIPAL}" }}"""
CIPHER = {"dfs.encrypt.data.transfer.cipher.suites": "AES/CTR/NoPadding"}
# This encrypts data in the same way as `privacy`, and needs no Kerberos.
HDFS_SETTINGS = CIPHER | {"dfs.encrypt.data.transfer": "true", "dfs.block.access.token.enable": "true"}
MIB = 256
THREADS = 8
# The first rounds warm up the JVMs.
WARM_UP_ROUNDS = 2
ROUNDS = 3


def privacy_benchmark(ashlar: str, scratch: Path) -> None:
    with ExitStack() as stack:
        config = stack.enter_context(kdc.realm(scratch / "kdc", {"gateway.keytab": ["nn/localhost"], "users.keytab": ["hdfs"]}))
        tickets = kdc.log_in(scratch / "kdc", "users.keytab", "hdfs")
        os.environ |= {"KRB5_CONFIG": str(config), "KRB5RCACHEDIR": str(scratch), "KRB5CCNAME": str(tickets)}
        os.environ["JAVA_TOOL_OPTIONS"] = f"-Djava.security.krb5.conf={config}"
        cluster = stack.enter_context(HdfsCluster(ashlar, scratch / "cluster", 1, 1, SETTINGS, datanodes=3))
        cluster.start()
        common = {"hadoop.security.authentication": "kerberos", "dfs.namenode.kerberos.principal": PRINCIPAL, "dfs.replication": "3"}
        clients = {}
        for level in LEVELS:
            properties = cluster.properties() | common | CIPHER | {"hadoop.rpc.protection": level, "dfs.data.transfer.protection": level}
            clients[level] = stack.enter_context(Hadoop(scratch / level, properties).workloads())
        properties, _ = stack.enter_context(real_hdfs(scratch / "hdfs", datanodes=3, sync_on_close=True, settings=HDFS_SETTINGS))
        clients["HDFS"] = stack.enter_context(Hadoop(scratch / "hdfs-client", properties | CIPHER).workloads())
        rates: dict[str, list[float]] = defaultdict(list)
        gateway_times: dict[str, list[float]] = defaultdict(list)
        for _round in range(WARM_UP_ROUNDS + ROUNDS):
            for level, run in clients.items():
                for workload in ("put", "get"):
                    before = cluster.cpu_seconds("gateway")
                    rates[f"{workload}, {level}"].append(MIB / run(workload, MIB, f"/{level}", THREADS))
                    gateway_times[f"{workload}, {level}"].append((cluster.cpu_seconds("gateway") - before) / MIB * 1e6)
                run("remove", 0, f"/{level}", 1)
        for metric, values in rates.items():
            report(metric, "MiB/s", values[WARM_UP_ROUNDS:])
            if not metric.endswith("HDFS"):
                report(f"{metric}, CPU time of the gateway", "us/MiB", gateway_times[metric][WARM_UP_ROUNDS:])


if __name__ == "__main__":
    privacy_benchmark(sys.argv[1], Path(sys.argv[2]))
