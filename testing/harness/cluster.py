"""A cluster with one process for each server, so that each can be killed and measured separately."""

import json
import os
import re
import secrets
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from harness import settings
from harness.ports import reserve_ports
from harness.settings import Table
from harness.wait import TIMEOUT, wait_until

# The name of the mount among the processes, beside nn1, dn1 and s3.
MOUNT = "mount"
DURABILITY_MODES = ["fsync", "close"]
ROLES = {"nn": "namenode", "dn": "datanode", "s3": "gateway", "hd": "gateway", MOUNT: "mount"}
# Long runs would otherwise fill the disk with the replicas of deleted and overwritten data.
QUICK_DELETION = {"ASHLAR_NAMENODE__DELETE_GRACE": "1s", "ASHLAR_NAMENODE__DELETE_HOLDOFF": "1s"}
# See scripts/cluster.sh.
IS_CODED = bool(os.environ.get("ASHLAR_TEST_CODED"))
IS_ENCRYPTED = bool(os.environ.get("ASHLAR_TEST_ENCRYPTED"))
CODED_DATANODES = 4


def role_of(name: str) -> str:
    return ROLES.get(name) or ROLES[name[:2]]


def unmount(point: Path) -> None:
    # A mount that has failed or was stopped is gone already.
    subprocess.run(["umount", "--force", "--lazy", point], check=False, stderr=subprocess.DEVNULL)


class Cluster(ExitStack):
    """`nodes` namenodes, and by default as many datanodes, in a new directory. All processes are killed at the end of the `with` block.

    `variables` is added to the environment of servers, gateways and mounts. A `coded` cluster stores each block with 2+2, and the root
    directory of an `encrypted` one has the key `test`.
    """

    def __init__(
        self, ashlar: str, root: Path, nodes: int, durability: str = "fsync", keys: bool = False, datanodes: int = 0,
        *, variables: dict[str, str] = QUICK_DELETION, coded: bool = IS_CODED, encrypted: bool = IS_ENCRYPTED,
    ) -> None:
        super().__init__()
        self.ashlar = ashlar
        self.root = root
        self.client_config = root / "client.toml"
        self.durability = durability
        self.variables = dict(variables)
        self.point = root / MOUNT
        self.datanodes = max(datanodes or nodes, CODED_DATANODES if coded else 0)
        self.namenodes = [f"nn{number + 1}" for number in range(nodes)]
        self.servers = self.namenodes + [f"dn{number + 1}" for number in range(self.datanodes)]
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self._gateway_starters: dict[str, Callable[[], None]] = {}
        self._needs_coding = coded
        self._needs_root_key = encrypted
        subprocess.run([ashlar, "init", root, *self.layout(), *(["--keys"] if keys else [])], check=True, stdout=subprocess.DEVNULL)
        # Other users reach the mount through this directory.
        root.chmod(0o755)
        self.point.mkdir()
        self.callback(lambda: self.kill(*self.processes))
        if encrypted:
            self.use_master_key()

    def layout(self) -> list[str]:
        """Returns the options of `ashlar init` that give the servers their addresses."""
        # Each server has a second port for HTTP.
        return [f"--namenodes={len(self.namenodes)}", f"--datanodes={self.datanodes}", f"--ports={reserve_ports(2 * len(self.servers))}"]

    def launcher(self, name: str) -> list[str]:
        """Returns the words that precede the command of a process. Client commands have the name `client`."""
        return []

    def environment_of(self, name: str) -> dict[str, str]:
        return os.environ | self.variables

    def config_file(self, name: str) -> Path:
        return self.root / f"node-{name}.toml"

    def configure(self, changes: str | Table, *names: str) -> None:
        """Merges settings into the files of these servers, by default the namenodes. They apply after `restart`."""
        for name in names or self.namenodes:
            settings.write(self.config_file(name), settings.read(self.config_file(name)), changes)

    def act_as_superuser(self) -> None:
        """Gives client commands uid 0. This needs no root: the user who runs the namenodes may act as any user."""
        settings.write(self.client_config, settings.read(self.client_config), {"client": {"user": {"uid": 0, "gid": 0, "groups": []}}})

    def _client(self, arguments: tuple[str | Path, ...], variables: dict[str, str], **options: Any) -> subprocess.CompletedProcess[str]:
        environment = os.environ | {"ASHLAR_CONFIG": str(self.client_config)} | variables
        return subprocess.run([*self.launcher("client"), self.ashlar, *arguments], env=environment, check=False, capture_output=True, text=True, **options)

    def run(self, *arguments: str | Path, **environment: str) -> str:
        """Runs a client command, and returns its output. It has no timeout, since a benchmark can take hours."""
        done = self._client(arguments, environment)
        if done.returncode != 0:
            raise RuntimeError(f"{done.args} ended with status {done.returncode}:\n{done.stderr}")
        return done.stdout

    def attempt(self, *arguments: str | Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a client command, and accepts any exit status."""
        return self._client(arguments, {}, input=stdin, timeout=TIMEOUT)

    def json(self, *arguments: str | Path) -> Any:
        """Runs a command with `--json`, and returns its parsed output."""
        return json.loads(self.run(*arguments, "--json"))

    def access_key(self, user: str | int) -> tuple[str, str]:
        """Creates a permanent access key, and returns its id and secret."""
        key = self.json("admin", "key", "create", f"--user={user}")
        return key["access_key"], key["secret_key"]

    def shared_directory(self, path: str) -> str:
        """Creates a directory in which all users can create entries."""
        self.run("fs", "mkdir", "-p", path)
        self.run("fs", "chmod", "1777", path)
        return path

    def web_page(self, name: str = "nn1") -> str:
        """Returns the URL of a namenode's web page, without a final slash."""
        return "http://" + settings.read(self.config_file(name))["http"]["listen"]

    def use_master_key(self) -> Path:
        """Gives the namenodes a master key from their next start, unless they have one. Returns its file."""
        file = self.root / "master.key"
        if not file.exists():
            file.touch(mode=0o600)
            file.write_text(secrets.token_hex(32))
            self.configure({"namenode": {"encryption": {"master_key_file": file}}})
        return file

    def create_encryption_key(self, name: str) -> None:
        """Creates a named key that every user may choose."""
        self.run("admin", "encryption", "create", name, "--allow-everyone")

    def create_encrypted_directory(self, path: str, key: str) -> None:
        self.run("fs", "mkdir", "-p", path)
        self.run("admin", "policy", "set", "key", key, "--path", path)

    def status(self) -> dict[str, Any]:
        """Returns the output of `admin status`, whose exit code is not 0 for a degraded cluster."""
        return json.loads(self._client(("admin", "status", "--json"), {}).stdout or "{}")

    def findings(self, cause: str, text: str = "") -> list[dict[str, Any]]:
        """Returns the findings of `admin doctor` that have this cause, and `text` in their description."""
        findings = json.loads(self.attempt("admin", "doctor", "--json").stdout)
        return [finding for finding in findings if finding["cause"] == cause and text in finding["what"]]

    def wait_for_finding(self, cause: str, text: str = "") -> dict[str, Any]:
        return wait_until(f"doctor reports {cause} {text}", lambda: self.findings(cause, text))[0]

    def wait_for_no_finding(self, cause: str) -> None:
        wait_until(f"doctor stops reporting {cause}", lambda: not self.findings(cause))

    def leader(self) -> str:
        """Returns the name of the leader's process."""
        return f"nn{wait_until('a namenode leads', lambda: self.status().get('leader'))}"

    def log(self, name: str) -> Path:
        return self.root / f"{name}.log"

    def spawn(self, name: str, *arguments: str, program: str = "", environment: dict[str, str] | None = None) -> None:
        """Starts `ashlar` or another `program`, with its output in `log(name)`. `environment` replaces the whole environment."""
        command = [*self.launcher(name), program or self.ashlar, *arguments]
        with self.log(name).open("a") as log:
            self.processes[name] = subprocess.Popen(command, env=environment or self.environment_of(name), stdout=log, stderr=subprocess.STDOUT)

    def start_servers(self) -> None:
        """Starts the namenodes and datanodes that do not run."""
        for name in self.servers:
            if name not in self.processes:
                self.spawn(name, role_of(name), f"--config={self.config_file(name)}")

    def wait_for_health(self) -> None:
        def is_healthy() -> bool:
            self.check()
            status = self.status()
            return status.get("health") == "healthy" and status["datanodes"]["alive"] == self.datanodes

        wait_until("the cluster is healthy", is_healthy, timeout=600)

    def start(self) -> None:
        """Starts the servers that do not run, and waits until the cluster is healthy."""
        self.start_servers()
        self.wait_for_health()
        if self._needs_coding:
            self.run("admin", "class", "set", "STANDARD", "any:2+2")
        if self._needs_root_key:
            self.create_encryption_key("test")
            self.create_encrypted_directory("/", "test")
        self._needs_coding = self._needs_root_key = False

    def restart(self, *names: str) -> None:
        """Kills these servers or gateways, by default the namenodes, if they run. Starts them again, and waits until they serve."""
        restarted = names or self.namenodes
        self.kill(*(name for name in restarted if name in self.processes))
        self.start()
        for name in restarted:
            if name not in self.processes:
                self._gateway_starters[name]()

    def start_gateway(self, role: str, name: str, changes: str | Table = "", program: str = "", variables: dict[str, str] | None = None) -> str:
        """Starts a gateway with changed settings, by default on a free port. Returns its address, which `restart` keeps."""
        config = self.config_file(f"gateway-{name}")
        settings.write(config, settings.read(self.config_file(role)), {role: {"listen": f"127.0.0.1:{reserve_ports()}"}}, changes)

        def start() -> None:
            self.log(name).touch()
            offset = self.log(name).stat().st_size
            self.spawn(name, role, f"--config={config}", program=program, environment=self.environment_of(name) | (variables or {}))
            wait_until(f"the gateway {name} is ready", lambda: self.check() or b"is ready on" in self.log(name).read_bytes()[offset:])

        self._gateway_starters[name] = start
        start()
        return settings.read(config)[role]["listen"]

    def start_s3(self, changes: str | Table = "", name: str = "s3", **options: Any) -> str:
        """Starts an S3 gateway with the options of `start_gateway`. Returns its URL, with `http`."""
        return "http://" + self.start_gateway("s3", name, changes, **options)

    def start_hdfs(self, changes: str | Table = "", name: str = "hdfs") -> str:
        """Starts an HDFS gateway, and returns its address."""
        return self.start_gateway("hdfs", name, changes)

    def mount(self) -> Path:
        """Mounts the cluster for all users. Needs root."""
        return self.mount_at(self.point, f"--config={self.client_config}", "-o", f"allow_other,durability={self.durability}")

    def mount_at(self, point: Path, *arguments: str, **options: Any) -> Path:
        """Runs `ashlar mount` with the options of `spawn`. The name of the directory is also that of the process."""
        point.mkdir(exist_ok=True)
        entry = f" {point.resolve()} "
        if point != self.point:
            self.callback(unmount, point)
        self.spawn(point.name, "mount", "--foreground", *arguments, str(point), **options)
        # `is_mount` would need access to the mount, which may belong to another user.
        wait_until(f"{point} is mounted", lambda: self.check() or entry in Path("/proc/self/mounts").read_text().replace("\\040", " "))
        return point

    def stop(self, *names: str) -> list[int]:
        """Stops these processes with SIGTERM, one after the other, and returns their exit statuses."""
        statuses = []
        for name in names:
            self.processes[name].terminate()
            statuses.append(self.processes[name].wait(TIMEOUT))
            self.kill(name)
        return statuses

    def kill(self, *names: str) -> None:
        """Sends SIGKILL to all these processes before it waits for any of them. Of the mounts, only that of `mount` is unmounted."""
        killed = [self.processes.pop(name) for name in names]
        for process in killed:
            process.kill()
        if MOUNT in names:
            unmount(self.point)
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
