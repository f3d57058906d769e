"""Claims that a block token names one writer and one content."""

import struct
import zlib
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from hadoop import HdfsCluster
from stores import wait_until
from wire import READ, SUCCESS, WRITE, Fields, WireClient, decode, delimited, read_message

BLOCK = 1 << 20
CHUNK = 512
# More than a file stores inline.
PIECE = 160 * CHUNK
CREATE, STREAMING_RECOVERY = 6, 3


class Stream:
    """An output stream of the client `task`, with one block."""

    def __init__(self, wire: WireClient, stack: ExitStack, path: str, gateway: str) -> None:
        self.wire = wire
        self.stack = stack
        self.path = path
        self.gateway = gateway
        self.length = 0
        self.block = decode(wire.call("addBlock", {1: path, 2: "task"})[1])
        assert self.connect(CREATE)

    def connect(self, stage: int) -> bool:
        self.connection = self.stack.enter_context(self.wire.connect(self.gateway))
        self.replies = self.stack.enter_context(self.connection.makefile("rb"))
        request = {1: {1: {1: self.block[1], 2: self.block[5]}}, 4: stage, 9: {1: 1, 2: CHUNK}}
        self.connection.sendall(struct.pack(">HB", 28, WRITE) + delimited(request))
        return bool(read_message(self.replies)[1] == SUCCESS)

    def flush(self, data: bytes) -> bool:
        """Sends a packet, and returns whether it is acknowledged. An empty one ends the block."""
        header = struct.pack("<BqBqBBBi", 0x09, self.length, 0x11, 0, 0x18, not data, 0x25, len(data))
        checksums = b"".join(struct.pack(">I", zlib.crc32(data[at:at + CHUNK])) for at in range(0, len(data), CHUNK))
        self.connection.sendall(struct.pack(">IH", 4 + len(checksums) + len(data), len(header)) + header + checksums + data)
        self.length += len(data)
        return bool(read_message(self.replies)[2] == SUCCESS)

    def described(self) -> Fields:
        return decode(self.block[1]) | {4: self.length}


class TokenClaims(WireClient):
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

    def claim_fenced_stream_cannot_disturb_its_successor_of_the_same_client(self) -> None:
        for gateway in ("hd1", "hd2"):
            path = f"/resumed-{gateway}"
            self.create(path, "task")
            with ExitStack() as stack:
                old = Stream(self, stack, path, "hd1")
                assert old.flush(b"A" * PIECE) and old.flush(b"A" * PIECE)
                self.recover(path, "task")
                self.call("append", {1: path, 2: "task"})
                new = Stream(self, stack, path, gateway)
                if gateway == "hd1":
                    assert self.is_fenced("complete", {1: path, 2: "task"}), "a client that has failed closes its file without a block"
                assert new.flush(b"B" * PIECE)
                assert not old.connect(STREAMING_RECOVERY)
                assert self.is_fenced("updateBlockForPipeline", {1: old.described(), 2: "task"})
                for last in ({}, {3: old.described()}):
                    assert self.is_fenced("addBlock", {1: path, 2: "task"} | last)
                    assert self.is_fenced("complete", {1: path, 2: "task"} | last)
                assert new.flush(b"C" * PIECE) and new.flush(b"")
                assert self.call("complete", {1: path, 2: "task", 3: new.described()})[1]
            assert self.cluster.run("fs", "cat", path) == "A" * 2 * PIECE + "B" * PIECE + "C" * PIECE

    def claim_token_reads_the_content_that_was_located(self) -> None:
        def rewrite(path: str) -> None:
            self.call("truncate", {1: path, 2: 0, 3: "task"})
            self.append(path, b"B" * 3 * BLOCK)

        changes: dict[str, Callable[[str], object]] = {
            "removed": lambda path: self.call("delete", {1: path, 2: 0}),
            "replaced": lambda path: self.put(path, b"B"),
            "private": lambda path: self.call("setPermission", {1: path, 2: {1: 0}}),
            "appended": lambda path: self.append(path, b"B" * PIECE),
            "rewritten": rewrite,
        }
        for name, change in changes.items():
            path = f"/{name}"
            self.put(path, b"A")
            block = self.locate(path, user="nobody")
            change(path)
            assert self.read(block) == b"A", name
        assert decode(self.locate("/rewritten")[1])[1] != decode(block[1])[1], "a client that locates the file again must notice the change"

    def claim_token_without_a_block_map_returns_its_content_or_fails(self) -> None:
        self.put("/inline", b"A", 10_000)
        block = self.locate("/inline", 0, "nobody")
        self.call("delete", {1: "/inline", 2: 0})
        assert self.read(block) == b"A"
        self.put("/inline", b"A", 10_000)
        block = self.locate("/inline", 0)
        self.call("truncate", {1: "/inline", 2: 0, 3: "task"})
        self.append("/inline", b"B" * 20_000)
        assert self.read(block) is None

    def claim_token_follows_its_snapshot_through_a_rotation(self) -> None:
        self.cluster.run("fs", "mkdir", "/rotated")
        self.cluster.run("fs", "snapshot", "allow", "/rotated")
        self.put("/rotated/file", b"A", 10_000)
        self.call("createSnapshot", {1: "/rotated", 2: "latest"})
        block = self.locate("/rotated/.snapshot/latest/file", 0)
        self.put("/rotated/file", b"B", 10_000)
        self.call("renameSnapshot", {1: "/rotated", 2: "latest", 3: "previous"})
        self.call("createSnapshot", {1: "/rotated", 2: "latest"})
        assert self.read(block) == b"A"

    def append(self, path: str, content: bytes) -> None:
        (self.scratch / "content").write_bytes(content)
        self.cluster.run("fs", "append", str(self.scratch / "content"), path)
