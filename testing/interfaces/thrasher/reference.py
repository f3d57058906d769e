"""The oracle: a tree on a local file system, changed by the same users as the cluster."""

import glob
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .interfaces.base import Dialect, Writer
from .interfaces.posix import Posix
from .tree import SNAPSHOTS, Entry, Tree, is_within, join, name_of, parent, scan_local
from .users import OWNER, User
from .world import World


class Reference:
    def __init__(self, world: World) -> None:
        self.directory = Path(tempfile.mkdtemp(dir=world.directory))
        self.root = self.directory / "present"
        self.snapshots = self.directory / SNAPSHOTS
        for directory, mode in ((self.directory, 0o755), (self.root, 0o777), (self.snapshots, 0o755)):
            directory.mkdir(exist_ok=True)
            directory.chmod(mode)
        os.chown(self.root, OWNER.uid, OWNER.gid)

    def local(self, path: str) -> str:
        return f"{self.directory if is_within(path, SNAPSHOTS) else self.root}/{path}"

    def scan(self) -> Tree:
        return scan_local(self.root)

    def scan_snapshots(self) -> Tree:
        return scan_local(self.directory, SNAPSHOTS)

    def set_attributes(self, path: str, entry: Entry) -> None:
        os.chown(self.local(path), entry.uid, entry.gid)
        os.chmod(self.local(path), entry.mode)

    def separate(self, path: str) -> None:
        """Replaces one name of a file that has several with a copy."""
        status = os.stat(self.local(path))
        if status.st_nlink > 1:
            copy = self.directory / "separated"
            shutil.copy2(self.local(path), copy)
            os.chown(copy, status.st_uid, status.st_gid)
            os.chmod(copy, status.st_mode)
            os.replace(copy, self.local(path))


class ReferenceClient(Posix):
    """Performs calls on the reference, with the meaning that they have in a dialect."""

    def __init__(self, world: World, reference: Reference, user: User, dialect: Dialect) -> None:
        super().__init__(world, str(reference.root), user)
        self._reference = reference
        self._dialect = dialect
        self.requested = dialect

    def absolute(self, path: str) -> str:
        return self._reference.local(path)

    def sync(self, descriptor: int) -> None:
        """The reference need not be durable."""

    @contextmanager
    def _creating(self, method: str, path: str) -> Iterator[None]:
        process_umask = os.umask(self._dialect.fixed_umask or 0)
        if self._dialect.fixed_umask is None:
            os.umask(process_umask)
        try:
            if method in self._dialect.creates_parents:
                with self.user.acting():
                    # Clients follow links first, and then create the parents that are missing.
                    os.makedirs(os.path.dirname(os.path.realpath(self.absolute(path))), exist_ok=True)
            yield
        finally:
            os.umask(process_umask)

    def write(self, path: str, data: bytes) -> None:
        with self._creating("write", path):
            if not self._dialect.replaces_files:
                super().write(path, data)
                return
            if os.path.islink(self.absolute(path)):
                path = join(parent(path), os.readlink(self.absolute(path)))
            temporary = join(parent(path), "temporary")
            super().write(temporary, data)
            try:
                super().move(temporary, path)
            except OSError:
                os.unlink(self.absolute(temporary))
                raise

    def open_writer(self, path: str) -> Writer:
        self.write(path, b"")
        return super().open_writer(path)

    def usage(self, path: str) -> int:
        return sum(self.usage(join(path, name)) if size is None else size for name, size in self.listing(path).items())

    def mkdir(self, path: str) -> None:
        with self._creating("mkdir", path):
            super().mkdir(path)

    def remove(self, path: str) -> None:
        for name in self._expand(path):
            super().remove(name)

    def move(self, source: str, target: str) -> None:
        for name in self._expand(source):
            with self._creating("move", target):
                super().move(name, self._destination(name, target))

    def copy(self, source: str, target: str) -> None:
        for name in self._expand(source):
            with self._creating("copy", target):
                super().copy(name, self._destination(name, target))

    def copy_file(self, source: str, target: str) -> None:
        self.write(target, self.read(source))

    def link(self, source: str, target: str) -> None:
        super().link(source, self._destination(source, target))

    def _expand(self, path: str) -> list[str]:
        """Returns the matches of a pattern. An existing name is not a pattern."""
        if not self._dialect.expands_patterns or os.path.lexists(self.absolute(path)):
            with self.user.acting():
                os.lstat(self.absolute(path))
            return [path]
        return sorted(glob.glob(path, root_dir=self.root)) or [path]

    def _destination(self, source: str, target: str) -> str:
        is_entered = self._dialect.enters_directories and os.path.isdir(self.absolute(target))
        return join(target.rstrip("/"), name_of(source)) if is_entered else target
