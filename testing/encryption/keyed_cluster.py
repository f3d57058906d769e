"""A cluster whose master keys a test changes."""

import secrets
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from harness.deployment import Deployment
from harness.settings import Table
from harness.wait import TIMEOUT, wait_until

# One file is inline, and the other has a block.
SAMPLES = {"small": "inline content", "large": "content of a block " * 2000}


def write_secret(path: Path, text: str) -> Path:
    """Replaces a private file atomically."""
    new = path.with_suffix(".new")
    new.touch(mode=0o600)
    new.write_text(text + "\n")
    return new.rename(path)


def key_file(path: Path) -> Table:
    """Creates a master key, and returns its settings."""
    return {"master_key_file": write_secret(path, secrets.token_hex(32))}


class KeyedCluster(Deployment):
    def encryption(self, *arguments: str) -> str:
        return self.run("admin", "encryption", *arguments)

    def named_keys(self) -> dict[str, Any]:
        return {key["name"]: key for key in self.json("admin", "encryption", "ls")}

    def master_keys(self) -> set[str]:
        return {name for key in self.named_keys().values() for name in key["master_keys"]}

    def refusal(self, *arguments: str | Path) -> str:
        """Runs a command that must fail, and returns its output."""
        done = self.attempt(*arguments, stdin="input")
        assert done.returncode != 0, done
        return done.stdout + done.stderr

    def restart_with(self, encryption: Table | None, *names: str) -> None:
        """Kills these namenodes, by default all, and starts them with other master keys. The cluster need not become healthy."""
        self.kill(*(name for name in names or self.namenodes if name in self.processes))
        for table in (None, encryption):
            self.configure({"namenode": {"encryption": table}}, *names)
        self.start_servers()
        wait_until("the cluster serves", lambda: self.check() or self.attempt("fs", "ls", "/").returncode == 0, TIMEOUT)

    def fill(self, name: str) -> None:
        """Creates a key, and a directory of the same name with the samples."""
        wait_until("the key s3 exists", lambda: "s3" in self.named_keys(), TIMEOUT)
        self.encryption("create", name)
        self.create_encrypted_directory(f"/{name}", name)
        self.write_samples(f"/{name}/")

    def write_samples(self, prefix: str) -> None:
        for name, content in SAMPLES.items():
            done = self.attempt("fs", "put", "-", prefix + name, stdin=content)
            assert done.returncode == 0, done.stderr

    def check_samples(self, prefix: str) -> None:
        assert self.run("fs", "cat", *(prefix + name for name in SAMPLES)) == "".join(SAMPLES.values())

    def check_refused(self, prefix: str, message: str) -> None:
        for name in SAMPLES:
            done = self.attempt("fs", "cat", prefix + name)
            assert (done.returncode, done.stdout) == (1, "") and message in done.stderr, done
        assert message in self.refusal("fs", "put", "-", prefix + "refused")

    def is_ready(self, name: str) -> bool:
        """Returns the result of the readiness probe of a namenode."""
        try:
            urllib.request.urlopen(f"{self.web_page(name)}/livez?ready=1", timeout=TIMEOUT).close()
        except urllib.error.URLError:
            return False
        return True

    def wait_for_gauges(self, **values: int) -> None:
        expected = {f"ashlar_namenode_{name}": value for name, value in values.items()}
        wait_until(f"the metrics have {values}", lambda: expected.items() <= self.metrics().items(), TIMEOUT)
