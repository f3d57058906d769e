"""Repeated calls, damaged packets, misused tokens, and silent writers."""

import os
import signal
import socket
import struct
import zlib
from contextlib import ExitStack

import pytest
from block_stream import Stream
from harness.wait import wait_until
from wire import (
    ERROR,
    ERROR_ACCESS_TOKEN,
    ERROR_CHECKSUM,
    READ,
    SUCCESS,
    WRITE,
    Fields,
    WireClient,
    call_frame,
    decode,
    delimited,
    encode,
    greeting,
    read_message,
    read_reply,
)


def new_block(wire: WireClient, path: str) -> Fields:
    wire.create(path, "writer")
    return decode(wire.call("addBlock", {1: path, 2: "writer"})[1])


def transfer(wire: WireClient, operation: int, block: bytes, token: bytes, packet: bytes = b"") -> int:
    """Sends a request to the second gateway, and returns its status, or that of the packet."""
    parameters: Fields = {4: 6, 9: {1: 1, 2: 512}} if operation == WRITE else {2: 0, 3: 0}
    with wire.connect("hd2") as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">HB", 28, operation) + delimited({1: {1: {1: block, 2: token}}} | parameters))
        status = read_message(stream)[1]
        connection.sendall(packet)
        return int(read_message(stream)[2] if packet else status)


def is_closed(wire: WireClient, path: str) -> bool:
    return bool(wire.call("isFileClosed", {1: path})[1])


def test_calls_that_are_repeated_at_another_gateway_are_applied_once(wire):
    creator, mover = os.urandom(16), os.urandom(16)
    assert wire.create("/once/a", "writer", "hd1", creator) == wire.create("/once/a", "writer", "hd2", creator)
    assert [wire.call("rename", {1: "/once", 2: "/moved"}, gateway, mover)[1] for gateway in ("hd1", "hd2")] == [1, 1]
    assert wire.call("rename", {1: "/once", 2: "/moved"})[1] == 0
    assert [wire.call("complete", {1: "/moved/a", 2: "writer"}, gateway)[1] for gateway in ("hd2", "hd1")] == [1, 1]


def test_call_ends_with_its_connection(cluster, wire):
    namenode = cluster.processes["nn1"]
    client = os.urandom(16)
    with wire.connect("hd1") as connection, connection.makefile("rb") as stream:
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


def test_batched_listing_has_at_most_100_paths(wire):
    def request(count: int) -> bytes:
        return encode({1: "/missing"}) * count + encode({2: b"", 3: 0})

    assert wire.call("getBatchedListing", request(100))
    with pytest.raises(RuntimeError, match=r"IllegalArgumentException$"):
        wire.call("getBatchedListing", request(101))


def test_only_intact_packets_within_their_block_are_stored(cluster, wire):
    def packet(offset: int, checksum: int) -> bytes:
        header = struct.pack("<BqBqBBBi", 0x09, offset, 0x11, 0, 0x18, 0, 0x25, 4)
        return struct.pack(">IH", 12, len(header)) + header + struct.pack(">I", checksum) + b"data"

    block, right = new_block(wire, "/packets"), zlib.crc32(b"data")
    packets = [packet(0, right ^ 1), packet(1 << 20, right), packet(512, right), packet(0, right)]
    assert [transfer(wire, WRITE, block[1], block[5], packet) for packet in packets] == [ERROR_CHECKSUM, ERROR, ERROR, SUCCESS]
    assert cluster.run("fs", "cat", "/packets") == "data"


def test_token_is_valid_only_for_its_block_and_its_right(wire):
    one, other = new_block(wire, "/one"), new_block(wire, "/other")
    wire.create("/readable", "task")
    with ExitStack() as stack:
        assert Stream(wire, stack, "/readable", "hd2").flush(b"data")
    readable = decode(decode(wire.call("getBlockLocations", {1: "/readable", 2: 0, 3: 4})[1])[2])
    for operation, block, token in [(WRITE, one, other), (READ, one, one), (WRITE, readable, readable)]:
        assert transfer(wire, operation, block[1], token[5]) == ERROR_ACCESS_TOKEN
    assert transfer(wire, READ, readable[1], readable[5]) == SUCCESS


def test_silent_writer_loses_its_file_and_a_renewing_one_keeps_it(wire):
    wire.create("/renewed", "renewing")
    wire.create("/abandoned", "silent")

    def has_expired() -> bool:
        wire.call("renewLease", {1: "renewing"}, "hd2")
        return is_closed(wire, "/abandoned")

    wait_until("the silent writer has expired", has_expired)
    assert not is_closed(wire, "/renewed")
