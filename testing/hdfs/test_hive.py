"""Hive with Tez. `scripts/tools.sh hdfs_warehouse` installs it."""

import tarfile

from harness.commands import ASHLAR, TOOLS
from harness.hadoop import SUPERUSER, Hadoop, HdfsCluster
from hdfs_support import JAVA


def test_hive_queries_succeed(tmp_path, monkeypatch):
    with HdfsCluster(ASHLAR, tmp_path / "cluster", nodes=1, gateways=1, settings=SUPERUSER) as cluster:
        cluster.start()
        settings = {
            "javax.jdo.option.ConnectionURL": f"jdbc:derby:{tmp_path}/metastore;create=true",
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
            "hadoop.tmp.dir": f"{tmp_path}/jobs",
        }
        hadoop = Hadoop(tmp_path / "hadoop", cluster.properties() | settings, f"{TOOLS}/hive/jars/*")
        monkeypatch.setenv("HADOOP_USER_NAME", "hdfs")
        hadoop.compile(JAVA / "HiveQueries.java")
        # Hive serializes its plans by reflection.
        packages = ["io", "math", "net", "text", "time", "util", "util.concurrent", "util.concurrent.atomic", "util.regex"]
        opens = [f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in packages]
        with tarfile.open(next((TOOLS / "hive/jars").glob("*-bin.tar.gz"))) as archive:
            schema = next(member for member in archive if member.name.endswith("/hive-schema-4.0.0.derby.sql"))
            (tmp_path / "schema.sql").write_bytes(archive.extractfile(schema).read())
        hadoop.run(*opens, "HiveQueries", f"{tmp_path}/schema.sql")
