"""Requests and buffered writes while the cluster cannot serve them."""

import json
import os
import re
import signal
import time
from contextlib import contextmanager
from unittest.mock import patch

import nbd
import pytest
from harness.cluster import Cluster
from harness.nbd_servers import NbdServer
from harness.wait import wait_until

KIB = 1 << 10
MIB = 1 << 20
SESSION_TIMEOUT = 6


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Has one namenode and one datanode, so that either stops all writes."""
    with Cluster(os.environ["ASHLAR"], tmp_path_factory.mktemp("waiting") / "c", 1) as started:
        with patch.dict(os.environ, ASHLAR_NAMENODE__SESSION_TIMEOUT=f"{SESSION_TIMEOUT}s", ASHLAR_NAMENODE__HOLD_DOWN="0s"):
            started.start()
        yield started


def connect(server):
    handle = nbd.NBD()
    handle.add_meta_context(nbd.CONTEXT_BASE_ALLOCATION)
    handle.connect_uri(server.uri())
    return handle


def error_of(request, *arguments):
    with pytest.raises(nbd.Error) as failure:
        request(*arguments)
    return failure.value.errno


def succeeds(request, *arguments):
    try:
        request(*arguments)
    except nbd.Error:
        return False
    return True


def finish(handle, cookie):
    while not handle.aio_command_completed(cookie):
        handle.poll(-1)


def extents(handle, length):
    """Returns the length of each extent, and whether it is a hole."""
    found = []
    handle.block_status(length, 0, lambda _context, _offset, entries, _error: found.extend(entries))
    return [(size, flags != 0) for size, flags in zip(found[::2], found[1::2], strict=True)]


def sessions(cluster):
    return {session["session"] for session in json.loads(cluster.run("admin", "session", "ls", "--json"))}


@contextmanager
def suspended(process):
    process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)


@contextmanager
def safe_mode(cluster):
    cluster.run("admin", "safemode", "enter")
    try:
        yield
    finally:
        cluster.run("admin", "safemode", "leave")


@contextmanager
def no_datanode(cluster):
    cluster.kill("dn1")
    try:
        yield
    finally:
        cluster.start()


@contextmanager
def full_cluster(cluster):
    cluster.kill("dn1")
    with patch.dict(os.environ, ASHLAR_DATANODE__RESERVE="1PiB"):
        cluster.start_servers()
    try:
        wait_until("the cluster is full", lambda: "space for a block" in json.dumps(cluster.status()))
        yield
    finally:
        cluster.kill("dn1")
        cluster.start()


@pytest.mark.parametrize("obstacle", [safe_mode, full_cluster])
def test_flush_waits_until_the_obstacle_ends(cluster, disk, obstacle):
    server = NbdServer(cluster, disk)
    handle = connect(server)
    with obstacle(cluster):
        handle.pwrite(b"kept", 0)
        flush = handle.aio_flush()
        wait_until("the write is refused", lambda: "new writes are refused" in server.log.read_text())
        write = handle.aio_pwrite(nbd.Buffer.from_bytearray(bytearray(b"later")), 4)
        assert handle.pread(9, 0) == b"kept" + bytes(5)
    finish(handle, flush)
    finish(handle, write)
    assert server.stop() == 0
    assert cluster.run("fs", "cat", disk)[:9] == "keptlater"


def test_client_reconnects_while_its_writes_are_kept(cluster, disk):
    server = NbdServer(cluster, disk)
    handle = connect(server)
    with safe_mode(cluster):
        handle.pwrite(b"kept", 0)
        handle.aio_disconnect(0)
        wait_until("the write is refused", lambda: "new writes are refused" in server.log.read_text())
        handle = connect(server)
        assert handle.pread(4, 0) == b"kept"
    handle.flush()
    assert server.stop() == 0
    assert cluster.run("fs", "cat", disk)[:4] == "kept"


def test_request_that_timed_out_on_a_full_quota_can_be_repeated(cluster, directory, disk):
    server = NbdServer(cluster, disk, "--timeout=3s")
    handle = connect(server)
    # A quota counts the length of a file, so only a write that extends it is refused.
    cluster.run("fs", "truncate", "--size=0", disk)
    cluster.run("fs", "quota", "--space=1KiB", directory)
    handle.pwrite(b"x" * MIB, 0)
    assert error_of(handle.flush) == "ENOSPC"
    cluster.run("fs", "quota", "--space=1GiB", directory)
    wait_until("the flush succeeds", lambda: succeeds(handle.flush))
    assert cluster.run("fs", "cat", disk) == "x" * MIB
    assert server.stop() == 0


def test_read_of_an_unavailable_block_ends_at_the_timeout(cluster, disk):
    server = NbdServer(cluster, disk, "--timeout=3s")
    handle = connect(server)
    handle.pwrite(b"stored", 0, nbd.CMD_FLAG_FUA)
    with no_datanode(cluster):
        assert error_of(handle.pread, 6, 0) == "EIO"
    assert handle.pread(6, 0) == b"stored"
    assert server.stop() == 0


def test_trim_and_block_status_need_no_commit(cluster, disk):
    server = NbdServer(cluster, disk)
    handle = connect(server)
    handle.pwrite(b"a" * 16 * KIB, 0, nbd.CMD_FLAG_FUA)
    content = b"a" * 4 * KIB + bytes(4 * KIB) + b"b" * 4 * KIB + bytes(4 * KIB)
    layout = [(4 * KIB, False), (4 * KIB, True)] * 2
    with suspended(cluster.processes["dn1"]):
        handle.pwrite(b"b" * 4 * KIB, MIB)
        handle.zero(12 * KIB, 4 * KIB, nbd.CMD_FLAG_FAST_ZERO)
        handle.pwrite(b"b" * 4 * KIB, 8 * KIB)
        assert extents(handle, 16 * KIB) == layout
    assert handle.pread(16 * KIB, 0) == content
    handle.flush()
    assert extents(handle, 16 * KIB) == layout
    assert cluster.run("fs", "cat", disk)[: 16 * KIB].encode() == content
    assert server.stop() == 0


def test_flushed_trim_is_not_undone_by_the_journal(cluster, disk):
    server = NbdServer(cluster, disk)
    handle = connect(server)
    for _ in range(100):
        handle.pwrite(b"journaled", 0, nbd.CMD_FLAG_FUA)
    handle.trim(4, 0, nbd.CMD_FLAG_FUA)
    server.stop(signal.SIGKILL)
    assert cluster.run("fs", "cat", disk)[:9] == "\0\0\0\0naled"


def test_new_connection_reads_the_restored_content(cluster, directory, disk):
    server = NbdServer(cluster, disk)
    handle = connect(server)
    handle.pwrite(b"old", 0, nbd.CMD_FLAG_FUA)
    cluster.run("fs", "snapshot", "allow", directory)
    cluster.run("fs", "snapshot", "create", directory, "before")
    handle.pwrite(b"new", 0, nbd.CMD_FLAG_FUA)
    assert handle.pread(3, 0) == b"new"
    handle.shutdown()
    cluster.run("fs", "snapshot", "restore", directory, "before", "--yes")
    assert connect(server).pread(3, 0) == b"old"
    assert server.stop() == 0


def test_suspended_namenode_does_not_count_its_pause(cluster, disk):
    server = NbdServer(cluster, disk)
    handle = connect(server)
    before = sessions(cluster)
    # The server stays silent after the pause, so that no request of it can precede the check of the sessions.
    with suspended(server.process):
        with suspended(cluster.processes["nn1"]):
            time.sleep(SESSION_TIMEOUT + 1)
        wait_until("the pause is noticed", lambda: "was suspended" in cluster.log("nn1").read_text())
        assert max(before) in sessions(cluster)
    handle.pwrite(b"after", 0, nbd.CMD_FLAG_FUA)
    assert server.stop() == 0
    assert "locked again" not in server.log.read_text()


@pytest.mark.parametrize("is_changed", [False, True])
def test_expired_lock_is_taken_again_only_if_the_file_is_unchanged(cluster, disk, is_changed):
    server = NbdServer(cluster, disk)
    handle = connect(server)
    handle.pwrite(b"flushed", 0, nbd.CMD_FLAG_FUA)
    session = int(re.findall(r"session end (\d+)", NbdServer(cluster, disk).failure()[1])[0])
    handle.pwrite(b"dirty", 7)
    with suspended(server.process):
        wait_until("the session has expired", lambda: session not in sessions(cluster))
        if is_changed:
            cluster.run("fs", "truncate", "--size=65MiB", disk)
    assert succeeds(handle.flush) != is_changed
    if is_changed:
        assert server.failure()[0] == 1
    else:
        assert "is in use" in NbdServer(cluster, disk).failure()[1]
        assert server.stop() == 0
        assert cluster.run("fs", "cat", disk)[:12] == "flusheddirty"
