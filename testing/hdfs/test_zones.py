"""Encryption zones, with Hadoop's client and with streams that change their gateway."""

import secrets
import subprocess
from contextlib import ExitStack

import pytest
from block_stream import PIECE, STREAMING_RECOVERY, Stream
from harness.commands import ASHLAR
from harness.hadoop import Hadoop, HdfsCluster
from harness.wait import wait_until
from hdfs_support import JAVA


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with HdfsCluster(ASHLAR, tmp_path_factory.mktemp("hdfs") / "cluster", nodes=1, gateways=2, encrypted=False) as cluster:
        cluster.use_master_key()
        cluster.start()
        for key in ("sales", "homes", "locked"):
            cluster.create_encryption_key(key)
        cluster.create_encrypted_directory("/user", "homes")
        cluster.create_encrypted_directory("/locked", "locked")
        cluster.run("fs", "put", __file__, "/locked/file")
        cluster.run("admin", "encryption", "disable", "locked")
        yield cluster


def test_hadoop_uses_zones(cluster, tmp_path):
    Hadoop(tmp_path / "hadoop", cluster.properties()).junit(JAVA / "ZoneTests.java")


def test_repeated_bytes_at_another_gateway_leave_no_plaintext(cluster, wire):
    for path, is_plaintext in (("/user/stream", False), ("/stream", True)):
        marker = secrets.token_hex(16)
        piece = marker.encode() * (PIECE // len(marker))
        wire.create(path, "task")
        with ExitStack() as stack:
            # This gateway has not seen the file before it stores the first block.
            stream = Stream(wire, stack, path, "hd2")
            assert stream.flush(piece) and stream.flush(piece)
            stream.gateway = "hd1"
            stream.length = PIECE
            assert stream.connect(STREAMING_RECOVERY) and stream.flush(2 * piece)
            assert stream.close().encode() == 3 * piece
        files = subprocess.run(["grep", "-rlsF", marker, cluster.root], check=False, stdout=subprocess.PIPE).stdout
        assert bool(files) == is_plaintext, files


def test_key_of_the_cluster_is_not_a_zone(cluster, wire):
    cluster.run("fs", "put", __file__, "/outside")
    cluster.create_encrypted_directory("/", "sales")
    assert wire.call("getEZForPath", {1: "/outside"}) == {} and b"homes" in wire.call("getEZForPath", {1: "/user"})[1]


def test_trash_of_a_zone_is_emptied(cluster):
    cluster.create_encrypted_directory("/tables", "sales")
    cluster.run("fs", "mkdir", "-p", "/tables/.Trash/root/Current/tables/old")
    cluster.kill("hd2")
    cluster.spawn("hd2", "hdfs", f"--config={cluster.root}/node-hd2.toml", "--set=hdfs.trash_interval=1s")
    wait_until("the trash is empty", lambda: not cluster.run("fs", "ls", "/tables/.Trash/root"))
