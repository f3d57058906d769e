"""The suites of run.sh. Arguments: the binary, an empty directory, the suite, and its arguments."""

import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import claims
import kdc
from benchmark import benchmark
from block_tokens import TokenClaims
from clients import Claims
from comparison import comparison, migration
from engines import flink, hive, mapreduce, old_clients
from hadoop import SUPERUSER, TOOLS, Hadoop, HdfsCluster, real_hdfs
from in_namenodes import NamenodeClaims
from ports import reserve_ports
from privacy_benchmark import privacy_benchmark
from protection import protection
from short_files import ShortFileClaims
from stores import wait_until
from warehouse import TRASH_SECONDS, WarehouseClaims
from wire import WireClaims, WireClient
from zones import zones

REPOSITORY = Path(__file__).resolve().parents[2]


def contract(ashlar: str, scratch: Path, *classes: str) -> None:
    """Hadoop's contract tests, and our tests of further behavior."""
    with HdfsCluster(ashlar, scratch / "cluster", nodes=1, gateways=1) as cluster:
        cluster.start()
        hadoop = Hadoop(scratch / "hadoop", cluster.properties())
        for name in classes or ("ContractTests", "BehaviorTests"):
            hadoop.junit(name)


def reference(_ashlar: str, scratch: Path, *classes: str) -> None:
    """The same tests against HDFS, which shows that they expect its behavior."""
    with real_hdfs(scratch / "hdfs") as (properties, _):
        hadoop = Hadoop(scratch / "hadoop", properties)
        for name in classes or ("ContractTests", "BehaviorTests"):
            hadoop.junit(name)


def clients(ashlar: str, scratch: Path) -> None:
    with HdfsCluster(ashlar, scratch / "cluster", nodes=1, gateways=2, settings='header_timeout = "3s"') as cluster:
        os.environ |= {"ASHLAR_NAMENODE__LEASE_SOFT_LIMIT": "15s", "ASHLAR_NAMENODE__LEASE_HARD_LIMIT": "15s"}
        cluster.start()
        claims.run(ShortFileClaims(cluster).all() + WireClaims(cluster).all() + TokenClaims(cluster, scratch).all() + Claims(cluster, scratch).all())


def warehouse(ashlar: str, scratch: Path) -> None:
    with HdfsCluster(ashlar, scratch / "cluster", nodes=1, gateways=2, settings=SUPERUSER, datanodes=2) as cluster:
        os.environ["ASHLAR_HDFS__TRASH_INTERVAL"] = f"{TRASH_SECONDS}s"
        cluster.start()
        claims.run(WarehouseClaims(cluster, scratch).all())


def faults(ashlar: str, scratch: Path, *classes: str) -> None:
    classes = classes or ("InotifyTests", "FaultTests")
    with HdfsCluster(ashlar, scratch / "cluster", nodes=3, gateways=3) as cluster:
        cluster.start()
        hadoop = Hadoop(scratch / "hadoop", cluster.properties())
        hadoop.compile(*classes)
        cluster.serve_controls(hadoop.command("-XX:TieredStopAtLevel=1", "org.junit.runner.JUnitCore", *classes))


def in_namenodes(ashlar: str, scratch: Path) -> None:
    with HdfsCluster(ashlar, scratch / "cluster", nodes=3, gateways=1, keys=True, in_namenodes=True) as cluster:
        cluster.start()
        claims.run(NamenodeClaims(cluster, scratch).all())


def corrupt_files(ashlar: str, scratch: Path) -> None:
    """The listing of lost files ends after about 10,000, and `admin fsck` has all."""
    count = 13_000
    (scratch / "lost").mkdir()
    for number in range(count):
        (scratch / "lost" / str(number)).write_text("content")
    os.environ |= {"ASHLAR_NAMENODE__INLINE_MAX": "0", "ASHLAR_NAMENODE__SUSPECT_AFTER": "5s", "ASHLAR_NAMENODE__DEAD_AFTER": "10s"}
    with HdfsCluster(ashlar, scratch / "cluster", nodes=1, gateways=1) as cluster:
        cluster.start()
        cluster.run("fs", "put", "-r", scratch / "lost", "/lost")
        cluster.kill("dn1")

        def listed() -> int:
            files: bytes = WireClient(cluster).call("listCorruptFileBlocks", {1: "/"})[1]
            return files.count(b"/lost/")

        wait_until("the datanode counts as dead", lambda: listed() >= 10_000, timeout=120)
        assert listed() < count
        fsck = subprocess.run([ashlar, "admin", "fsck", f"--config={cluster.root}/client.toml"], check=False, stdout=subprocess.PIPE, text=True)
        assert len(set(re.findall(r"/lost/\d+", fsck.stdout))) == count


def kerberos(ashlar: str, scratch: Path) -> None:
    principal = f"nn/localhost@{kdc.REALM}"
    settings = f"""superusers = ["hdfs"]
proxy_users = {{ yarn = ["*"] }}
kerberos = {{ keytab = "{scratch}/kdc/gateway.keytab", principal = "{principal}" }}"""
    keytabs = {"gateway.keytab": ["nn/localhost", "HTTP/localhost"], "users.keytab": ["hdfs", "yarn", "ann"]}
    with kdc.realm(scratch / "kdc", keytabs) as config, HdfsCluster(ashlar, scratch / "cluster", 1, 1, settings) as cluster:
        os.environ |= {"KRB5_CONFIG": str(config), "KRB5RCACHEDIR": str(scratch)}
        cluster.start()
        for uid, name in enumerate(["ann", "yarn"], start=5001):
            cluster.run("admin", "user", "add", name, f"--uid={uid}")
        secure = {"hadoop.security.authentication": "kerberos", "dfs.namenode.kerberos.principal": principal, "dfs.data.transfer.protection": "authentication"}
        secure |= {"test.keytab": f"{scratch}/kdc/users.keytab", "test.webhdfs": f"webhdfs://localhost:{cluster.ports['hd1']}"}
        Hadoop(scratch / "hadoop", cluster.properties() | secure).junit("KerberosTests", f"-Djava.security.krb5.conf={config}")


def spark(ashlar: str, scratch: Path) -> None:
    with HdfsCluster(ashlar, scratch / "cluster", nodes=3, gateways=2) as cluster:
        cluster.start()
        hadoop = Hadoop(scratch / "hadoop", cluster.properties())
        environment = {"HADOOP_CONF_DIR": str(hadoop.directory), "SPARK_LOCAL_IP": "127.0.0.1", "SPARK_LOCAL_DIRS": str(scratch)}
        jars = [jar for name in ("delta", "iceberg") for jar in (TOOLS / "spark-tables/jars").glob(f"{name}-*.jar")]
        environment["PYSPARK_SUBMIT_ARGS"] = f"--driver-class-path {':'.join(map(str, jars))} pyspark-shell"
        cluster.serve_controls([f"{TOOLS}/cookbook-spark/bin/python", f"{REPOSITORY}/testing/hdfs/spark_job.py"], environment)


def hbase(ashlar: str, scratch: Path) -> None:
    """Kills a region server whose rows are only in its write-ahead log."""
    with HdfsCluster(ashlar, scratch / "cluster", nodes=1, gateways=1) as cluster:
        cluster.start()
        settings = {
            "hbase.rootdir": f"hdfs://{cluster.address}/hbase",
            "hbase.wal.provider": "filesystem",
            "hbase.cluster.distributed": "true",
            "hbase.zookeeper.quorum": "127.0.0.1",
            "hbase.zookeeper.property.clientPort": str(reserve_ports()),
            "hbase.zookeeper.property.clientPortAddress": "127.0.0.1",
            "hbase.zookeeper.property.admin.enableServer": "false",
            "hbase.zookeeper.property.dataDir": f"{scratch}/zookeeper",
            "zookeeper.session.timeout": "10000",
            "hbase.client.retries.number": "30",
        }
        for role, name in (("master", "hbase.master.hostname"), ("regionserver", "hbase.unsafe.regionserver.hostname")):
            settings |= {name: "localhost", f"hbase.{role}.ipc.address": "127.0.0.1", f"hbase.{role}.port": "0", f"hbase.{role}.info.port": "-1"}
        java, package = Hadoop(scratch / "hbase", cluster.properties() | settings, f"{TOOLS}/hbase/jars/*"), "org.apache.hadoop.hbase"
        java.compile("HBaseRows")
        java.start(cluster, f"{package}.zookeeper.HQuorumPeer")
        java.start(cluster, f"{package}.master.HMaster", "start")
        for phase in ("write", "read"):
            server = java.start(cluster, f"{package}.regionserver.HRegionServer", "start")
            java.run("HBaseRows", phase)
            server.kill()


if __name__ == "__main__":
    SUITES: list[Callable[..., None]] = [
        benchmark, clients, comparison, contract, corrupt_files, faults, flink, hbase, hive, in_namenodes, kerberos, mapreduce, migration, old_clients,
        privacy_benchmark, protection, reference, spark, warehouse, zones,
    ]
    {suite.__name__: suite for suite in SUITES}[sys.argv[3]](sys.argv[1], Path(sys.argv[2]), *sys.argv[4:])
