"""The mounts of a node: existing directories, options, and volumes that outlive the process that serves them."""

import contextlib
import errno
import fcntl
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest
from harness.cluster import Cluster
from harness.commands import ASHLAR, run, run_as, succeeds
from harness.csi_client import CsiClient
from harness.wait import wait_until

ENDPOINT = "/run/csi.sock"
# Writes files until it is told to end, and logs the outcome for each. It fails if an open does.
WRITER = """
import errno, itertools, pathlib, sys
volume, log, end = map(pathlib.Path, sys.argv[1:])
with log.open("w", buffering=1) as outcomes:
    for number in itertools.takewhile(lambda _: not end.exists(), itertools.count()):
        name = f"{log.name}{number}"
        file = (volume / name).open("w")
        try:
            with file:
                file.write(name)
            print(name, "closed", file=outcomes)
        except OSError as error:
            print(name, errno.errorcode[error.errno], file=outcomes)
"""


class CsiNode:
    def __init__(self, cluster):
        self.cluster = cluster
        self.config = f"--config={cluster.root}/client.toml"
        self.start_driver()
        self.start_mounts()

    def start_driver(self):
        self.cluster.spawn("csi", "csi", f"--endpoint={ENDPOINT}", "--controller=/k", "--node-id=node", f"--volumes={self.cluster.point}", self.config)
        self.csi = CsiClient(Path(ENDPOINT))
        self.csi.call("Probe")

    def start_mounts(self):
        self.cluster.spawn("mounts", "csi-mounts", f"--endpoint={ENDPOINT}", "--root=/k", f"--volumes={self.cluster.point}", "--", self.config)
        wait_until("the volumes are mounted", self.cluster.point.is_mount)

    def stop(self, name, number):
        process = self.cluster.processes.pop(name)
        process.send_signal(number)
        return process.wait()

    def mounts(self):
        return run("pgrep", "--parent", str(self.cluster.processes["mounts"].pid)).split()

    def kill_mounts(self):
        killed = self.mounts()
        run("kill", "-KILL", *killed)
        wait_until("they have ended", lambda: not any(Path("/proc", pid).exists() for pid in killed))

    @contextlib.contextmanager
    def published(self, volume, target, **arguments):
        yield self.csi.publish(volume, target, **arguments)
        self.csi.unpublish(volume, target)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Cluster(ASHLAR, tmp_path_factory.mktemp("csi") / "c", 1, datanodes=1) as cluster:
        cluster.start()
        made = CsiNode(cluster)
        yield made
        # Without a keeper, the mounts unmount.
        made.stop("csi", signal.SIGTERM)
        made.stop("mounts", signal.SIGTERM)


def errno_of(call, *arguments):
    with pytest.raises(OSError) as failure:
        call(*arguments)
    return errno.errorcode[failure.value.errno]


def test_existing_directory_is_a_volume_whose_mount_ends_with_its_last_user(node, tmp_path):
    node.cluster.run("fs", "mkdir", "-m", "700", "/private")
    node.cluster.run("fs", "mkdir", "-m", "777", "/private/a b,c")
    with node.published("any/handle", tmp_path / "reader", read_only=True, path="/private/a b,c") as reader:
        with node.published("other", tmp_path / "writer", path="/private/a b,c") as writer:
            assert run_as(1000, [], "echo text >file", writer).returncode == 0
        assert (reader / "file").read_text() == node.cluster.run("fs", "cat", "/private/a b,c/file") == "text\n"
        assert errno_of((reader / "file").unlink) == "EROFS"
        assert node.csi.call("NodeGetVolumeStats", volume_id="any/handle", path=str(reader)).usage[0].total > 0
        assert len(node.mounts()) == 2
    wait_until("the mount has ended", lambda: len(node.mounts()) == 1)
    assert os.listdir(f"{ENDPOINT}.d") == []


def test_options_apply_to_their_volume_alone(node, tmp_path):
    node.cluster.run("fs", "mkdir", "-m", "777", "/public")
    with node.published("a", tmp_path / "a", options="root_squash,noatime", path="/public") as squashed, node.published("b", tmp_path / "b", path="/public") as plain:
        (squashed / "a").touch()
        (plain / "b").touch()
        assert [(plain / name).stat().st_uid for name in "ab"] == [65534, 0]


@pytest.mark.parametrize(
    ("options", "path", "code", "cause"),
    [
        ("", "/missing", "FAILED_PRECONDITION", "/missing"),
        ("", "relative", "INVALID_ARGUMENT", "`path`"),
        ("durability=fsnc", "/", "FAILED_PRECONDITION", "durability=fsync"),
        ("config=/etc/passwd", "/", "INVALID_ARGUMENT", "not supported"),
        ("sync,subdir=/", "/k", "INVALID_ARGUMENT", "not supported"),
        ("sync " * 33, "/", "INVALID_ARGUMENT", "at most 32"),
        ("root_squash", None, "INVALID_ARGUMENT", "`path`"),
    ],
)
def test_wrong_volume_is_refused_with_its_cause_and_leaves_nothing(node, tmp_path, options, path, code, cause):
    with pytest.raises(grpc.RpcError) as failure:
        node.csi.publish("wrong", tmp_path / "target", options=options, **({"path": path} if path else {}))
    assert failure.value.code().name == code and cause in failure.value.details()
    assert os.listdir(f"{ENDPOINT}.d") == []


def test_old_descriptors_of_a_killed_mount_fail_and_reach_no_other_file(node, tmp_path):
    with node.published(node.csi.create("killed"), tmp_path / "volume") as volume:
        (volume / "closed").write_text("durable")
        (volume / "directory").mkdir()
        directory = os.open(volume / "directory", os.O_RDONLY)
        synced_elsewhere, seen = (os.open(volume / name, os.O_CREAT | os.O_WRONLY) for name in ("elsewhere", "seen"))
        os.write(synced_elsewhere, b"buffered")
        fcntl.flock(seen, fcntl.LOCK_EX)
        os.write(seen, b"buffered")
        synced = os.open(volume / "synced", os.O_CREAT | os.O_WRONLY)
        os.write(synced, b"durable")
        os.fsync(synced)
        node.kill_mounts()

        with (volume / "synced").open("a") as file:
            os.fsync(file.fileno())
        assert errno_of(os.close, synced) == "ESTALE"

        with contextlib.ExitStack() as stack:
            others = [stack.enter_context((volume / f"new{number}").open("wb", buffering=0)) for number in range(20)]
            assert {errno_of(os.write, seen, b"x"), errno_of(os.fsync, directory), errno_of(os.close, seen)} == {"ESTALE"}
            assert not any(os.fstat(file.fileno()).st_size for file in others)
        assert (volume / "closed").read_text() == "durable"
        os.mkdir("relative", dir_fd=directory)
        with (volume / "seen").open("a") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            os.fsync(file.fileno())
        with (volume / "elsewhere").open("a") as file:
            assert errno_of(os.fsync, file.fileno()) == "EIO"
            os.fsync(file.fileno())
        assert errno_of(os.close, synced_elsewhere) == "ESTALE"
        os.close(directory)
    doctor = [ASHLAR, "admin", node.config, "doctor"]
    wait_until("doctor names the file", lambda: b"/killed/data/elsewhere" in subprocess.run(doctor, capture_output=True, check=False).stdout)
    assert "lost 2 writes" in node.cluster.run("admin", "status")


def test_successor_fails_the_next_barrier_if_deferred_changes_were_lost(node, tmp_path):
    # Nothing is deferred below a quota with less than 256 MiB left.
    with node.published(node.csi.create("deferred", size=1 << 30), tmp_path / "volume", options="durability=fsync") as volume:
        (volume / "out").mkdir()
        directory = os.open(volume / "out", os.O_RDONLY)
        # The first change gets the delegation of the directory, so the second needs no request.
        os.symlink("target", "kept", dir_fd=directory)
        os.fsync(directory)
        namenode = node.cluster.processes["nn1"]
        namenode.send_signal(signal.SIGSTOP)
        try:
            # Threads keep running until one of them has taken the signal.
            os.waitpid(namenode.pid, os.WUNTRACED)
            os.symlink("target", "lost", dir_fd=directory)
            node.kill_mounts()
        finally:
            namenode.send_signal(signal.SIGCONT)
        os.close(directory)
        directory = os.open(volume / "out", os.O_RDONLY)
        assert errno_of(os.fsync, directory) == "EIO"
        os.fsync(directory)
        os.close(directory)
    node.cluster.wait_for_finding("lost-writes", f"{ENDPOINT}.d/ashlar-mount-")


def test_successor_does_not_replace_a_file_with_one_whose_content_was_lost(node, tmp_path):
    with node.published(node.csi.create("replaced", size=1 << 30), tmp_path / "volume", options="durability=fsync") as volume:
        (volume / "out").mkdir()
        current, new, intact = (volume / "out" / name for name in ("config", "config.new", "intact"))
        current.write_text("good")
        intact.write_text("intact")
        descriptor = os.open(new, os.O_CREAT | os.O_WRONLY)
        os.fsync(descriptor)
        namenode = node.cluster.processes["nn1"]
        namenode.send_signal(signal.SIGSTOP)
        try:
            os.waitpid(namenode.pid, os.WUNTRACED)
            os.write(descriptor, b"lost")
            os.close(descriptor)
            node.kill_mounts()
        finally:
            namenode.send_signal(signal.SIGCONT)
        assert errno_of(os.rename, new, current) == "EIO"
        assert current.read_text() == "good"
        intact.rename(volume / "out" / "renamed")
        directory = os.open(volume / "out", os.O_RDONLY)
        assert errno_of(os.fsync, directory) == "EIO"
        os.close(directory)
        new.rename(volume / "out" / "empty")


def test_open_sees_a_change_that_was_made_while_no_mount_ran(node, tmp_path):
    with node.published(node.csi.create("changed"), tmp_path / "volume") as volume:
        (volume / "file").write_text("short")
        assert (volume / "file").read_text() == "short"
        assert node.stop("mounts", signal.SIGTERM) == 0
        node.cluster.run("fs", "append", "/etc/passwd", "/k/volumes/changed/data/file")
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit((volume / "file").read_text)
            node.start_mounts()
            assert waiting.result() == "short" + Path("/etc/passwd").read_text()


@pytest.mark.parametrize("options", ["", "durability=fsync"])
def test_handover_under_load_fails_only_open_files_and_loses_no_closed_one(node, tmp_path, options):
    with node.published(node.csi.create(f"busy{len(options)}"), tmp_path / "volume", options=options) as volume:
        # A child of this process would have to close the files, and so wait for the mount that it is to start.
        logs = [tmp_path / name for name in "abc"]
        writers = [subprocess.Popen([sys.executable, "-c", WRITER, volume, log, tmp_path / "end"]) for log in logs]

        def results():
            return [line.split() for log in logs if log.exists() for line in log.read_text().splitlines()]

        def wait_for_progress():
            before = len(results())
            wait_until("files are written", lambda: len(results()) > before + 30)

        try:
            for _ in range(3):
                wait_for_progress()
                assert node.stop("mounts", signal.SIGTERM) == 0
                node.start_mounts()
            wait_for_progress()
        finally:
            (tmp_path / "end").touch()
        assert [writer.wait(120) for writer in writers] == [0] * 3
        failures = [outcome for _, outcome in results() if outcome != "closed"]
        assert set(failures) <= {"ESTALE"} and len(failures) <= 9
        assert [name for name, outcome in results() if outcome == "closed" and (volume / name).read_text() != name] == []


def test_mount_is_kept_by_a_restarted_node_service(node, tmp_path):
    volume = node.csi.create("twice")
    directory = node.csi.publish(volume, tmp_path / "volume")
    node.stop("csi", signal.SIGKILL)
    node.start_driver()
    descriptors = f"/proc/{node.cluster.processes['csi'].pid}/fd"
    wait_until("it has the connection", lambda: succeeds("sh", "-c", f"ls -l {descriptors} | grep /dev/fuse"))
    node.kill_mounts()
    (directory / "file").write_text("text")
    assert node.csi.call("NodeGetVolumeStats", volume_id=volume, path=str(directory)).usage[0].total > 0
    node.csi.unpublish(volume, directory)
