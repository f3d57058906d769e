"""Malformed messages get the error of the protocol, and the server continues."""

import re
import socket
import struct
from pathlib import Path

import pytest
from nbd_servers import NbdServer

MIB = 1 << 20
ERROR = 1 << 31
EINVAL, ENOSPC, EPERM = 22, 28, 1


class RawClient:
    def __init__(self, server, flags=3):
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(120)
        self.socket.connect(server.address())
        self.input = self.socket.makefile("rb")
        assert self.input.read(18) == b"NBDMAGICIHAVEOPT\0\3"
        self.socket.sendall(struct.pack(">I", flags))

    def send_option(self, code, data=b""):
        self.socket.sendall(b"IHAVEOPT" + struct.pack(">II", code, len(data)) + data)

    def option(self, code, data=b""):
        self.send_option(code, data)
        _, echoed, kind, length = struct.unpack(">QIII", self.input.read(20))
        self.input.read(length)
        assert echoed == code
        return kind

    def select(self, reply_length=10):
        self.send_option(1)
        assert struct.unpack_from(">Q", self.input.read(reply_length)) == (64 * MIB,)
        return self

    def send_request(self, kind, offset, length, flags=0):
        self.socket.sendall(struct.pack(">IHHQQI", 0x25609513, flags, kind, 7, offset, length) + bytes(length if kind == 1 else 0))

    def request(self, kind, offset, length, flags=0):
        self.send_request(kind, offset, length, flags)
        magic, error, cookie = struct.unpack(">IIQ", self.input.read(16))
        assert (magic, cookie) == (0x67446698, 7)
        self.input.read(length if kind == 0 and not error else 0)
        return error


def test_bad_options_are_refused(cluster, disk):
    client = RawClient(NbdServer(cluster, disk), flags=1)
    assert client.option(4242, b"rubbish") == ERROR | 1
    assert client.option(5) == ERROR | 2
    assert client.option(7, b"\xff" * 9) == ERROR | 3
    assert client.option(7, b"\0\0\0\2\xff\n\0\0") == ERROR | 6
    assert client.option(7, bytes(5 * MIB)) == ERROR | 9
    assert client.select(134).request(0, 0, 512) == 0


def test_bad_requests_are_refused(cluster, disk):
    client = RawClient(NbdServer(cluster, disk)).select()
    assert client.request(0, 64 * MIB, 1) == EINVAL
    assert client.request(0, 2**64 - 1, 2**32 - 1) == EINVAL
    assert client.request(1, 64 * MIB - 1, 2) == ENOSPC
    assert client.request(1, 0, 33 * MIB) == EINVAL
    assert client.request(1, 0, 1, flags=1 << 15) == EINVAL
    assert client.request(77, 0, 0) == EINVAL
    assert [client.request(kind, 0, length) for kind in (0, 1, 4, 6) for length in (0, 32 * MIB)] == [0] * 8


def test_read_only_export_refuses_changes(cluster, disk):
    client = RawClient(NbdServer(cluster, disk, "--read-only")).select()
    assert [client.request(kind, 0, 1) for kind in (1, 4, 6, 0)] == [EPERM, EPERM, EPERM, 0]


@pytest.mark.parametrize("phase", ["flags", "options", "requests"])
def test_rubbish_ends_only_its_connection(cluster, disk, phase):
    server = NbdServer(cluster, disk)
    client = RawClient(server, flags=0xFF if phase == "flags" else 3)
    if phase == "options":
        client.socket.sendall(b"x" * 16)
    if phase == "requests":
        client.select().socket.sendall(b"x" * 28)
    assert client.input.read() == b""
    assert RawClient(server).select().request(0, 0, 1) == 0


def test_unread_replies_do_not_exhaust_memory(cluster, disk):
    server = NbdServer(cluster, disk)
    client = RawClient(server).select()
    for _ in range(64):
        client.send_request(0, 0, 32 * MIB)
    for _ in range(64):
        assert len(client.input.read(16 + 32 * MIB)) == 16 + 32 * MIB
    peak_kib = int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())[0])
    assert peak_kib < 512 << 10, "the replies have 2 GiB"


def test_server_stops_although_a_client_does_not_read(cluster, disk):
    server = NbdServer(cluster, disk)
    client = RawClient(server).select()
    client.send_request(0, 0, 32 * MIB)
    client.input.read(16)
    assert server.stop() == 0
