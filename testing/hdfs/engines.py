"""The suites of programs that keep their data in HDFS. `scripts/tools.sh hdfs_warehouse` installs them."""

import os
import tarfile
from pathlib import Path

from hadoop import JARS, SUPERUSER, TOOLS, Hadoop, HdfsCluster


def old_clients(ashlar: str, scratch: Path) -> None:
    with HdfsCluster(ashlar, scratch / "cluster", nodes=1, gateways=2) as cluster:
        cluster.start()
        for version in ("hadoop-2.10", "hadoop-3.3"):
            hadoop = Hadoop(scratch / version, cluster.properties(), f"{TOOLS}/{version}/jars/*")
            hadoop.compile("OldClient")
            hadoop.run("OldClient")


def mapreduce(ashlar: str, scratch: Path) -> None:
    with HdfsCluster(ashlar, scratch / "cluster", nodes=1, gateways=1, settings=SUPERUSER) as cluster:
        cluster.start()
        local = {"hadoop.tmp.dir": f"{scratch}/jobs", "mapreduce.jobtracker.staging.root.dir": f"{scratch}/staging"}
        Hadoop(scratch / "hadoop", cluster.properties() | local | {"mapreduce.client.completion.pollinterval": "100"}).junit("MapReduceTests")


def flink(ashlar: str, scratch: Path) -> None:
    with HdfsCluster(ashlar, scratch / "cluster", nodes=1, gateways=2) as cluster:
        cluster.start()
        hadoop = Hadoop(scratch / "hadoop", cluster.properties(), f"{TOOLS}/flink/jars/*:{JARS}")
        os.environ["HADOOP_CONF_DIR"] = str(hadoop.directory)
        hadoop.compile("FlinkJob")
        hadoop.run("--add-opens=java.base/java.util=ALL-UNNAMED", "FlinkJob")


def hive(ashlar: str, scratch: Path) -> None:
    with HdfsCluster(ashlar, scratch / "cluster", nodes=1, gateways=1, settings=SUPERUSER) as cluster:
        cluster.start()
        settings = {
            "javax.jdo.option.ConnectionURL": f"jdbc:derby:{scratch}/metastore;create=true",
            "hive.metastore.warehouse.dir": "/warehouse/managed",
            "hive.metastore.warehouse.external.dir": "/warehouse/external",
            "hive.support.concurrency": "true",
            "hive.txn.manager": "org.apache.hadoop.hive.ql.lockmgr.DbTxnManager",
            "hive.execution.engine": "tez",
            "hive.msck.path.validation": "ignore",
            "hive.rpc.query.plan": "true",
            "hive.stats.column.autogather": "false",
            "tez.local.mode": "true",
            "tez.local.mode.without.network": "true",
            "tez.runtime.optimize.local.fetch": "true",
            "tez.ignore.lib.uris": "true",
            "hadoop.tmp.dir": f"{scratch}/jobs",
        }
        hadoop = Hadoop(scratch / "hadoop", cluster.properties() | settings, f"{TOOLS}/hive/jars/*")
        os.environ["HADOOP_USER_NAME"] = "hdfs"
        hadoop.compile("HiveQueries")
        # Hive serializes its plans by reflection.
        packages = ["io", "math", "net", "text", "time", "util", "util.concurrent", "util.concurrent.atomic", "util.regex"]
        opens = [f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in packages]
        with tarfile.open(next((TOOLS / "hive/jars").glob("*-bin.tar.gz"))) as archive:
            schema = next(member for member in archive if member.name.endswith("/hive-schema-4.0.0.derby.sql"))
            (scratch / "schema.sql").write_bytes(archive.extractfile(schema).read())
        hadoop.run(*opens, "HiveQueries", f"{scratch}/schema.sql")
