"""A client machine with Linux's own NFS and SMB clients: Debian's user-mode Linux, behind a tap device in the test's network namespace."""

import json
import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from file_server import ANN, EXPORT, PASSWORD, SHARE, TIMEOUT
from harness.commands import TOOLS, run
from harness.wait import wait_until

PACKAGE = TOOLS / "user-mode-linux"
KERNEL = PACKAGE / "usr/bin/linux.uml"
# docs/exports.md admits the clients of this network.
SERVER, CLIENT = "192.0.2.1", "192.0.2.2"
PORT = 7000
# Without the helper programs of `mount`, the options must also have the addresses.
MOUNTS = {
    "nfs3": f"-t nfs {SERVER}:{EXPORT} -o addr={SERVER},mountproto=tcp,vers=3,nolock,noacl",
    "nfs4.2": f"-t nfs {SERVER}:{EXPORT} -o addr={SERVER},clientaddr={CLIENT},vers=4.2",
    "smb": f"-t cifs //{SERVER}/{SHARE} -o ip={SERVER},iocharset=utf8,username={ANN.name},password={PASSWORD},uid={ANN.uid},gid={ANN.uid}",
}
# In seconds. It covers the grace period of NFSv4.
SCRIPT_TIMEOUT = 400


def attempt(script: str, uid: int = ANN.uid) -> tuple[int, str]:
    """Runs a script of bash on the client, and returns its status and output."""
    with socket.create_connection((CLIENT, PORT), SCRIPT_TIMEOUT) as connection, connection.makefile("rw") as stream:
        print(json.dumps({"script": script, "uid": uid}), file=stream, flush=True)
        status, output = json.load(stream)
    return status, output


def shell(script: str, uid: int = ANN.uid) -> str:
    status, output = attempt(script, uid)
    if status != 0:
        raise RuntimeError(f"{script} ended with status {status}:\n{output}\n{attempt('dmesg | tail -n 10', 0)[1]}")
    return output


@contextmanager
def mounted(protocol: str) -> Iterator[str]:
    """Yields the path of the export on the client."""
    point = shell("mktemp -d -p /run/mnt", 0).strip()
    shell(f"mount --internal-only {MOUNTS[protocol]} {point}", 0)
    try:
        yield point
    finally:
        shell(f"umount --lazy {point}", 0)


@contextmanager
def boot_client(directory: Path) -> Iterator[None]:
    """Boots the kernel with the files of this machine as its read-only root."""
    run("ip", "tuntap", "add", "tap0", "mode", "tap")
    run("ip", "address", "add", f"{SERVER}/24", "dev", "tap0")
    run("ip", "link", "set", "tap0", "up")
    machine = ["mem=512M", f"uml_dir={directory}", "console=tty", "con=null", "con0=null,fd:1", "vec0:transport=tap,ifname=tap0,gro=1"]
    guest: list[str | Path] = [Path(__file__).with_name("kernel_guest.py"), PACKAGE / "usr/lib/uml/modules", CLIENT, str(PORT)]
    console = directory / "console"
    with console.open("w") as log:
        command: list[str | Path] = [KERNEL, *machine, "root=/dev/root", "rootfstype=hostfs", "ro", "init=/usr/bin/python3", "--", *guest]
        kernel = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
    try:
        wait_until("the client has booted", lambda: kernel.poll() is not None or attempt("true"), TIMEOUT, tolerate=(OSError,), describe=console.read_text)
        assert kernel.returncode is None, console.read_text()
        yield
    finally:
        # Each process of the guest is one of this machine too.
        if kernel.poll() is None:
            os.killpg(kernel.pid, signal.SIGKILL)
        kernel.wait()
        run("ip", "link", "delete", "tap0")
