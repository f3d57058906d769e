"""A cluster with keys, its gateways, and the people who sign in to it."""

import itertools
import os
import tempfile
import urllib.request
from pathlib import Path
from typing import Any

from harness import settings
from harness.cluster import Cluster
from harness.person import Person
from harness.settings import Table
from harness.wait import TIMEOUT


class Deployment(Cluster):
    """The processes `nn1`, `dn1` and so on, in a new directory `root`. `start` starts those that do not run, and `kill` ends some.

    `namenode_settings` is merged into the file of each namenode, and `environment` is added for namenodes.
    """

    def __init__(self, namenode_settings: str | Table = "", namenodes: int = 1, datanodes: int = 1, environment: dict[str, str] | None = None) -> None:
        directory = Path(tempfile.mkdtemp())
        directory.chmod(0o755)
        super().__init__(os.environ["ASHLAR"], directory / "c", namenodes, keys=True, datanodes=datanodes, variables={})
        self.directory = directory
        self.environment = environment or {}
        self._numbers = itertools.count(1)
        self.configure(namenode_settings)

    def environment_of(self, name: str) -> dict[str, str]:
        return super().environment_of(name) | (self.environment if name in self.namenodes else {})

    def metrics(self, name: str = "nn1") -> dict[str, float]:
        """Returns the series of a namenode, by their names with labels."""
        with urllib.request.urlopen(f"{self.web_page(name)}/metrics", timeout=TIMEOUT) as response:
            lines = response.read().decode().splitlines()
        return {series: float(value) for series, _, value in (line.rpartition(" ") for line in lines if line and not line.startswith("#"))}

    def start_s3(self, changes: str | Table = "", name: str = "s3", **options: Any) -> str:
        """Starts an S3 gateway, below whose root all users can create buckets."""
        self.shared_directory("/s3")
        return super().start_s3(changes, name, **options)

    def person(self, changes: str | Table = "") -> Person:
        """Returns a person with an empty home directory, whose configuration has no credentials unless `changes` adds some."""
        home = self.directory / f"home{next(self._numbers)}"
        home.mkdir()
        admin = settings.read(self.root / "client.toml")
        settings.write(home / "client.toml", {key: admin[key] for key in ("namenodes", "cluster_key")}, changes)
        return Person(self.ashlar, home)

    def pod(self, token: str, changes: str | Table = "") -> Person:
        """Returns a client with `token_file`. `Person.write_token` replaces the token."""
        pod = self.person(changes)
        pod.write_token(token)
        settings.write(pod.config, settings.read(pod.config), {"credentials": {"token_file": pod.token_file}})
        return pod

    def key_holder(self, user: str) -> Person:
        """Returns a client with a new permanent key of a user."""
        holder = self.person()
        holder.config.unlink()
        self.run("admin", "key", "create", f"--user={user}", f"--client-file={holder.config}")
        return holder

    def mount_as(self, person: Person, *arguments: str) -> Path:
        """Mounts the cluster with further arguments of `ashlar mount`. The name of the directory is also that of the process."""
        return self.mount_at(self.directory / f"mount{next(self._numbers)}", *arguments, environment=person.environment)
