"""A primary cluster with its master key in Vault, its standby, and the interfaces through which the search for faults of keys acts."""

import os
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

import boto3
import fsspec
from botocore.config import Config
from botocore.exceptions import ClientError
from harness.wait import TIMEOUT, wait_until
from keyed_cluster import KeyedCluster, key_file
from vault import Vault, VaultProxy

UIDS = {"root": 0, "ann": 1001}
# The keys of a cluster that the search does not change stay in memory during an outage, and are read again after a restart.
SETTINGS = {"refresh_interval": "24h"}


class Refused(Exception):
    """An interface has returned an error."""


@dataclass(frozen=True)
class Actor:
    user: str
    interface: str


class KeyWorld(ExitStack):
    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.directory = directory
        vault = self.enter_context(Vault(directory))
        vault.start()
        self.proxy = self.enter_context(VaultProxy(vault))
        self.proxy.start()
        self.encryption = {"vault": self.proxy.create_key()} | SETTINGS
        self.primary = self.enter_context(KeyedCluster({"namenode": {"encryption": self.encryption, "replication": 1}}, namenodes=3))
        self.standby = self.enter_context(KeyedCluster({"namenode": {"encryption": key_file(directory / "master.key"), "replication": 1}}))
        for cluster in self.primary, self.standby:
            cluster.start()
            wait_until("the key s3 exists", cluster.named_keys, TIMEOUT)
        self.primary.run("admin", "user", "add", "ann", f"--uid={UIDS['ann']}")
        self.configs = {"root": self.primary.client_config, "ann": self.primary.key_holder("ann").config}
        self.files = {user: self.connect(config) for user, config in self.configs.items()}
        self.standby_files = self.connect(self.standby.client_config)
        # A file system ends its session when it is collected, and would wait for a cluster that has stopped.
        self.callback(self.files.clear)
        self.callback(delattr, self, "standby_files")
        endpoint, no_retries = self.primary.start_s3(), Config(retries={"total_max_attempts": 1}, proxies={})
        self.s3: dict[str, Any] = {}
        for user, uid in UIDS.items():
            access, secret = self.primary.access_key(uid)
            self.s3[user] = boto3.client("s3", "us-east-1", endpoint_url=endpoint, aws_access_key_id=access, aws_secret_access_key=secret, config=no_retries)
        # The kernel's caches follow other clients with a delay.
        self.mount = self.primary.mount_at(self.primary.directory / "point", f"--config={self.configs['root']}", "-o", "allow_other,attr_timeout=0s")

    @staticmethod
    def connect(config: Path) -> Any:
        return fsspec.filesystem("ashlar", config=str(config), skip_instance_cache=True)

    def run(self, user: str, *arguments: str | Path, stdin: bytes = b"") -> str:
        """Runs `ashlar` on the primary."""
        return self._execute([self.primary.ashlar, *arguments], stdin, env=os.environ | {"ASHLAR_CONFIG": str(self.configs[user])})

    def _in_mount(self, user: str, program: str, *paths: str, stdin: bytes = b"") -> None:
        options = {"user": UIDS[user], "group": UIDS[user], "extra_groups": []}
        self._execute([*program.split(), *(f"{self.mount}{path}" for path in paths)], stdin, **options)

    @staticmethod
    def _execute(command: list[str | Path], stdin: bytes, **options: Any) -> str:
        done = subprocess.run(command, input=stdin, capture_output=True, check=False, timeout=10 * TIMEOUT, **options)
        if done.returncode != 0:
            raise Refused((done.stdout[-2000:] + done.stderr).decode(errors="replace"))
        return done.stdout.decode(errors="replace")

    def _dispatch(self, actor: Actor, **calls: Callable[[], object]) -> None:
        try:
            calls[actor.interface]()
        except (OSError, ClientError) as error:
            raise Refused(repr(error)) from error

    def put(self, actor: Actor, path: str, content: bytes, key: str | None) -> None:
        """Stores a file. Only the command line and S3 can choose its key."""
        user = actor.user
        headers = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": key} if key else {}
        self._dispatch(
            actor,
            cli=lambda: self.run(user, "fs", "put", *([f"--key={key}"] if key else []), "-", path, stdin=content),
            s3=lambda: self.s3[user].put_object(**object_at(path), Body=content, Metadata={"kind": "sample"}, **headers),
            python=lambda: self.files[user].pipe(path, content),
            mount=lambda: self._in_mount(user, "tee", path, stdin=content),
        )

    def move(self, actor: Actor, source: str, target: str) -> None:
        user = actor.user
        self._dispatch(
            actor,
            cli=lambda: self.run(user, "fs", "mv", source, target),
            s3=lambda: self.s3[user].rename_object(**object_at(target), RenameSource=quote(source.removeprefix("/s3"))),
            python=lambda: self.files[user].mv(source, target),
            mount=lambda: self._in_mount(user, "mv --no-target-directory", source, target),
        )

    def copy(self, actor: Actor, source: str, target: str) -> None:
        user = actor.user
        self._dispatch(
            actor,
            cli=lambda: self.run(user, "fs", "cp", source, target),
            s3=lambda: self.s3[user].copy_object(**object_at(target), CopySource=object_at(source)),
            python=lambda: self.files[user].copy(source, target),
            mount=lambda: self._in_mount(user, "cp", source, target),
        )

    def replace_metadata(self, user: str, path: str) -> None:
        change = {"CopySource": object_at(path), "MetadataDirective": "REPLACE", "ContentType": "text/plain"}
        self._dispatch(Actor(user, "s3"), s3=lambda: self.s3[user].copy_object(**object_at(path), **change))


def object_at(path: str) -> dict[str, str]:
    _, _, bucket, key = path.split("/", 3)
    return {"Bucket": bucket, "Key": key}
