"""Encryption zones, with Hadoop's client and with streams that change their gateway."""

import secrets
import subprocess
from contextlib import ExitStack
from pathlib import Path

import claims
from block_tokens import PIECE, STREAMING_RECOVERY, Stream
from hadoop import Hadoop, HdfsCluster
from short_files import ShortFileClaims
from stores import wait_until


class ZoneClaims(ShortFileClaims):
    def claim_repeated_bytes_at_another_gateway_leave_no_plaintext(self) -> None:
        for path, is_plaintext in (("/user/stream", False), ("/stream", True)):
            marker = secrets.token_hex(16)
            piece = marker.encode() * (PIECE // len(marker))
            self.create(path, "task")
            with ExitStack() as stack:
                # This gateway has not seen the file before it stores the first block.
                stream = Stream(self, stack, path, "hd2")
                assert stream.flush(piece) and stream.flush(piece)
                stream.gateway = "hd1"
                stream.length = PIECE
                assert stream.connect(STREAMING_RECOVERY) and stream.flush(2 * piece)
                assert self.close(stream).encode() == 3 * piece
            files = subprocess.run(["grep", "-rlsF", marker, self.cluster.root], check=False, stdout=subprocess.PIPE).stdout
            assert bool(files) == is_plaintext, files

    def claim_key_of_the_cluster_is_not_a_zone(self) -> None:
        self.cluster.create_encrypted_directory("/", "sales")
        assert self.call("getEZForPath", {1: "/stream"}) == {} and b"homes" in self.call("getEZForPath", {1: "/user"})[1]

    def claim_trash_of_a_zone_is_emptied(self) -> None:
        self.cluster.create_encrypted_directory("/tables", "sales")
        self.cluster.run("fs", "mkdir", "-p", "/tables/.Trash/root/Current/tables/old")
        self.cluster.kill("hd2")
        self.cluster.spawn("hd2", "hdfs", f"--config={self.cluster.root}/node-hd2.toml", "--set=hdfs.trash_interval=1s")
        wait_until("the trash is empty", lambda: not self.cluster.run("fs", "ls", "/tables/.Trash/root"))


def zones(ashlar: str, scratch: Path) -> None:
    with HdfsCluster(ashlar, scratch / "cluster", nodes=1, gateways=2) as cluster:
        cluster.needs_root_key = False
        cluster.use_master_key()
        cluster.start()
        for key in ("sales", "homes", "locked"):
            cluster.create_encryption_key(key)
        cluster.create_encrypted_directory("/user", "homes")
        cluster.create_encrypted_directory("/locked", "locked")
        cluster.run("fs", "put", __file__, "/locked/file")
        cluster.run("admin", "encryption", "disable", "locked")
        Hadoop(scratch / "hadoop", cluster.properties()).junit("ZoneTests")
        claims.run(ZoneClaims(cluster).all())
