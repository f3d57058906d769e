"""Clients, servers and files that end or are replaced."""

import re
import signal
import time
from contextlib import contextmanager

import nbd
import pytest
from harness.commands import run
from harness.nbd_servers import NbdServer
from harness.ports import reserve_ports
from harness.wait import wait_until
from test_nbd_bad_input import RawClient
from test_nbd_clients import connect

MIB = 1 << 20
WRITE, FLUSH, TRIM, FUA = 1, 3, 4, 1


@contextmanager
def paused(cluster, prefix):
    processes = [process for name, process in cluster.processes.items() if name.startswith(prefix)]
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for process in processes:
            process.send_signal(signal.SIGCONT)


def restart(cluster, disk, server):
    address = server.address()
    server.stop(signal.SIGKILL)
    advice = re.findall(r"`ashlar (.*)`", NbdServer(cluster, disk).failure()[1])[0]
    cluster.run(*advice.split(), "--yes")
    return NbdServer(cluster, disk, listen=address)


def test_image_copy_has_data_that_starts_inside_a_sector(cluster, disk, tmp_path):
    uri = NbdServer(cluster, disk).uri()
    connect(uri).pwrite(b"x" * 4000, MIB + 300, nbd.CMD_FLAG_FUA)
    run("qemu-img", "convert", "-f", "raw", "-O", "raw", uri, tmp_path / "copy")
    assert (tmp_path / "copy").read_bytes().count(b"x") == 4000


def test_requests_of_a_dead_client_precede_those_of_the_next(cluster, disk):
    server = NbdServer(cluster, disk)
    dead = RawClient(server).select()
    assert dead.request(WRITE, 0, 4096, FUA) == 0
    successor = RawClient(server)
    with paused(cluster, "dn"):
        assert dead.request(WRITE, 0, 4096) == 0
        # More than the server reads at a time.
        dead.socket.sendall(dead.header(WRITE, 0, 0, FUA) * 260)
        dead.send_request(TRIM, 0, MIB)
        dead.input.close()
        dead.socket.close()
        successor.select().socket.sendall(successor.header(WRITE, 0, 4, FUA) + b"kept")
    assert successor.input.read(16)[4:8] == bytes(4)
    assert connect(server.uri()).pread(4, 0) == b"kept"


def test_stopping_server_answers_a_slow_request(cluster, disk):
    server = NbdServer(cluster, disk)
    client = RawClient(server).select()
    assert client.request(WRITE, 0, 4096, FUA) == 0
    with paused(cluster, "dn"):
        assert client.request(WRITE, 0, 4096) == 0
        client.send_request(FLUSH, 0, 0)
        # Requests are read in order, so this reply proves that the flush has started.
        assert client.request(77, 0, 0) != 0
        server.process.send_signal(signal.SIGTERM)
        wait_until("the server is stopping", lambda: "stopping" in server.log.read_text())
        # The outage lasts longer than the server waits for a client that does not read.
        time.sleep(6)
    assert client.input.read(16)[:8] == b"\x67\x44\x66\x98" + bytes(4)
    assert server.failure()[0] == 0


def test_first_connection_gets_the_file_that_replaced_the_disk(cluster, directory, disk):
    cluster.run("fs", "truncate", "--size=1MiB", f"{directory}/image")
    server = NbdServer(cluster, disk)
    first = connect(server.uri())
    cluster.run("fs", "cp", "-f", f"{directory}/image", disk)
    with pytest.raises(RuntimeError, match="replaced while a client is connected"):
        run("qemu-io", "-f", "raw", server.uri(), "-c", "read 0 1")
    first.shutdown()
    second = connect(server.uri())
    second.pwrite(b"flushed", 0, nbd.CMD_FLAG_FUA)
    second.shutdown()
    assert cluster.run("fs", "cat", disk) == "flushed".ljust(MIB, "\0")
    assert "is in use" in NbdServer(cluster, disk).failure()[1]


def test_removed_disk_is_not_served(cluster, disk):
    uri = NbdServer(cluster, disk).uri()
    cluster.run("fs", "rm", disk)
    with pytest.raises(nbd.Error):
        connect(uri)


@pytest.mark.parametrize("flags", [0, nbd.CMD_FLAG_FUA])
def test_only_a_client_with_unflushed_writes_fails_after_a_crash(cluster, disk, flags):
    server = NbdServer(cluster, disk)
    before = connect(server.uri())
    before.pwrite(b"x", 0, flags)
    server = restart(cluster, disk, server)
    run("qemu-io", "-f", "raw", server.uri(), "-c", "write 1M 4k", "-c", "flush")
    assert RawClient(server).select().request(FLUSH, 0, 0) == (0 if flags else 5)


def test_operator_accepts_the_loss_of_a_tcp_client(cluster, disk):
    server = NbdServer(cluster, disk, listen=f"127.0.0.1:{reserve_ports()}")
    before = connect(server.uri())
    before.pwrite(b"x", 0)
    server = restart(cluster, disk, server)
    survivor = connect(server.uri())
    with pytest.raises(nbd.Error):
        survivor.flush()
    run(*re.findall(r"`(rm .*)`", server.log.read_text())[0].split())
    connect(server.uri()).flush()
    with pytest.raises(nbd.Error):
        survivor.flush()
