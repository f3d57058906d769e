"""`ashlar fs`."""

import errno
import json
import os
import subprocess
import tempfile
from pathlib import Path

from ..tree import name_of
from ..users import User
from ..world import World
from .base import Dialect, Interface, Listing, acl_entry

ERRORS = {
    "permission denied": errno.EACCES,
    "quota exceeded": errno.EDQUOT,
    "violated the protocol": errno.EIO,
    "internal error": errno.EIO,
    "panicked": errno.EIO,
}


def command_error(output: str) -> OSError:
    return OSError(next((code for text, code in ERRORS.items() if text in output), errno.EINVAL), output.strip())


class CommandLine(Interface):
    dialect = Dialect(enters_directories=True, expands_patterns=True, reads_before_appending=True)

    def __init__(self, world: World, root: str, user: User) -> None:
        super().__init__(world, root, user)
        self.program = world.ashlar
        self.relay = world.relay("cli")

    def config(self) -> Path:
        return self.world.config(self.user, self.relay)

    def run(self, *arguments: str, data: bytes = b"") -> bytes:
        """Runs a command of `ashlar`, and returns its output."""
        process = self.start(*arguments)
        output, errors = process.communicate(data)
        if process.returncode != 0:
            raise command_error(os.fsdecode(errors))
        return output

    def start(self, *arguments: str) -> subprocess.Popen[bytes]:
        environment = self.world.environment(self.user) | {"ASHLAR_CONFIG": str(self.config())}
        return subprocess.Popen([self.program, *arguments], env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def accepts(self, method: str, paths: tuple[str, ...], sizes: Listing) -> bool:
        # Both commands create a missing file, or ignore it.
        return method not in ("append", "truncate") or paths[0] in sizes

    def read(self, path: str) -> bytes:
        with tempfile.TemporaryDirectory() as directory:
            self.run("fs", "get", self.absolute(path), f"{directory}/file")
            return Path(directory, "file").read_bytes()

    def write(self, path: str, data: bytes) -> None:
        self.run("fs", "put", "--force", "--no-target-directory", "-", self.absolute(path), data=data)

    def append(self, path: str, data: bytes) -> None:
        self.run("fs", "append", "-", self.absolute(path), data=data)

    def truncate(self, path: str, size: int) -> None:
        self.run("fs", "truncate", f"--size={size}", self.absolute(path))

    def listing(self, path: str) -> Listing:
        entries = json.loads(self.run("fs", "ls", "--json", self.absolute(path)))
        paths = [os.fsdecode(bytes.fromhex(entry["path_hex"])) if "path_hex" in entry else entry["path"] for entry in entries]
        return {name_of(path): None if entry["kind"] == "directory" else entry["length"] for path, entry in zip(paths, entries, strict=True)}

    def usage(self, path: str) -> int:
        return int(json.loads(self.run("fs", "du", "-s", "--json", self.absolute(path)))[0]["bytes"])

    def mkdir(self, path: str) -> None:
        self.run("fs", "mkdir", self.absolute(path))

    def remove(self, path: str) -> None:
        self.run("fs", "rm", "--recursive", "--skip-trash", self.absolute(path))

    def move(self, source: str, target: str) -> None:
        self.run("fs", "mv", "--force", self.absolute(source), self.absolute(target))

    def copy(self, source: str, target: str) -> None:
        self.run("fs", "cp", "--recursive", "--force", self.absolute(source), self.absolute(target))

    def link(self, source: str, target: str) -> None:
        self.run("fs", "ln", self.absolute(source), self.absolute(target))

    def symlink(self, path: str, target: str) -> None:
        self.run("fs", "ln", "-s", "--", target, self.absolute(path))

    def chmod(self, path: str, mode: int) -> None:
        self.run("fs", "chmod", f"{mode:05o}", self.absolute(path))

    def grant(self, path: str, user: User, permissions: str, is_default: bool = False) -> None:
        self.run("fs", "setfacl", "-m", acl_entry(user.uid, permissions, is_default), self.absolute(path))

    def create_snapshot(self, name: str) -> None:
        self.run("fs", "snapshot", "create", self.root, name)

    def delete_snapshot(self, name: str) -> None:
        self.run("fs", "snapshot", "rm", "--yes", self.root, name)
