"""HBase."""

from harness.commands import ASHLAR, TOOLS
from harness.hadoop import Hadoop, HdfsCluster
from harness.ports import reserve_ports
from hdfs_support import JAVA


def test_rows_are_recovered_from_the_log(tmp_path):
    """Kills a region server whose rows are only in its write-ahead log."""
    with HdfsCluster(ASHLAR, tmp_path / "cluster", nodes=1, gateways=1) as cluster:
        cluster.start()
        settings = {
            "hbase.rootdir": f"hdfs://{cluster.address}/hbase",
            "hbase.wal.provider": "filesystem",
            "hbase.cluster.distributed": "true",
            "hbase.zookeeper.quorum": "127.0.0.1",
            "hbase.zookeeper.property.clientPort": str(reserve_ports()),
            "hbase.zookeeper.property.clientPortAddress": "127.0.0.1",
            "hbase.zookeeper.property.admin.enableServer": "false",
            "hbase.zookeeper.property.dataDir": f"{tmp_path}/zookeeper",
            "zookeeper.session.timeout": "10000",
            "hbase.client.retries.number": "30",
        }
        for role, name in (("master", "hbase.master.hostname"), ("regionserver", "hbase.unsafe.regionserver.hostname")):
            settings |= {name: "localhost", f"hbase.{role}.ipc.address": "127.0.0.1", f"hbase.{role}.port": "0", f"hbase.{role}.info.port": "-1"}
        java, package = Hadoop(tmp_path / "hbase", cluster.properties() | settings, f"{TOOLS}/hbase/jars/*"), "org.apache.hadoop.hbase"
        java.compile(JAVA / "HBaseRows.java")
        java.start(cluster, f"{package}.zookeeper.HQuorumPeer")
        java.start(cluster, f"{package}.master.HMaster", "start")
        for phase in ("write", "read"):
            server = java.start(cluster, f"{package}.regionserver.HRegionServer", "start")
            java.run("HBaseRows", phase)
            server.kill()
