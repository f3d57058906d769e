"""The suites of .config/suites.toml, and their files in the checkout, which is the working directory."""

import hashlib
import subprocess
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

CATALOG = Path(".config/suites.toml")
DAY_SECONDS = 24 * 3600


@dataclass(frozen=True)
class Suite:
    """A table of the catalog, which describes the fields."""

    name: str
    seconds: int
    tests: str = ""
    check: str = ""
    paths: Sequence[str] = ()
    needs: Sequence[str] = ()
    tools: Sequence[str] = ()
    builds: Sequence[str] = ()
    alone: bool = False

    @property
    def runs_alone(self) -> bool:
        return self.alone or bool(self.check)

    @property
    def cost(self) -> int:
        """Returns the seconds that the suite adds to a run, which has two suites at a time."""
        return self.seconds if self.runs_alone else self.seconds // 2


def load_suites() -> dict[str, Suite]:
    return {name: Suite(name, **table) for name, table in tomllib.loads(CATALOG.read_text())["suites"].items()}


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], check=True, stdout=subprocess.PIPE, text=True, errors="surrogateescape").stdout


def files(paths: Sequence[str]) -> list[Path]:
    """Returns the files that match the pathspecs, committed or not."""
    names = git("ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *paths).split("\0") if paths else []
    return sorted(path for path in map(Path, names) if path.is_file())


def digest(suite: Suite) -> str:
    """Returns a hash of the suite's files. Unlike a commit, it means the same in another clone and after a rebase."""
    total = hashlib.sha256(suite.tests.encode())
    for path in files(suite.paths):
        total.update(bytes(path) + b"\0" + hashlib.sha256(path.read_bytes()).digest())
    return total.hexdigest()


def changed_recently(suite: Suite) -> bool:
    """Returns whether the suite's files changed in the day before the last commit, or since."""
    since = int(git("log", "-1", "--format=%ct")) - DAY_SECONDS
    return bool(git("rev-list", "-1", f"--max-age={since}", "HEAD", "--", *suite.paths) or git("status", "--porcelain", "--", *suite.paths))
