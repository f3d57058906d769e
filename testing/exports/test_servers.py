"""Clients of both servers, beside a second mount and the command line."""

import fcntl
import os
import re

import nfs3_requests as nfs3
import pytest
from file_server import ANN, BOB, EXPORT, TEAM, Account
from harness.seeds import seed
from harness.wait import wait_until
from smb_client import READ
from smbprotocol.exceptions import SMBResponseException

# More than the mount fetches with one query.
NAMES = int(os.environ.get("ASHLAR_EXPORTS_NAMES", "1200"))
# Well below the 60 s after which the caches of the mount and of Ganesha would expire by themselves.
COHERENCE_TIMEOUT = 20
STATUS_FILE_LOCK_CONFLICT = "0xc0000054"
STATUS_LOCK_NOT_GRANTED = "0xc0000055"
# Cases that depend on the file system, and that pass with this configuration on a local disk.
TORTURE_CASES = {
    "smb2": ["connect", "rw.rw2", "read.eof", "mkdir", "fileid.fileid", "rename.simple", "rename.msword"],
    "smb2.lock": ["lock", "unlock", "rw-shared", "rw-exclusive", "auto-unlock", "stacking", "contend", "range", "overlap", "truncate"],
    "smb2.streams": ["dir", "io", "names", "create-disposition", "delete", "zero-byte"],
    "vfs.fruit": ["read metadata", "write metadata", "resource fork IO", "stream names", "copy-chunk streams"],
}
all_protocols = pytest.mark.parametrize("protocol", ["nfs3", "nfs4", "smb"])


def create(path, data=b"", mode=0o644, owner=(ANN.uid, ANN.uid)):
    path.write_bytes(data)
    os.chown(path, *owner)
    path.chmod(mode)


def eventually(what, condition):
    """Waits for an invalidation, which reaches a mount shortly after the change."""
    wait_until(what, condition, COHERENCE_TIMEOUT, tolerate=(FileNotFoundError,))


def test_servers_accept_every_setting(server):
    assert not re.findall(r".*config_errs_to_log.*", server.path("/var/log/ganesha/ganesha.log").read_text())
    assert not re.findall(r"(?i).*(?:unknown|warning|error).*", server.shell("testparm --suppress-prompt"))


@all_protocols
def test_files_are_written_replaced_and_removed(connect, directory, protocol):
    client = connect(protocol)
    data = os.urandom(1_200_001)
    draft = f"{directory.name}/sub/draft"
    final = f"{directory.name}/résumé 1"
    client.mkdir(f"{directory.name}/sub")
    client.write(final, b"the first version")
    client.write(final, b"shorter")
    assert client.read(final) == b"shorter"
    client.write(draft, data)
    client.rename(draft, final)
    assert client.read(final) == data
    assert (directory / "résumé 1").read_bytes() == data
    status = (directory / "résumé 1").stat()
    assert (status.st_uid, status.st_gid) == (ANN.uid, ANN.uid)
    client.remove(final)
    assert client.names(directory.name) == ["sub"]


@all_protocols
def test_changes_through_other_interfaces_are_visible(server, connect, directory, protocol, tmp_path):
    client = connect(protocol)
    path = f"{directory.name}/file"
    assert client.names(directory.name) == []
    (tmp_path / "file").write_bytes(b"first")
    server.cluster.run("fs", "put", tmp_path / "file", f"/exports/shared/{path}")
    eventually("the file is listed", lambda: client.names(directory.name) == ["file"])
    assert client.read(path) == b"first"
    (directory / "file").write_bytes(b"longer, in place")
    eventually("the content has changed", lambda: client.size(path) == 16 and client.read(path) == b"longer, in place")
    server.cluster.run("fs", "mv", f"/exports/shared/{path}", f"/exports/shared/{path}.old")
    eventually("the file is renamed", lambda: os.listdir(server.path(EXPORT) / directory.name) == ["file.old"])
    assert client.names(directory.name) == ["file.old"]


@all_protocols
def test_supplementary_group_grants_access(connect, directory, protocol):
    (directory / "team").mkdir()
    os.chown(directory / "team", 0, TEAM)
    (directory / "team").chmod(0o2770)
    create(directory / "team/plan", b"plan", 0o660, (0, TEAM))
    team = f"{directory.name}/team"
    member = connect(protocol, ANN)
    assert member.read(f"{team}/plan") == b"plan"
    member.write(f"{team}/new", b"new")
    assert (directory / "team/new").stat().st_gid == TEAM
    with pytest.raises(OSError, match="ACCES"):
        connect(protocol, BOB).read(f"{team}/plan")
    with pytest.raises(OSError, match="ACCES"):
        connect(protocol, BOB).write(f"{team}/other", b"other")


@pytest.mark.parametrize("protocol", ["nfs3", "nfs4"])
def test_root_of_nfs_client_is_nobody(connect, directory, protocol):
    (directory / "public").mkdir()
    (directory / "public").chmod(0o777)
    connect(protocol, Account("root", 0)).write(f"{directory.name}/public/file", b"text")
    assert (directory / "public/file").stat().st_uid == 65534


def test_nfs_owner_writes_read_only_file(directory):
    """`cp` and git create a file with its final mode, and NFSv3 has no open files."""
    create(directory / "file", mode=0o444)
    nfs3.write(nfs3.resolve(f"{directory.name}/file"), b"text", nfs3.FILE_SYNC)
    eventually("the second mount reads it", lambda: (directory / "file").read_bytes() == b"text")


@all_protocols
def test_full_quota_is_reported(server, connect, directory, protocol):
    (directory / "small").mkdir()
    os.chown(directory / "small", ANN.uid, ANN.uid)
    server.cluster.run("fs", "quota", "--space=64KiB", f"/exports/shared/{directory.name}/small")
    client = connect(protocol)
    path = f"{directory.name}/small/large"
    client.write(path, b"")
    with pytest.raises(OSError, match="DQUOT|DISK_FULL"):
        if protocol == "nfs3":
            # libnfs drops the status of a failed write.
            nfs3.write(nfs3.resolve(path), os.urandom(200_000), nfs3.FILE_SYNC)
        else:
            client.write(path, os.urandom(200_000))
    client.remove(path)
    client.write(f"{directory.name}/small/fits", b"text")
    assert (directory / "small/fits").read_bytes() == b"text"


@pytest.mark.parametrize("protocol", ["nfs4", "smb"])
def test_locks_conflict_with_second_mount(connect, directory, protocol):
    create(directory / "file", bytes(20))
    path = f"{directory.name}/file"
    with (directory / "file").open("r+b") as file:
        with connect(protocol).locked(path, 10):
            with pytest.raises(BlockingIOError):
                fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 9)
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 10)
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 9)
        with pytest.raises(OSError, match=f"NFS4ERR_DENIED|{STATUS_LOCK_NOT_GRANTED}"), connect(protocol).locked(path, 10):
            pass
        with connect(protocol).locked(path, 9):
            pass


def test_lock_of_mount_refuses_smb_read(connect, directory):
    create(directory / "file", b"text")
    # With an oplock, Samba would not check locks.
    reader = connect("smb").open(f"{directory.name}/file", READ)
    with (directory / "file").open("r+b") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        with pytest.raises(SMBResponseException, match=STATUS_FILE_LOCK_CONFLICT):
            reader.read(0, 4)
    assert reader.read(0, 4) == b"text"


@pytest.fixture(scope="module")
def large_directory(server):
    """A directory on the exported mount, of which each test removes a part."""
    path = server.path(EXPORT) / "large"
    path.mkdir()
    os.chown(path, ANN.uid, ANN.uid)
    for number in range(NAMES):
        os.mknod(path / f"name-{number:06}", 0o644)
    return path


@all_protocols
def test_listing_is_complete_during_removal(connect, large_directory, protocol):
    remaining = os.listdir(large_directory)
    before = set(remaining)

    def remove_at_both_ends():
        for end in (0, -1):
            (large_directory / remaining.pop(end)).unlink()

    listed = connect(protocol).names("large", remove_at_both_ends)
    assert len(before) - len(remaining) > 20, "the listing must take many requests"
    assert len(listed) == len(set(listed))
    assert set(remaining) - set(listed) == set()
    assert set(listed) <= before


def test_nfs_listing_continues_after_its_last_name_is_removed(connect, large_directory):
    """`rm -r` removes the name to which the cookie of the next request belongs."""
    client = connect("nfs3")
    expected = sorted(os.listdir(large_directory))
    handle = nfs3.resolve("large")
    listed, position = nfs3.read_page(handle)
    assert position
    while position:
        client.remove(f"large/{listed[-1]}")
        page, position = nfs3.read_page(handle, position)
        listed += page
    assert sorted(listed) == expected


def test_smbclient_removes_tree(server, connect, directory):
    server.shell(f"cd {EXPORT}/{directory.name} && runuser -u {ANN.name} -- sh -c 'mkdir -p tree/sub && seq -f tree/sub/%g 20 | xargs tee'")
    connect("smb").run(f"deltree {directory.name}/tree")
    assert os.listdir(directory) == []


def test_streams_follow_their_file_and_are_limited(connect, directory):
    client = connect("smb")
    path = f"{directory.name}/file"
    # Samba appends one byte.
    largest = os.urandom(65535)
    client.write(path, b"content")
    client.write(f"{path}:note", largest)
    client.rename(path, f"{path}2")
    assert client.read(f"{path}2:note") == largest
    assert os.getxattr(directory / "file2", "user.DosStream.note:$DATA") == largest + b"\0"
    with pytest.raises(OSError, match="NT_STATUS_"):
        client.write(f"{path}2:long", largest + b"x")
    assert client.read(f"{path}2") == b"content"


def test_resource_fork_may_exceed_an_attribute(connect, directory):
    client = connect("smb")
    path = f"{directory.name}/file"
    fork = os.urandom(200_000)
    client.write(path, b"content")
    client.write(f"{path}:AFP_Resource", fork)
    client.rename(path, f"{path}2")
    assert client.read(f"{path}2:AFP_Resource") == fork
    assert sorted(os.listdir(directory)) == ["._file2", "file2"]


@pytest.mark.parametrize("suite", TORTURE_CASES)
def test_smbtorture(server, connect, suite):
    # It works in the root of the share.
    os.chown(server.path(EXPORT), ANN.uid, ANN.uid)
    cases = [f"{suite}.{case}" for case in TORTURE_CASES[suite]]
    options = ["--target=samba3", f"--seed={seed(1)}", "--basedir=/tmp", f"--option=torture:localdir={EXPORT}"]
    done = server.try_run("smbtorture", *connect("smb").arguments, *options, *cases)
    results = re.findall(r"(?m)^(success|skip|failure|error): ", done.stdout)
    assert done.returncode == 0 and set(results) == {"success"} and len(results) >= len(cases), done.stdout
