"""Builds the image, and runs containers of it with runc on a private network."""

import itertools
import json
import os
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from harness.commands import ASHLAR, CHECKOUT, TOOLS, run, succeeds

HOST_ADDRESS = "10.77.0.1"
ROOT_CAPABILITIES = ["CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER", "CAP_FSETID"]


@dataclass
class Mount:
    source: Path
    target: str
    options: Sequence[str] = ("rprivate",)


@dataclass
class ContainerSpec:
    command: list[str]
    environment: dict[str, str] = field(default_factory=dict)
    mounts: list[Mount] = field(default_factory=list)
    # The default is the user of the image.
    user: int | None = None
    is_privileged: bool = False
    has_host_pids: bool = False


class Sandbox(ExitStack):
    """The image, a bridge, and the names of the hosts on it. All containers are killed at the end of the `with` block."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.directory = directory
        self.numbers = itertools.count(2)
        self.names: dict[str, list[str]] = {}
        self.image, self.configuration = build_image(directory)
        (directory / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        self.publish("127.0.0.1", ["localhost"])
        run("sh", "-ec", f"ip link add bridge0 type bridge; ip address add {HOST_ADDRESS}/16 dev bridge0; ip link set bridge0 up")
        self.callback(run, "ip", "link", "delete", "bridge0")

    def add_host(self) -> str:
        """Creates a network namespace, and returns its address, which is its name too. No address is used twice."""
        number = next(self.numbers)
        address = f"10.77.{number // 200}.{number % 200 + 2}"
        run("ip", "netns", "add", address)
        self.callback(self.remove_host, address)
        run("ip", "link", "add", f"host{number}", "up", "master", "bridge0", "type", "veth", "peer", "eth0", "netns", address)
        run("ip", "-netns", address, "-batch", "-", stdin=f"address add {address}/16 dev eth0\nlink set eth0 up\nlink set lo up\n")
        return address

    def remove_host(self, address: str) -> None:
        succeeds("ip", "-netns", address, "link", "delete", "eth0")
        succeeds("ip", "netns", "delete", address)

    def publish(self, address: str, names: list[str]) -> None:
        """Sets the names of an address. The file is never empty in between, and keeps its inode, which containers have mounted."""
        self.names[address] = names
        text = "".join(f"{known} {' '.join(names)}\n" for known, names in self.names.items() if names)
        with open(os.open(self.directory / "hosts", os.O_WRONLY | os.O_CREAT, 0o644), "w") as hosts:
            hosts.write(text.ljust(16384, "\n"))


def build_image(directory: Path) -> tuple[Path, dict[str, Any]]:
    """Builds packaging/Dockerfile on the local Debian system with the program under test. Returns its files and its configuration."""
    buildah = ["buildah", f"--root={directory}/storage", f"--runroot={directory}/run", "--storage-driver=overlay"]
    base = run(*buildah, "from", "scratch").strip()
    run(*buildah, "add", base, TOOLS / "debian", "/")
    run(*buildah, "config", "--env", "PATH=/usr/local/bin:/usr/sbin:/usr/bin", base)
    run(*buildah, "commit", "--quiet", base, "base")
    run(CHECKOUT / "packaging/stage.sh", ASHLAR, program := directory / "program")
    options = ["--isolation=chroot", "--pull-never", "--build-arg=BASE=localhost/base", f"--build-context=program={program}"]
    run(*buildah, "build", *options, "--file=packaging/Dockerfile", "--tag=ashlar", ".", cwd=CHECKOUT)
    configuration = json.loads(run(*buildah, "inspect", "--type=image", "ashlar"))["OCIv1"]["config"]
    return Path(run(*buildah, "mount", run(*buildah, "from", "--pull-never", "ashlar").strip()).strip()), configuration


class Container:
    """A running container with a read-only root."""

    def __init__(self, sandbox: Sandbox, host: str, name: str, spec: ContainerSpec) -> None:
        self.id = f"ashlar-{os.getpid()}-{next(sandbox.numbers)}"
        self.log = sandbox.directory / f"{name}.log"
        (bundle := sandbox.directory / self.id).mkdir()
        (bundle / "config.json").write_text(json.dumps(runtime_configuration(sandbox, host, spec)))
        with self.log.open("a") as log:
            self.process = subprocess.Popen(["runc", "run", "--bundle", bundle, self.id], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        sandbox.callback(self.stop, "KILL")

    def exec_command(self, *command: str) -> list[str]:
        return ["runc", "exec", self.id, *command]

    def stop(self, signal: str = "TERM") -> int:
        while self.process.poll() is None:
            # A container that is still being created cannot receive the signal.
            succeeds("runc", "kill", self.id, signal)
            try:
                self.process.wait(5)
            except subprocess.TimeoutExpired:
                continue
        return self.process.returncode


def runtime_configuration(sandbox: Sandbox, host: str, spec: ContainerSpec) -> dict[str, Any]:
    user = int(sandbox.configuration["User"].partition(":")[0]) if spec.user is None else spec.user
    capabilities = (ROOT_CAPABILITIES if user == 0 else []) + (["CAP_SYS_ADMIN", "CAP_SYS_PTRACE"] if spec.is_privileged else [])
    files = [Mount(sandbox.directory / name, f"/etc/{name}") for name in ("hosts", "resolv.conf")]
    devices = [Mount(Path("/dev/fuse"), "/dev/fuse")] if spec.is_privileged else []
    namespaces = ["mount", "ipc"] + ([] if spec.has_host_pids else ["pid"])
    binds = [
        {"destination": mount.target, "type": "bind", "source": str(mount.source), "options": ["rbind", *mount.options]}
        for mount in files + devices + spec.mounts
    ]
    return {
        "ociVersion": "1.0.2",
        "root": {"path": str(sandbox.image), "readonly": True},
        "process": {
            "args": spec.command,
            "cwd": "/",
            "env": sandbox.configuration["Env"] + [f"{name}={value}" for name, value in spec.environment.items()],
            "user": {"uid": user, "gid": user},
            "capabilities": {kind: capabilities for kind in ("bounding", "effective", "permitted")},
            "noNewPrivileges": True,
        },
        "mounts": [
            {"destination": "/proc", "type": "proc", "source": "proc"},
            {"destination": "/dev", "type": "tmpfs", "source": "tmpfs", "options": ["mode=755"]},
            {"destination": "/dev/shm", "type": "tmpfs", "source": "tmpfs"},
            *binds,
        ],
        "linux": {
            "namespaces": [*({"type": kind} for kind in namespaces), {"type": "network", "path": f"/run/netns/{host}"}],
            "rootfsPropagation": "rshared" if spec.is_privileged else "rprivate",
            "resources": {"devices": [{"allow": spec.is_privileged, "access": "rwm"}]},
        },
    }
