"""Kills the exported mount, and relies on the units of the page to bring everything back."""

import fcntl
import os
import struct

import nfs3_requests as nfs3
import pytest
from file_server import EXPORT
from smb_client import READ, WRITE, lock_range
from smbprotocol.exceptions import SMBException
from smbprotocol.open import LockFlags


def device_in_handles(server):
    device = server.path(EXPORT).stat().st_dev
    return struct.pack("=II", os.major(device), os.minor(device))


def with_device(handle, old, new):
    """Replaces the device number in a handle. A restart changes that number if other tests mount or unmount anything meanwhile."""
    # After Ganesha's header and the flags of its VFS module.
    start = 6
    assert handle[start : start + len(old)] == old
    return handle[:start] + new + handle[start + len(old) :]


def test_durable_writes_survive_and_clients_learn_of_the_restart(server, connect, directory):
    data = os.urandom(300_000)
    nfs = connect("nfs3")
    for name in ("stable", "unstable", "flushed"):
        nfs.write(f"{directory.name}/{name}", b"")
    copy = connect("smb").open(f"{directory.name}/flushed", READ | WRITE)
    lock_range(copy, 1, LockFlags.SMB2_LOCKFLAG_EXCLUSIVE_LOCK)
    connect("smb").write(f"{directory.name}/closed", data)
    nfs.write(f"{directory.name}/committed", data)
    copy.write(data[:50_000], 0)
    copy.flush()
    nfs3.write(nfs3.resolve(f"{directory.name}/stable"), b"stable", nfs3.FILE_SYNC)
    verifier = nfs3.write(nfs3.resolve(f"{directory.name}/unstable"), b"unstable", nfs3.UNSTABLE)

    server.kill_mount()

    assert nfs3.write(nfs3.resolve(f"{directory.name}/unstable"), b"unstable", nfs3.FILE_SYNC) != verifier
    with pytest.raises((SMBException, ConnectionError)):
        copy.write(data[50_000:100_000], 50_000)
    expected = {"closed": data, "committed": data, "flushed": data[:50_000], "stable": b"stable", "unstable": b"unstable"}
    assert {path.name: path.read_bytes() for path in directory.iterdir()} == expected
    assert connect("smb").read(f"{directory.name}/committed") == data
    with (directory / "flushed").open("r+b") as file:
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)


def test_handles_and_cookies_survive(server, directory):
    (directory / "a/b").mkdir(parents=True)
    names = [f"{number:0200}" for number in range(40)]
    for name in names:
        os.mknod(directory / "a/b" / name)
    for name in ("moved", "removed"):
        (directory / name).write_text(name)
    handles = [nfs3.resolve(f"{directory.name}/{path}") for path in ("a", "a/b", "moved", "removed")]
    listed, position = nfs3.read_page(handles[1])
    assert position
    old = device_in_handles(server)

    server.kill_mount()
    (directory / "moved").rename(directory / "a/moved")
    (directory / "removed").unlink()
    (directory / "removed").write_text("another file")
    (directory / "a/b" / listed[0]).unlink()

    parent, child, moved, removed = (with_device(handle, old, device_in_handles(server)) for handle in handles)
    while position:
        page, position = nfs3.read_page(child, position)
        listed += page
    assert sorted(listed) == names
    assert nfs3.lookup(child, "..") == parent
    assert nfs3.read(moved) == b"moved"
    with pytest.raises(OSError, match="STALE"):
        nfs3.read(removed)
    with pytest.raises(OSError, match="STALE"):
        nfs3.read(with_device(handles[2], old, struct.pack("=II", 0, 999_999)))


def test_old_snapshot_handle_opens_no_other_file(server, directory):
    for name in ("first", "second"):
        (directory / name).write_text(name)
    server.cluster.run("fs", "snapshot", "allow", f"/exports/shared/{directory.name}")
    server.cluster.run("fs", "snapshot", "create", f"/exports/shared/{directory.name}", "monday")
    snapshot = f"{directory.name}/.snapshot/monday"
    handle = nfs3.resolve(f"{snapshot}/first")
    assert nfs3.read(handle) == b"first"
    old = device_in_handles(server)

    server.kill_mount()

    # A mount numbers the inodes of snapshots in the order of their first use.
    assert nfs3.read(nfs3.resolve(f"{snapshot}/second")) == b"second"
    with pytest.raises(OSError, match="STALE"):
        nfs3.read(with_device(handle, old, device_in_handles(server)))
