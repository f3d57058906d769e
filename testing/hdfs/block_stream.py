"""A client of Hadoop's data protocol that writes one block, packet by packet."""

import struct
import zlib
from contextlib import ExitStack

from wire import SUCCESS, WRITE, Fields, WireClient, decode, delimited, read_message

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

    def close(self) -> str:
        """Closes the file, and returns its content."""
        assert self.flush(b"") and self.wire.call("complete", {1: self.path, 2: "task", 3: self.described()})[1]
        return self.wire.cluster.run("fs", "cat", self.path)
