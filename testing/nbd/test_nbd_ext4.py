"""ext4 on a disk keeps every synced file when processes are killed. It uses nbdfuse and a loop device, so the kernel needs no NBD."""

import os
import random
import re
import signal
import subprocess
from contextlib import ExitStack, contextmanager

import pytest
from harness.commands import run
from harness.nbd_servers import NbdServer
from harness.wait import wait_until

pytestmark = pytest.mark.skipif(os.geteuid() != 0 or not os.path.exists("/dev/loop-control"), reason="needs root and loop devices")


@contextmanager
def image_of(server, directory):
    directory.mkdir()
    with subprocess.Popen(["nbdfuse", directory / "disk", server.uri()]) as process:
        try:
            wait_until("nbdfuse has mounted the disk", directory.is_mount)
            yield directory / "disk"
        finally:
            subprocess.run(["umount", "--lazy", directory], check=False)
            process.kill()


@contextmanager
def mounted(image, directory):
    directory.mkdir()
    run("mount", "-o", "loop", image, directory)
    try:
        yield directory
    finally:
        run("umount", directory)


def content(number):
    return random.Random(number).randbytes(1 + number * 7919 % 200_000)


def write_files(directory, numbers):
    with ExitStack() as stack:
        parent = os.open(directory, os.O_RDONLY)
        stack.callback(os.close, parent)
        for number in numbers:
            with (directory / str(number)).open("wb", buffering=0) as file:
                file.write(content(number))
                os.fsync(file.fileno())
            os.fsync(parent)


def test_synced_files_survive_killed_processes(cluster, disk, tmp_path):
    server = NbdServer(cluster, disk)
    with image_of(server, tmp_path / "first") as image:
        run("mkfs.ext4", "-q", image)
        with mounted(image, tmp_path / "before") as directory:
            write_files(directory, range(30))
            cluster.kill("dn1")
            write_files(directory, range(30, 60))
            cluster.start_servers()
            cluster.kill(f"nn{cluster.status()['leader']}")
            write_files(directory, range(60, 90))
            (directory / "unsynced").write_bytes(content(25))
            server.stop(signal.SIGKILL)
    cluster.start()
    advice = re.findall(r"`ashlar (.*)`", NbdServer(cluster, disk).failure()[1])[0]
    cluster.run(*advice.split(), "--yes")
    with image_of(NbdServer(cluster, disk), tmp_path / "second") as image:
        with mounted(image, tmp_path / "after") as directory:
            assert [number for number in range(90) if (directory / str(number)).read_bytes() != content(number)] == []
        run("e2fsck", "-f", "-n", image)
