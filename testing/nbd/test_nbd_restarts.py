"""Synced bytes of an open disk, while the datanodes are restarted as the manual says."""

import os
import signal

import nbd
from harness.cluster import Cluster
from harness.nbd_servers import NbdServer
from harness.wait import wait_until

PAGE = 4096
# Enough for a write journal.
SYNCS = 20


def test_open_disk_keeps_its_copies_through_a_rolling_restart(tmp_path):
    with Cluster(os.environ["ASHLAR"], tmp_path / "c", 1, datanodes=3, variables={"ASHLAR_NAMENODE__HOLD_DOWN": "0s"}) as cluster:
        cluster.start()
        cluster.run("fs", "truncate", "--size=1MiB", "/vm")
        server = NbdServer(cluster, "/vm")
        disk = nbd.NBD()
        disk.connect_uri(server.uri())
        pages = []

        def sync_pages():
            for _ in range(SYNCS):
                pages.append(os.urandom(PAGE))
                disk.pwrite(pages[-1], (len(pages) - 1) * PAGE, nbd.CMD_FLAG_FUA)

        for name in ("dn1", "dn2", "dn3"):
            sync_pages()
            wait_until(f"{name} may stop", lambda name=name: cluster.attempt("admin", "ok-to-stop", name).returncode == 0)
            cluster.stop(name)
            sync_pages()
            cluster.start()

        # The last pages were written without dn3.
        wait_until("the journal has ended", lambda: cluster.attempt("admin", "ok-to-stop", "dn1").returncode == 0)
        wait_until("all blocks have their copies", lambda: cluster.attempt("admin", "fsck").returncode == 0)
        server.stop(signal.SIGKILL)
        cluster.kill("dn1", "dn2")
        cluster.run("fs", "get", "/vm", tmp_path / "copy")
        assert (tmp_path / "copy").read_bytes().startswith(b"".join(pages))
