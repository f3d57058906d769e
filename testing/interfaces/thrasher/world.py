"""The cluster, gateways and mounts that trials share."""

import gc
import itertools
import os
import re
import subprocess
import tempfile
import tomllib
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from enum import StrEnum, auto
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import fsspec
from harness import settings
from harness.cluster import Cluster, unmount
from harness.issuer import Issuer
from harness.ports import reserve_ports
from harness.releases import LAST_RELEASE, RELEASE_0_3, released_program
from harness.wait import wait_until

from .logins import Logins
from .relay import Relay, http2_frames, tls_records
from .users import OWNER, ROOT, USERS, User

# Three datanodes are the fewest that can store a stripe.
DATANODES = 3
REPLICATION = 2
KEYS = "keys"
IN_NAMENODE = "in-namenode"
SIGN_ON = "sign-on"
SETTINGS = {
    "ASHLAR_NAMENODE__REPLICATION": str(REPLICATION),
    # Files of a few MiB then have several blocks.
    "ASHLAR_NAMENODE__BLOCK_SIZE": "1MiB",
    # Open readers rely on the grace period.
    "ASHLAR_NAMENODE__DELETE_GRACE": "10m",
    # The check of the space may follow a restart of the namenode.
    "ASHLAR_NAMENODE__DELETE_HOLDOFF": "1s",
    "ASHLAR_NAMENODE__CODING_INTERVAL": "1s",
    "ASHLAR_NAMENODE__TTL_INTERVAL": "1s",
    # Compaction would make the number of extents depend on the time.
    "ASHLAR_NAMENODE__COMPACTION_INTERVAL": "1d",
    "ASHLAR_DATANODE__DIRECT_WRITES": "false",
}


class Credential(StrEnum):
    """How a client proves its user in a cluster with single sign-on."""

    KEY = auto()
    LOGIN = auto()
    TOKEN_FILE = auto()


def http_get(address: str, path: str) -> str:
    with closing(HTTPConnection(address, timeout=90)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        if response.status != 200:
            raise HTTPException(f"{address}{path} returned {response.status}")
        return response.read().decode()


def is_serving(gateway: str) -> bool:
    try:
        http_get(gateway, "/-/health")
    except (OSError, HTTPException):
        return False
    return True


class World(Cluster):
    """A cluster whose gateways and mounts start when an interface first needs them."""

    def __init__(self, ashlar: str, directory: Path, memory: Path, has_keys: bool, hdfs_in_namenode: bool, has_sign_on: bool) -> None:
        super().__init__(ashlar, memory / "cluster", nodes=1, keys=has_keys, datanodes=DATANODES, variables=SETTINGS)
        self.has_keys = has_keys
        self.hdfs_in_namenode = hdfs_in_namenode
        self.logins = Logins(ashlar, directory, self.enter_context(Issuer())) if has_sign_on else None
        # The files that a mount has opened beyond the end of a scan.
        self.opened_ahead = 0
        self._operations_before_restart: Counter[str] = Counter()
        self.directory = directory
        self._numbers = itertools.count()
        self._relays: dict[str, Relay] = {}
        self.callback(lambda: [relay.close() for relay in self._relays.values()])
        self._addresses: dict[str, str] = {}
        self._file_systems: dict[Path, fsspec.AbstractFileSystem] = {}
        # A file system ends its session when it is collected, and would wait for a cluster that has stopped.
        self.callback(gc.collect)
        self.callback(self._file_systems.clear)
        self._keys: dict[User, tuple[str, str]] = {}
        self._encryption_keys: set[str] = set()
        self._namenode = re.findall(r"127\.0\.0\.1:\d+", (self.root / "client.toml").read_text())[0]

    def conditions(self) -> list[str]:
        """Returns the properties of the cluster, by the names of their options."""
        return [name for name, is_set in ((KEYS, self.has_keys), (IN_NAMENODE, self.hdfs_in_namenode), (SIGN_ON, self.logins)) if is_set]

    def environment_of(self, name: str) -> dict[str, str]:
        return super().environment_of(name) | self.environment(ROOT)

    def start(self) -> None:
        # The reference file system has the permissions of POSIX.
        gateway = self.root / "node-hdfs.toml"
        gateway.write_text(gateway.read_text().replace("hadoop_permissions = true\n", ""))
        if self.logins:
            namenode = self.root / "node-nn1.toml"
            settings.write(namenode, namenode.read_text(), *self.logins.namenode_settings())
        self.use_master_key()
        if not self.hdfs_in_namenode:
            super().start()
            return
        address = f"127.0.0.1:{reserve_ports()}"
        section = tomllib.loads((self.root / "node-hdfs.toml").read_text())["hdfs"] | {"in_namenode": True, "listen": address}
        self.configure({"hdfs": section})
        super().start()
        wait_until("the gateway of the namenode is ready", lambda: self.check() or is_serving(address))
        self._addresses["hdfs"] = address

    def restart_namenode(self) -> None:
        """Kills the only namenode, and waits until it leads a healthy cluster again."""
        self._operations_before_restart = self.operations()
        self.kill("nn1")
        super().start()

    def restart_gateway(self, role: str) -> None:
        process = self.processes[role].pid
        self.kill(role)
        self.end_sessions(process)
        self._gateway_starters[role]()

    def end_sessions(self, process: int) -> None:
        for session in self.json("admin", "session", "ls"):
            if session["client"].endswith(f" pid {process}"):
                self.run("admin", "session", "end", "--yes", str(session["session"]))

    def add_users(self) -> None:
        for user in USERS.values():
            if user != ROOT or self.logins:
                self.run("admin", "user", "add", user.name, f"--uid={user.uid}", f"--gid={user.gid}")
            if self.logins:
                self.run(*self.logins.trust_arguments(user))
                self.logins.prepare(user, settings.read(self.root / "client.toml"))

    def ensure_encryption_keys(self, names: tuple[str, ...]) -> None:
        for name in names:
            if name not in self._encryption_keys:
                self.create_encryption_key(name)
                self._encryption_keys.add(name)

    def operations(self) -> Counter[str]:
        """Returns the numbers of successful operations, from the metrics of the namenode."""
        address = tomllib.loads((self.root / "node-nn1.toml").read_text())["http"]["listen"]
        series = re.findall(r'(?m)^ashlar_namenode_operations_total\{operation="(\w+)",result="ok"\} (\d+)$', http_get(address, "/metrics"))
        return self._operations_before_restart + Counter({operation: int(count) for operation, count in series})

    def feature_counts(self) -> dict[str, int]:
        """Returns how often the mounts have used the features that they enable by themselves."""
        operations = self.operations()
        return {"lock delegations": operations["DelegateLocks"], "journals": operations["OpenJournal"], "files opened ahead": self.opened_ahead}

    def new_name(self) -> str:
        return f"trial-{next(self._numbers)}"

    def create_bucket(self) -> str:
        """Returns the directory of a new bucket, in which all users can write."""
        name = self.new_name()
        self.run("object", "mb", name, ASHLAR_CONFIG=str(self.config(OWNER, credential=Credential.KEY)))
        self.observer.chmod(f"/s3/{name}", 0o777)
        return f"/s3/{name}"

    def relay(self, name: str) -> Relay:
        if name not in self._relays:
            self._relays[name] = Relay(int(self._namenode.rpartition(":")[2]), tls_records if self.has_keys else http2_frames)
        return self._relays[name]

    def environment(self, user: User) -> dict[str, str]:
        """Returns the variables with which a command finds the login of the user."""
        return {"XDG_STATE_HOME": str(self.logins.people[user].state.parent)} if self.logins else {}

    def config(self, user: User, relay: Relay | None = None, credential: Credential = Credential.LOGIN) -> Path:
        """Returns the configuration of a client that acts as the user."""
        address = relay.address if relay else self._namenode
        path = self.root / f"client-{user.name}-{credential}-{address}.toml"
        if not path.exists():
            path.touch(0o600)
            path.write_text(self._identity(user, credential).replace(self._namenode, address))
        return path

    def _identity(self, user: User, credential: Credential) -> str:
        """Returns a configuration with a credential of the user, or without keys one that claims to be the user."""
        if not self.has_keys:
            return f'namenodes = ["{self._namenode}"]\n[client]\nuser = {{ uid = {user.uid}, gid = {user.gid} }}\n'
        if self.logins and user != ROOT and credential != Credential.KEY:
            return self.logins.config_text(user, credential == Credential.TOKEN_FILE)
        # Only the key of the cluster may define storage classes.
        return (self.root / "client.toml" if user == ROOT else self._key_file(user.name, f"--user={user.name}")).read_text()

    def _key_file(self, name: str, *options: str) -> Path:
        path = self.root / f"key-{name}.toml"
        if not path.exists():
            self.run("admin", "key", "create", f"--client-file={path}", *options)
        return path

    def file_system(self, user: User, relay: Relay | None = None) -> fsspec.AbstractFileSystem:
        # This process has one home directory for all users.
        config = self.config(user, relay, Credential.TOKEN_FILE)
        if config not in self._file_systems:
            self._file_systems[config] = fsspec.filesystem("ashlar", config=str(config), skip_instance_cache=True)
        return self._file_systems[config]

    @property
    def observer(self) -> fsspec.AbstractFileSystem:
        """The client with which trials read the state of the cluster."""
        return self.file_system(ROOT)

    def s3_credentials(self, user: User) -> tuple[str, ...]:
        if self.logins:
            return self.logins.temporary_credentials(user, self.gateway("s3", self.relay("s3")))
        if user not in self._keys:
            self._keys[user] = self.access_key(user.name)
        return self._keys[user]

    def gateway(self, role: str, relay: Relay | None = None) -> str:
        """Returns the address of the gateway `s3` or `hdfs`."""
        if role not in self._addresses:
            self._addresses[role] = self.start_gateway(role, role, {"namenodes": [relay.address if relay else self._namenode]})
        return self._addresses[role]

    def clear_losses(self, mounts: str = "mount-*/") -> None:
        """Takes the error with which a mount reports lost data to the next `fsync`, so that it does not reach another trial."""
        for point in self.root.glob(mounts):
            descriptor = os.open(point, os.O_RDONLY)
            with suppress(OSError):
                os.fsync(descriptor)
            os.close(descriptor)

    def mount_point(self, name: str, *arguments: str, program: str = "", can_sign_in: bool = True) -> Path:
        """Returns the directory of the mount of this name. The first call starts it, with further arguments of `ashlar mount`."""
        point = self.root / f"mount-{name}"
        if point.name not in self.processes:
            config = self._host_config(can_sign_in)
            # The kernel's caches follow other clients with a delay, which would make a step's result depend on the time.
            options = "allow_other,attr_timeout=0s"
            self.mount_at(point, f"--config={config}", "-o", options, *arguments, program=program)
        return point

    def _host_config(self, can_sign_in: bool) -> Path:
        """Returns the configuration of a mount for all users."""
        if self.logins and can_sign_in:
            path = self.root / "host-token.toml"
            path.write_text(self.logins.config_text(ROOT, has_token_file=True))
            return path
        return self._key_file("host", "--user=0", "--acts-for=all") if self.has_keys else self.root / "client.toml"

    def personal_mount(self, user: User) -> Path:
        """Returns the directory of a mount that has the login of a user."""
        point = self.root / f"personal-{user.name}"
        if point.name not in self.processes:
            self.mount_at(point, f"--config={self.config(user)}", environment=self.environment_of(point.name) | self.environment(user))
        return point


@contextmanager
def running_world(ashlar: str, has_keys: bool = False, hdfs_in_namenode: bool = False, has_sign_on: bool = False) -> Iterator[World]:
    # A build would exceed the deadline of the step that first needs the program.
    for release in (LAST_RELEASE, RELEASE_0_3):
        released_program(release)
    # The groups of root would count for every user.
    os.setgroups([])
    os.umask(0o022)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        # No trial loses power, so none needs to wait for a disk.
        memory = directory / "memory"
        subprocess.run(["mount", "--mkdir", "--types=tmpfs", "--options=size=32g,mode=755", "tmpfs", memory], check=True)
        stack.callback(unmount, memory)
        world = stack.enter_context(World(ashlar, directory, memory, has_keys or has_sign_on, hdfs_in_namenode, has_sign_on))
        world.directory.chmod(0o755)
        world.start()
        world.shared_directory("/s3")
        world.add_users()
        yield world
