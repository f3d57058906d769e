"""A block token names one writer and one content."""

import struct
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest
from block_stream import BLOCK, PIECE, STREAMING_RECOVERY, Stream
from harness.hadoop import HdfsCluster
from harness.wait import wait_until
from wire import READ, SUCCESS, Fields, WireClient, decode, delimited, read_message


class BlockClient(WireClient):
    def __init__(self, cluster: HdfsCluster, scratch: Path) -> None:
        super().__init__(cluster)
        self.scratch = scratch

    def put(self, path: str, letter: bytes, length: int = 2 * BLOCK) -> None:
        (self.scratch / "content").write_bytes(letter * length)
        self.cluster.run("fs", "put", "-f", "--block-size", "1MiB", str(self.scratch / "content"), path)

    def locate(self, path: str, offset: int = BLOCK, user: str = "root") -> Fields:
        return decode(decode(self.call("getBlockLocations", {1: path, 2: offset, 3: 1}, user=user)[1])[2])

    def read(self, block: Fields) -> bytes | None:
        """Returns the distinct bytes of a block, read at the second gateway, or None if that refuses."""
        length = decode(block[1])[4]
        content = b""
        with self.connect("hd2") as connection, connection.makefile("rb") as stream:
            connection.sendall(struct.pack(">HB", 28, READ) + delimited({1: {1: {1: block[1], 2: block[5]}}, 2: 0, 3: length, 4: 0}))
            if read_message(stream)[1] != SUCCESS:
                return None
            while len(content) < length:
                payload, header = struct.unpack(">IH", stream.read(6))
                content += stream.read(header + payload - 4)[header:]
        return bytes(sorted(set(content)))

    def is_fenced(self, method: str, parameter: Fields) -> bool:
        try:
            self.call(method, parameter)
        except RuntimeError as error:
            return str(error).endswith("LeaseExpiredException")
        return False

    def recover(self, path: str, writer: str) -> None:
        wait_until("the file is recovered", lambda: self.call("recoverLease", {1: path, 2: writer})[1])

    def append(self, path: str, content: bytes) -> None:
        (self.scratch / "content").write_bytes(content)
        self.cluster.run("fs", "append", str(self.scratch / "content"), path)


@pytest.fixture
def wire(cluster, tmp_path):
    return BlockClient(cluster, tmp_path)


def test_fenced_stream_cannot_disturb_its_successor_of_the_same_client(cluster, wire):
    for gateway in ("hd1", "hd2"):
        path = f"/resumed-{gateway}"
        wire.create(path, "task")
        with ExitStack() as stack:
            old = Stream(wire, stack, path, "hd1")
            assert old.flush(b"A" * PIECE) and old.flush(b"A" * PIECE)
            wire.recover(path, "task")
            wire.call("append", {1: path, 2: "task"})
            new = Stream(wire, stack, path, gateway)
            if gateway == "hd1":
                assert wire.is_fenced("complete", {1: path, 2: "task"}), "a client that has failed closes its file without a block"
            assert new.flush(b"B" * PIECE)
            assert not old.connect(STREAMING_RECOVERY)
            assert wire.is_fenced("updateBlockForPipeline", {1: old.described(), 2: "task"})
            for last in ({}, {3: old.described()}):
                assert wire.is_fenced("addBlock", {1: path, 2: "task"} | last)
                assert wire.is_fenced("complete", {1: path, 2: "task"} | last)
            assert new.flush(b"C" * PIECE) and new.flush(b"")
            assert wire.call("complete", {1: path, 2: "task", 3: new.described()})[1]
        assert cluster.run("fs", "cat", path) == "A" * 2 * PIECE + "B" * PIECE + "C" * PIECE


def test_token_reads_the_content_that_was_located(wire):
    def rewrite(path: str) -> None:
        wire.call("truncate", {1: path, 2: 0, 3: "task"})
        wire.append(path, b"B" * 3 * BLOCK)

    changes: dict[str, Callable[[str], object]] = {
        "removed": lambda path: wire.call("delete", {1: path, 2: 0}),
        "replaced": lambda path: wire.put(path, b"B"),
        "private": lambda path: wire.call("setPermission", {1: path, 2: {1: 0}}),
        "appended": lambda path: wire.append(path, b"B" * PIECE),
        "rewritten": rewrite,
    }
    for name, change in changes.items():
        path = f"/{name}"
        wire.put(path, b"A")
        block = wire.locate(path, user="nobody")
        change(path)
        assert wire.read(block) == b"A", name
    assert decode(wire.locate("/rewritten")[1])[1] != decode(block[1])[1], "a client that locates the file again must notice the change"


def test_token_without_a_block_map_returns_its_content_or_fails(wire):
    wire.put("/inline", b"A", 10_000)
    block = wire.locate("/inline", 0, "nobody")
    wire.call("delete", {1: "/inline", 2: 0})
    assert wire.read(block) == b"A"
    wire.put("/inline", b"A", 10_000)
    block = wire.locate("/inline", 0)
    wire.call("truncate", {1: "/inline", 2: 0, 3: "task"})
    wire.append("/inline", b"B" * 20_000)
    assert wire.read(block) is None


def test_token_follows_its_snapshot_through_a_rotation(cluster, wire):
    cluster.run("fs", "mkdir", "/rotated")
    cluster.run("fs", "snapshot", "allow", "/rotated")
    wire.put("/rotated/file", b"A", 10_000)
    wire.call("createSnapshot", {1: "/rotated", 2: "latest"})
    block = wire.locate("/rotated/.snapshot/latest/file", 0)
    wire.put("/rotated/file", b"B", 10_000)
    wire.call("renameSnapshot", {1: "/rotated", 2: "latest", 3: "previous"})
    wire.call("createSnapshot", {1: "/rotated", 2: "latest"})
    assert wire.read(block) == b"A"
