"""Malformed messages get the error of the protocol, and the server continues."""

import re
import socket
import ssl
import struct
from pathlib import Path

import pytest
from harness.commands import run
from harness.nbd_servers import NbdServer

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
        self.reply = self.input.read(length)
        assert echoed == code
        return kind

    def select(self, reply_length=10):
        self.send_option(1)
        assert struct.unpack_from(">Q", self.input.read(reply_length)) == (64 * MIB,)
        return self

    def header(self, kind, offset, length, flags=0):
        return struct.pack(">IHHQQI", 0x25609513, flags, kind, 7, offset, length)

    def send_request(self, kind, offset, length, flags=0):
        self.socket.sendall(self.header(kind, offset, length, flags) + bytes(length if kind == 1 else 0))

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
    assert client.option(4242, bytes(MIB)) == ERROR | 1
    assert client.select(134).request(0, 0, 512) == 0


def context_request(export):
    return struct.pack(">I", len(export)) + export + struct.pack(">II", 1, 15) + b"base:allocation"


def test_listed_context_has_no_id_and_needs_an_export(cluster, disk):
    client = RawClient(NbdServer(cluster, disk))
    assert client.option(9, context_request(b"missing")) == ERROR | 6
    assert (client.option(9, context_request(b"vm")), client.reply) == (4, b"\0\0\0\0base:allocation")


def test_malformed_selection_clears_the_context(cluster, disk):
    client = RawClient(NbdServer(cluster, disk))
    assert (client.option(8), client.option(10, context_request(b""))) == (1, 4)
    client.input.read(20)
    assert client.option(10, b"rubbish") == ERROR | 3
    client.select().send_request(7, 0, 512)
    assert struct.unpack(">6xH12xI", client.input.read(24)) == (1 << 15 | 1, EINVAL)


def test_connection_beyond_the_limit_is_refused_with_the_reason(cluster, disk):
    server = NbdServer(cluster, disk)
    admitted = [RawClient(server) for _ in range(64)]
    client = RawClient(server)
    assert (client.option(7, bytes(6)), client.reply) == (ERROR | 2, b"the limit of 64 connections is reached")
    assert admitted[-1].select().request(0, 0, 1) == 0


def test_tls_starts_once_and_ends_in_order(cluster, disk, tmp_path):
    key, certificate = tmp_path / "key", tmp_path / "certificate"
    names = ["-subj", "/CN=server", "-addext", "subjectAltName=DNS:server"]
    run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", *names, "-keyout", key, "-out", certificate)
    client = RawClient(NbdServer(cluster, disk, f"--tls-cert={certificate}", f"--tls-key={key}"))
    assert client.option(5) == 1
    context = ssl.create_default_context(cafile=certificate)
    context.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF
    client.socket = context.wrap_socket(client.socket, server_hostname="server", suppress_ragged_eofs=False)
    client.input = client.socket.makefile("rb")
    assert (client.option(5), client.option(2)) == (ERROR | 3, 1)
    assert client.input.read() == b""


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
