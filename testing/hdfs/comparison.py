"""The suites that run a real HDFS beside Ashlar: random calls, and the migration of the manual."""

import grp
import re
import secrets
import shlex
import subprocess
from pathlib import Path

from hadoop import SUPERUSER, Hadoop, HdfsCluster, real_hdfs

REPOSITORY = Path(__file__).resolve().parents[2]
# The users of RandomCalls.java. Debian has these groups.
GROUPS = {"ann": ["staff"], "ben": ["staff", "users"], "cat": ["audio"]}
PROGRAMS = {
    "hdfs dfs": "org.apache.hadoop.fs.FsShell",
    "hdfs dfsadmin": "org.apache.hadoop.hdfs.tools.DFSAdmin",
    "hdfs ec": "org.apache.hadoop.hdfs.tools.ECAdmin",
    "hadoop distcp": "org.apache.hadoop.tools.DistCp",
}


def add_users(cluster: HdfsCluster) -> None:
    for uid, (name, groups) in enumerate(GROUPS.items(), start=5001):
        gids = [str(grp.getgrnam(group).gr_gid) for group in groups]
        cluster.run("admin", "user", "add", name, f"--uid={uid}", f"--gid={gids[0]}", f"--groups={','.join(gids)}")


def comparison(ashlar: str, scratch: Path, calls: str = "3000", seed: str = str(secrets.randbelow(1 << 31))) -> None:
    """Sends random calls to HDFS and Ashlar, over RPC and then a third as many over WebHDFS."""
    groups = ";".join(f"{name}={','.join(groups)}" for name, groups in GROUPS.items())
    settings = {"hadoop.user.group.static.mapping.overrides": groups}
    with real_hdfs(scratch / "hdfs", settings=settings) as (old, _), HdfsCluster(ashlar, scratch / "cluster", nodes=1, gateways=1) as cluster:
        cluster.start()
        add_users(cluster)
        new = cluster.properties()
        hadoop = Hadoop(scratch / "hadoop", new)
        hadoop.compile("RandomCalls")
        statuses = []
        for uri, count in (("fs.defaultFS", int(calls)), ("test.webhdfs", int(calls) // 3)):
            command = hadoop.command("-XX:TieredStopAtLevel=1", "RandomCalls", old[uri], new[uri], seed, str(count))
            statuses.append(subprocess.run(command, check=False).returncode)
        assert statuses == [0, 0]


def run_script(hadoop: Hadoop, script: str) -> str:
    """Runs shell commands that call `hdfs` and `hadoop`, and returns their output."""
    cases = "".join(f'"{name}") shift 2; {shlex.join(hadoop.command("-XX:TieredStopAtLevel=1", main))} "$@" ;; ' for name, main in PROGRAMS.items())
    functions = f'program() {{ case "$1 $2" in {cases} *) false ;; esac; }}; hdfs() {{ program hdfs "$@"; }}; hadoop() {{ program hadoop "$@"; }}'
    return subprocess.run(["bash", "-euo", "pipefail", "-c", f"{functions}\n{script}"], check=True, cwd=hadoop.directory, stdout=subprocess.PIPE, text=True).stdout


def migration(ashlar: str, scratch: Path) -> None:
    """Follows docs/hdfs-migration.md from an HDFS with CRC32 files, erasure-coded files, ACLs and snapshots."""
    with real_hdfs(scratch / "hdfs", datanodes=3) as (old, _), HdfsCluster(ashlar, scratch / "cluster", 1, 1, SUPERUSER, datanodes=3) as cluster:
        cluster.start()
        add_users(cluster)
        source = old["fs.defaultFS"]
        target = f"hdfs://{cluster.address}"
        jobs = {"hadoop.tmp.dir": f"{scratch}/jobs", "mapreduce.client.completion.pollinterval": "100"}
        hadoop = Hadoop(scratch / "hadoop", old | jobs)
        hadoop.compile("MigratedTree")
        page = (REPOSITORY / "docs/hdfs-migration.md").read_text().replace("hdfs://old-namenode:8020", source).replace("hdfs://gateway:9820", target)
        first_copy, increment, check = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
        hadoop.run("MigratedTree", "create")
        run_script(hadoop, first_copy)
        hadoop.run("MigratedTree", "change")
        run_script(hadoop, increment)
        hadoop.run("MigratedTree", "compare", target)
        counts = [line.split()[:3] for line in run_script(hadoop, check).splitlines()]
        assert len(counts) == 2 and counts[0] == counts[1], counts
