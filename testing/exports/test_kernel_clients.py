"""The NFS and SMB clients of Linux."""

import fcntl
import hashlib
import json
import os
from concurrent.futures import ThreadPoolExecutor

import pytest
from file_server import ANN, BOB, TIMEOUT
from harness.wait import wait_until
from kernel_host import MOUNTS, attempt, boot_client, mounted, shell

# Several requests of the largest size.
SIZE = 5 << 20
# The default timeout of a mount, and some seconds more.
OUTAGE_SECONDS = 70
all_protocols = pytest.mark.parametrize("remote", MOUNTS, indirect=True)


@pytest.fixture(scope="module")
def client(server, tmp_path_factory):
    with boot_client(tmp_path_factory.mktemp("client")):
        shell(f"head -c {SIZE} /dev/urandom >/run/data", 0)
        yield


@pytest.fixture
def remote(client, directory, request):
    """The test's directory on the client."""
    with mounted(request.param) as point:
        yield f"{point}/{directory.name}"


def has_the_data(path):
    return hashlib.sha256(path.read_bytes()).hexdigest() == shell("sha256sum /run/data").split()[0]


def events_of(server, directory, name):
    output = server.cluster.run("fs", "watch", "--json", "--once", "--from-oldest", f"/exports/shared/{directory.name}")
    return [event for event in map(json.loads, output.splitlines()) if event["path"].endswith(f"/{name}")]


@all_protocols
def test_trees_are_copied_with_their_attributes(remote, directory):
    tree = shell(f"""
        cd "$(mktemp -d -p /run)"
        mkdir -p 'a/résumé 1'
        cp /run/data a/large
        for number in $(seq 100); do echo "$number" >"a/résumé 1/$number"; done
        touch --date=2020-02-02T00:00:00Z a/large
        chown -R {ANN.uid}:{ANN.uid} .
        pwd
    """, 0).strip()
    shell(f"cp -a {tree}/a {remote}/copy && mv {remote}/copy {remote}/moved && diff -r {tree}/a {remote}/moved")
    large = directory / "moved/large"
    assert has_the_data(large)
    assert (large.stat().st_mtime, large.stat().st_uid) == (1580601600, ANN.uid)
    assert len(os.listdir(directory / "moved/résumé 1")) == 100
    assert shell(f"rm -r {remote}/moved && ls -A {remote}") == ""


@all_protocols
def test_changes_through_a_mount_reach_the_client(remote, directory):
    for text in ("first", "longer, in place"):
        (directory / "file").write_text(text)
        wait_until("the client reads the change", lambda text=text: attempt(f"cat {remote}/file") == (0, text), TIMEOUT)


@pytest.mark.parametrize("remote", ["nfs3", "nfs4.2"], indirect=True)
def test_other_users_and_root_are_refused(remote):
    shell(f"umask 077 && echo secret >{remote}/private")
    for uid in (BOB.uid, 0):
        status, output = attempt(f"cat {remote}/private", uid)
        assert (status, output.endswith("Permission denied\n")) == (1, True)


@all_protocols
def test_written_file_is_complete_once(server, remote, directory):
    server.cluster.run("fs", "feed", "enable", f"/exports/shared/{directory.name}")
    shell(f"cp /run/data {remote}/scan")

    def complete_sizes():
        return [event["length"] for event in events_of(server, directory, "scan") if event["event"] != "attributes" and not event["writing"]]

    wait_until("the file is complete", lambda: SIZE in complete_sizes(), TIMEOUT, describe=lambda: str(events_of(server, directory, "scan")))
    assert complete_sizes() == [SIZE]


@pytest.mark.parametrize("remote", ["nfs4.2", "smb"], indirect=True)
def test_lock_of_a_mount_excludes_the_client(remote, directory):
    shell(f"echo rows >{remote}/table")
    lock = f"""python3 -c 'import fcntl; fcntl.lockf(open("{remote}/table", "r+"), fcntl.LOCK_EX | fcntl.LOCK_NB, 1)'"""
    with (directory / "table").open("r+") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        assert attempt(lock)[0] == 1
    shell(lock)


@pytest.mark.parametrize("remote", ["nfs3"], indirect=True)
def test_client_waits_through_an_outage(server, remote, directory):
    server.cluster.kill("nn1")
    with ThreadPoolExecutor() as pool:
        copy = pool.submit(shell, f"cp /run/data {remote}/file")
        try:
            with pytest.raises(TimeoutError):
                copy.result(OUTAGE_SECONDS)
        finally:
            server.cluster.start()
        copy.result()
    assert has_the_data(directory / "file")


# Last, because NFSv4 then has a grace period.
@pytest.mark.parametrize("remote", ["nfs3", "nfs4.2"], indirect=True)
def test_uncommitted_writes_are_resent_after_a_restart(server, remote, directory):
    # The client sends the data without a commit, and closes the file only after the restart.
    writer = f"""python3 - <<EOF
import ctypes, os, time
with open("{remote}/file", "wb", 0) as file:
    file.write(open("/run/data", "rb").read())
    ctypes.CDLL(None).sync_file_range(file.fileno(), ctypes.c_long(0), ctypes.c_long(0), 7)
    open("/run/mnt/{directory.name}/written", "w").close()
    while not os.path.exists("/run/mnt/{directory.name}/restarted"):
        time.sleep(0.1)
EOF"""
    shell(f"install -d -o {ANN.uid} /run/mnt/{directory.name}", 0)
    with ThreadPoolExecutor() as pool:
        written = pool.submit(shell, writer)
        wait_until("the data is sent", lambda: written.done() or attempt(f"test -e /run/mnt/{directory.name}/written")[0] == 0, TIMEOUT)
        try:
            server.kill_mount()
        finally:
            shell(f"touch /run/mnt/{directory.name}/restarted")
        written.result()
    assert has_the_data(directory / "file")
