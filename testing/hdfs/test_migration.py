"""The migration from a real HDFS."""

import re
import shlex
import subprocess

from harness.commands import ASHLAR, CHECKOUT
from harness.hadoop import SUPERUSER, Hadoop, HdfsCluster, real_hdfs
from hdfs_support import JAVA, add_users

PROGRAMS = {
    "hdfs dfs": "org.apache.hadoop.fs.FsShell",
    "hdfs dfsadmin": "org.apache.hadoop.hdfs.tools.DFSAdmin",
    "hdfs ec": "org.apache.hadoop.hdfs.tools.ECAdmin",
    "hadoop distcp": "org.apache.hadoop.tools.DistCp",
}


def run_script(hadoop: Hadoop, script: str) -> str:
    """Runs shell commands that call `hdfs` and `hadoop`, and returns their output."""
    cases = "".join(f'"{name}") shift 2; {shlex.join(hadoop.command("-XX:TieredStopAtLevel=1", main))} "$@" ;; ' for name, main in PROGRAMS.items())
    functions = f'program() {{ case "$1 $2" in {cases} *) false ;; esac; }}; hdfs() {{ program hdfs "$@"; }}; hadoop() {{ program hadoop "$@"; }}'
    return subprocess.run(["bash", "-euo", "pipefail", "-c", f"{functions}\n{script}"], check=True, cwd=hadoop.directory, stdout=subprocess.PIPE, text=True).stdout


def test_migration_preserves_the_tree(tmp_path):
    """Follows docs/hdfs-migration.md from an HDFS with CRC32 files, erasure-coded files, ACLs and snapshots."""
    with real_hdfs(tmp_path / "hdfs", datanodes=3) as (old, _), HdfsCluster(ASHLAR, tmp_path / "cluster", 1, 1, SUPERUSER, datanodes=3) as cluster:
        cluster.start()
        add_users(cluster)
        source = old["fs.defaultFS"]
        target = f"hdfs://{cluster.address}"
        jobs = {"hadoop.tmp.dir": f"{tmp_path}/jobs", "mapreduce.client.completion.pollinterval": "100"}
        hadoop = Hadoop(tmp_path / "hadoop", old | jobs)
        hadoop.compile(JAVA / "MigratedTree.java")
        page = (CHECKOUT / "docs/hdfs-migration.md").read_text().replace("hdfs://old-namenode:8020", source).replace("hdfs://gateway:9820", target)
        first_copy, increment, check = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
        hadoop.run("MigratedTree", "create")
        run_script(hadoop, first_copy)
        hadoop.run("MigratedTree", "change")
        run_script(hadoop, increment)
        hadoop.run("MigratedTree", "compare", target)
        counts = [line.split()[:3] for line in run_script(hadoop, check).splitlines()]
        assert len(counts) == 2 and counts[0] == counts[1], counts
