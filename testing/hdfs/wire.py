"""Claims that need control over each message: repeated calls, damaged packets, misused tokens, and silent writers."""

import io
import os
import signal
import socket
import struct
import zlib
from collections.abc import Callable
from typing import Any, BinaryIO

from hadoop import HdfsCluster
from stores import wait_until

SUCCESS, ERROR, ERROR_CHECKSUM, ERROR_ACCESS_TOKEN = 0, 1, 2, 5
WRITE, READ = 80, 81
Fields = dict[int, Any]


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(stream: BinaryIO) -> int:
    byte = stream.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_varint(stream) << 7


def encode(fields: Fields) -> bytes:
    """Encodes a protobuf message whose values are numbers, texts, bytes or messages."""
    parts = [varint(number << 3) + varint(value) if isinstance(value, int) else varint(number << 3 | 2) + delimited(value) for number, value in fields.items()]
    return b"".join(parts)


def delimited(value: Fields | str | bytes) -> bytes:
    content = encode(value) if isinstance(value, dict) else value.encode() if isinstance(value, str) else value
    return varint(len(content)) + content


def decode(content: bytes) -> Fields:
    """Returns the first value of each field."""
    stream = io.BytesIO(content)
    fields: Fields = {}
    while stream.tell() < len(content):
        key, value = read_varint(stream), read_varint(stream)
        fields.setdefault(key >> 3, stream.read(value) if key & 7 == 2 else value)
    return fields


def read_message(stream: BinaryIO) -> Fields:
    return decode(stream.read(read_varint(stream)))


def frame(content: bytes) -> bytes:
    return struct.pack(">I", len(content)) + content


def greeting(client: bytes, user: str) -> bytes:
    # The number of this call is -3, in zigzag encoding.
    return b"hrpc\x09\x00\x00" + frame(delimited({3: 5, 4: client}) + delimited({2: {1: user}}))


def call_frame(client: bytes, method: str, parameter: Fields | bytes) -> bytes:
    return frame(delimited({3: 0, 4: client}) + delimited({1: method, 2: "org.apache.hadoop.hdfs.protocol.ClientProtocol"}) + delimited(parameter))


def read_reply(stream: BinaryIO) -> Fields:
    stream.read(4)
    header = read_message(stream)
    if header[2] != SUCCESS:
        raise RuntimeError(header[4].decode())
    return read_message(stream)


class WireClient:
    """Sends single messages. Subclasses add methods whose names begin with `claim_`."""

    def __init__(self, cluster: HdfsCluster) -> None:
        self.cluster = cluster

    def all(self) -> list[Callable[[], None]]:
        return [getattr(self, name) for name in vars(type(self)) if name.startswith("claim_")]

    def connect(self, gateway: str) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.cluster.ports[gateway]), timeout=60)

    def call(self, method: str, parameter: Fields | bytes, gateway: str = "hd1", client: bytes | None = None, user: str = "root") -> Fields:
        """Makes the first call of a client, and raises an exception with the name of its class."""
        identity = client or os.urandom(16)
        with self.connect(gateway) as connection, connection.makefile("rb") as stream:
            connection.sendall(greeting(identity, user) + call_frame(identity, method, parameter))
            return read_reply(stream)

    def create(self, path: str, writer: str, gateway: str = "hd1", client: bytes | None = None) -> int:
        return int(decode(self.call("create", {1: path, 2: {1: 0o644}, 3: writer, 4: 1, 5: 1, 6: 1, 7: 1 << 20}, gateway, client)[1])[13])


class WireClaims(WireClient):
    def new_block(self, path: str) -> Fields:
        self.create(path, "writer")
        return decode(self.call("addBlock", {1: path, 2: "writer"})[1])

    def transfer(self, operation: int, block: bytes, token: bytes, packet: bytes = b"") -> int:
        """Sends a request to the second gateway, and returns its status, or that of the packet."""
        parameters: Fields = {4: 6, 9: {1: 1, 2: 512}} if operation == WRITE else {2: 0, 3: 0}
        with self.connect("hd2") as connection, connection.makefile("rb") as stream:
            connection.sendall(struct.pack(">HB", 28, operation) + delimited({1: {1: {1: block, 2: token}}} | parameters))
            status = read_message(stream)[1]
            connection.sendall(packet)
            return int(read_message(stream)[2] if packet else status)

    def is_closed(self, path: str) -> bool:
        return bool(self.call("isFileClosed", {1: path})[1])

    def claim_calls_that_are_repeated_at_another_gateway_are_applied_once(self) -> None:
        creator, mover = os.urandom(16), os.urandom(16)
        assert self.create("/once/a", "writer", "hd1", creator) == self.create("/once/a", "writer", "hd2", creator)
        assert [self.call("rename", {1: "/once", 2: "/moved"}, gateway, mover)[1] for gateway in ("hd1", "hd2")] == [1, 1]
        assert self.call("rename", {1: "/once", 2: "/moved"})[1] == 0
        assert [self.call("complete", {1: "/moved/a", 2: "writer"}, gateway)[1] for gateway in ("hd2", "hd1")] == [1, 1]

    def claim_call_ends_with_its_connection(self) -> None:
        namenode = self.cluster.processes["nn1"]
        client = os.urandom(16)
        with self.connect("hd1") as connection, connection.makefile("rb") as stream:
            connection.sendall(greeting(client, "root") + call_frame(client, "getFileInfo", {1: "/"}))
            read_reply(stream)
            namenode.send_signal(signal.SIGSTOP)
            try:
                os.waitpid(namenode.pid, os.WUNTRACED)
                connection.sendall(call_frame(client, "delete", {1: "/missing", 2: 0}))
                connection.shutdown(socket.SHUT_WR)
                assert not stream.read(), "the call waited for the namenode until its timeout"
            finally:
                namenode.send_signal(signal.SIGCONT)

    def claim_batched_listing_has_at_most_100_paths(self) -> None:
        def request(count: int) -> bytes:
            return encode({1: "/missing"}) * count + encode({2: b"", 3: 0})

        assert self.call("getBatchedListing", request(100))
        try:
            self.call("getBatchedListing", request(101))
        except RuntimeError as error:
            assert str(error).endswith("IllegalArgumentException"), error
        else:
            raise AssertionError("101 paths were listed")

    def claim_only_intact_packets_within_their_block_are_stored(self) -> None:
        def packet(offset: int, checksum: int) -> bytes:
            header = struct.pack("<BqBqBBBi", 0x09, offset, 0x11, 0, 0x18, 0, 0x25, 4)
            return struct.pack(">IH", 12, len(header)) + header + struct.pack(">I", checksum) + b"data"

        block, right = self.new_block("/packets"), zlib.crc32(b"data")
        packets = [packet(0, right ^ 1), packet(1 << 20, right), packet(512, right), packet(0, right)]
        assert [self.transfer(WRITE, block[1], block[5], packet) for packet in packets] == [ERROR_CHECKSUM, ERROR, ERROR, SUCCESS]
        assert self.cluster.run("fs", "cat", "/packets") == "data"

    def claim_token_is_valid_only_for_its_block_and_its_right(self) -> None:
        one, other = self.new_block("/one"), self.new_block("/other")
        readable = decode(decode(self.call("getBlockLocations", {1: "/packets", 2: 0, 3: 4})[1])[2])
        for operation, block, token in [(WRITE, one, other), (READ, one, one), (WRITE, readable, readable)]:
            assert self.transfer(operation, block[1], token[5]) == ERROR_ACCESS_TOKEN
        assert self.transfer(READ, readable[1], readable[5]) == SUCCESS

    def claim_silent_writer_loses_its_file_and_a_renewing_one_keeps_it(self) -> None:
        self.create("/renewed", "renewing")
        self.create("/abandoned", "silent")

        def has_expired() -> bool:
            self.call("renewLease", {1: "renewing"}, "hd2")
            return self.is_closed("/abandoned")

        wait_until("the silent writer has expired", has_expired)
        assert not self.is_closed("/renewed")
