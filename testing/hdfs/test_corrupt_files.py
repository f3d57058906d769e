"""Many files whose blocks are lost."""

import re
import subprocess

from harness.commands import ASHLAR
from harness.hadoop import HdfsCluster
from harness.wait import wait_until
from wire import WireClient


def test_listing_of_lost_files_is_limited(tmp_path):
    """The listing of lost files ends after about 10,000, and `admin fsck` has all."""
    count = 13_000
    (tmp_path / "lost").mkdir()
    for number in range(count):
        (tmp_path / "lost" / str(number)).write_text("content")
    with HdfsCluster(ASHLAR, tmp_path / "cluster", nodes=1, gateways=1) as cluster:
        cluster.variables |= {"ASHLAR_NAMENODE__INLINE_MAX": "0", "ASHLAR_NAMENODE__SUSPECT_AFTER": "5s", "ASHLAR_NAMENODE__DEAD_AFTER": "10s"}
        cluster.start()
        cluster.run("fs", "put", "-r", tmp_path / "lost", "/lost")
        cluster.kill("dn1")

        def listed() -> int:
            files: bytes = WireClient(cluster).call("listCorruptFileBlocks", {1: "/"})[1]
            return files.count(b"/lost/")

        wait_until("the datanode counts as dead", lambda: listed() >= 10_000, timeout=120)
        assert listed() < count
        fsck = subprocess.run([ASHLAR, "admin", "fsck", f"--config={cluster.root}/client.toml"], check=False, stdout=subprocess.PIPE, text=True)
        assert len(set(re.findall(r"/lost/\d+", fsck.stdout))) == count
