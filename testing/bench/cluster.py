"""A cluster with one process for each server, so that each can be killed and measured separately."""

import json
import os
import re
import secrets
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from ports import reserve_ports
from stores import wait_until

# The name of the mount among the processes, beside nn1, dn1 and s3.
MOUNT = "mount"
DURABILITY_MODES = ["fsync", "close"]
ROLES = {"nn": "namenode", "dn": "datanode", "s3": "gateway", "hd": "gateway", MOUNT: "mount"}
# Long runs would otherwise fill the disk with the replicas of deleted and overwritten data.
SETTINGS = {"ASHLAR_NAMENODE__DELETE_GRACE": "1s", "ASHLAR_NAMENODE__DELETE_HOLDOFF": "1s"}


def role_of(name: str) -> str:
    return ROLES.get(name) or ROLES[name[:2]]


class Cluster(ExitStack):
    """`nodes` namenodes, and by default as many datanodes, in a new directory. All processes are killed at the end of the `with` block."""

    def __init__(self, ashlar: str, root: Path, nodes: int, durability: str = "fsync", keys: bool = False, datanodes: int = 0) -> None:
        super().__init__()
        self.ashlar = ashlar
        self.root = root
        self.durability = durability
        self.point = root / "mount"
        self.datanodes = datanodes or nodes
        self.servers = [f"{prefix}{number + 1}" for prefix, count in (("nn", nodes), ("dn", self.datanodes)) for number in range(count)]
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        options = [f"--namenodes={nodes}", f"--datanodes={self.datanodes}", *(["--keys"] if keys else [])]
        # Each server has a second port for HTTP.
        options.append(f"--ports={reserve_ports(2 * len(self.servers))}")
        subprocess.run([ashlar, "init", root, *options], check=True, stdout=subprocess.DEVNULL)
        # Other users reach the mount through this directory.
        root.chmod(0o755)
        self.point.mkdir()
        self.callback(lambda: self.kill(*self.processes))

    def run(self, *arguments: str | Path, **environment: str) -> str:
        """Runs a client command, and returns its output."""
        environment = {**os.environ, "ASHLAR_CONFIG": f"{self.root}/client.toml", **environment}
        done = subprocess.run([self.ashlar, *arguments], env=environment, check=False, capture_output=True, text=True)
        if done.returncode != 0:
            raise RuntimeError(f"{done.args} ended with status {done.returncode}:\n{done.stderr}")
        return done.stdout

    def use_master_key(self) -> Path:
        """Gives the namenodes a master key from their next start, unless they have one. Returns its file."""
        file = self.root / "master.key"
        if not file.exists():
            file.touch(mode=0o600)
            file.write_text(secrets.token_hex(32))
            for config in self.root.glob("node-nn*.toml"):
                config.write_text(f'{config.read_text()}\n[namenode.encryption]\nmaster_key_file = "{file}"\n')
        return file

    def create_encryption_key(self, name: str) -> None:
        """Creates a named key that every user may choose."""
        self.run("admin", "encryption", "create", name, "--allow-everyone")

    def create_encrypted_directory(self, path: str, key: str) -> None:
        self.run("fs", "mkdir", "-p", path)
        self.run("admin", "policy", "set", "key", key, "--path", path)

    def status(self) -> dict[str, Any]:
        """Returns the output of `admin status`, whose exit code is not 0 for a degraded cluster."""
        command = [self.ashlar, "admin", "status", "--json", f"--config={self.root}/client.toml"]
        return json.loads(subprocess.run(command, check=False, capture_output=True, text=True).stdout or "{}")

    def log(self, name: str) -> Path:
        return self.root / f"{name}.log"

    def spawn(self, name: str, *arguments: str) -> None:
        with self.log(name).open("a") as log:
            environment = {**os.environ, **SETTINGS}
            self.processes[name] = subprocess.Popen([self.ashlar, *arguments], env=environment, stdout=log, stderr=subprocess.STDOUT)

    def start_servers(self) -> None:
        """Starts the namenodes and datanodes that do not run."""
        for name in self.servers:
            if name not in self.processes:
                self.spawn(name, role_of(name), f"--config={self.root}/node-{name}.toml")

    def start(self) -> None:
        """Starts the servers that do not run, and waits until the cluster is healthy."""

        def is_healthy() -> bool:
            self.check()
            status = self.status()
            return status.get("health") == "healthy" and status["datanodes"]["alive"] == self.datanodes

        self.start_servers()
        wait_until("the cluster is healthy", is_healthy, timeout=600)

    def start_gateway(self) -> str:
        """Starts an S3 gateway on a free port, and returns its URL."""
        config = self.root / "node-s3.toml"
        config.write_text(re.sub(r"(?m)^listen = .*$", 'listen = "127.0.0.1:0"', config.read_text()))
        self.spawn("s3", "s3", f"--config={config}")
        address = re.compile(r"is ready on .*(127\.0\.0\.1:\d+)")
        return "http://" + wait_until("the gateway listens", lambda: address.findall(self.log("s3").read_text()))[0]

    def mount(self) -> Path:
        """Mounts the cluster for all users. Needs root."""
        options = f"allow_other,durability={self.durability}"
        self.spawn(MOUNT, "mount", "--foreground", f"--config={self.root}/client.toml", "-o", options, str(self.point))

        def is_mounted() -> bool:
            self.check()
            return self.point.is_mount()

        wait_until(f"{self.point} is mounted", is_mounted)
        return self.point

    def kill(self, *names: str) -> None:
        """Sends SIGKILL to all these processes before it waits for any of them."""
        killed = [self.processes.pop(name) for name in names]
        for process in killed:
            process.kill()
        if MOUNT in names:
            # The mount may have failed to start.
            subprocess.run(["umount", "--force", "--lazy", self.point], check=False, stderr=subprocess.DEVNULL)
        for process in killed:
            process.wait()

    def check(self) -> None:
        """Fails if a process has ended without being killed."""
        for name, process in self.processes.items():
            if process.poll() is not None:
                raise RuntimeError(f"{name} ended with status {process.returncode}:\n{self.log(name).read_text()[-4000:]}")

    def cpu_times(self, role: str | None = None) -> tuple[float, float]:
        """Returns the seconds that the running processes of a role, or of all roles, have used in user mode and in the kernel."""
        user = kernel = 0
        for name, process in self.processes.items():
            if role in (None, role_of(name)):
                # Fields 14 and 15 of proc_pid_stat(5); the program's name in field 2 can contain spaces.
                fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
                user, kernel = user + int(fields[11]), kernel + int(fields[12])
        return user / os.sysconf("SC_CLK_TCK"), kernel / os.sysconf("SC_CLK_TCK")

    def cpu_seconds(self, role: str | None = None) -> float:
        return sum(self.cpu_times(role))

    def memory_mib(self, field: str = "RssAnon") -> dict[str, float]:
        """Returns a field of proc_pid_status(5) for the largest process of each role."""
        memory: dict[str, float] = {}
        for name, process in self.processes.items():
            kib = re.findall(rf"{field}:\s+(\d+) kB", Path(f"/proc/{process.pid}/status").read_text())[0]
            memory[role_of(name)] = max(memory.get(role_of(name), 0), int(kib) / 1024)
        return memory
