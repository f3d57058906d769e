"""A client of Hadoop's RPC, for tests that need control over each message."""

import io
import os
import socket
import struct
from typing import Any, BinaryIO

from harness.hadoop import HdfsCluster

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
    """Sends single messages."""

    def __init__(self, cluster: HdfsCluster) -> None:
        self.cluster = cluster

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
