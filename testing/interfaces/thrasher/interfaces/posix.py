"""System calls on a directory of this machine: the common part of the mounts and the reference."""

import errno
import os
import stat
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from ..racer import PUNCH_HOLE, fallocate
from ..tree import is_within, join
from ..users import User
from .base import Dialect, Interface, Listing, Pieces, Reader, Visibility, Writer, acl_entry

CREATE = os.O_WRONLY | os.O_CREAT | os.O_TRUNC


def write_all(descriptor: int, data: bytes) -> None:
    view = memoryview(data)
    while view:
        view = view[os.write(descriptor, view) :]


def read_from(descriptor: int, size: int) -> bytes:
    with open(descriptor, "rb", buffering=0, closefd=False) as file:
        return file.read(size)


class Posix(Interface):
    dialect = Dialect(
        replaces_files=False, writes_atomically=False, keeps_data_after=(errno.EBUSY, errno.EDQUOT), reads_in_place=True, writes_behind_links=True
    )
    # The dialect whose modes new files and directories request.
    requested = dialect

    def open(self, path: str, flags: int) -> int:
        with self.user.acting():
            return os.open(self.absolute(path), flags, self.requested.file_mode)

    @contextmanager
    def opened(self, path: str, flags: int) -> Iterator[int]:
        descriptor = self.open(path, flags)
        try:
            with self.user.acting():
                yield descriptor
        finally:
            os.close(descriptor)

    def read(self, path: str) -> bytes:
        with self.opened(path, os.O_RDONLY) as descriptor:
            return read_from(descriptor, -1)

    def write(self, path: str, data: bytes) -> None:
        with self.opened(path, CREATE) as descriptor:
            write_all(descriptor, data)

    def append(self, path: str, data: bytes) -> None:
        with self.opened(path, os.O_WRONLY | os.O_APPEND) as descriptor:
            write_all(descriptor, data)

    def patch(self, path: str, pieces: Pieces) -> None:
        with self.opened(path, os.O_RDWR) as descriptor:
            for offset, data in pieces:
                os.lseek(descriptor, offset, os.SEEK_SET)
                write_all(descriptor, data)

    def punch(self, path: str, offset: int, size: int) -> None:
        with self.opened(path, os.O_RDWR) as descriptor:
            fallocate(descriptor, PUNCH_HOLE, offset, size)

    def truncate(self, path: str, size: int) -> None:
        with self.opened(path, os.O_WRONLY) as descriptor:
            os.ftruncate(descriptor, size)

    def open_reader(self, path: str) -> Reader:
        descriptor = self.open(path, os.O_RDONLY)
        return Reader(lambda size: read_from(descriptor, size), lambda: os.close(descriptor))

    def open_writer(self, path: str) -> Writer:
        return self._writer(self.open(path, CREATE))

    def open_appender(self, path: str) -> Writer:
        return self._writer(self.open(path, os.O_WRONLY | os.O_APPEND))

    def _writer(self, descriptor: int) -> Writer:
        def write(data: bytes) -> None:
            write_all(descriptor, data)
            self.sync(descriptor)

        return Writer(Visibility.AT_ONCE, write, lambda: os.close(descriptor))

    def sync(self, descriptor: int) -> None:
        os.fsync(descriptor)

    def listing(self, path: str) -> Listing:
        with self.user.acting():
            entries = {name: os.lstat(self.absolute(join(path, name))) for name in os.listdir(self.absolute(path))}
        return {name: None if stat.S_ISDIR(status.st_mode) else status.st_size for name, status in entries.items()}

    def mkdir(self, path: str) -> None:
        with self.user.acting():
            os.mkdir(self.absolute(path), self.requested.directory_mode)

    def remove(self, path: str) -> None:
        def remove_tree(name: str) -> None:
            if not stat.S_ISDIR(os.lstat(name).st_mode):
                os.unlink(name)
                return
            try:
                # An empty directory need not be readable.
                os.rmdir(name)
            except OSError as error:
                if error.errno != errno.ENOTEMPTY:
                    raise
                for child in sorted(os.listdir(name)):
                    remove_tree(f"{name}/{child}")
                os.rmdir(name)

        with self.user.acting():
            remove_tree(self.absolute(path))

    def move(self, source: str, target: str) -> None:
        with self.user.acting():
            os.rename(self.absolute(source), self.absolute(target))

    def copy(self, source: str, target: str) -> None:
        if os.path.islink(self.absolute(source)):
            self.symlink(target, os.readlink(self.absolute(source)))
            return
        if is_within(target, source) or (os.path.exists(self.absolute(target)) and os.path.samefile(self.absolute(source), self.absolute(target))):
            raise OSError(errno.EINVAL, "the target is the source, or lies in it")
        if not os.path.isdir(self.absolute(source)):
            self.copy_file(source, target)
            return
        names = sorted(self.listing(source))
        if not os.path.isdir(self.absolute(target)):
            self.mkdir(target)
        for name in names:
            Posix.copy(self, join(source.rstrip("/"), name), join(target.rstrip("/"), name))

    def copy_file(self, source: str, target: str) -> None:
        with self.opened(source, os.O_RDONLY) as original, self.opened(target, CREATE) as copy:
            while os.copy_file_range(original, copy, 1 << 30):
                pass

    def link(self, source: str, target: str) -> None:
        with self.user.acting():
            os.link(self.absolute(source), self.absolute(target))

    def symlink(self, path: str, target: str) -> None:
        with self.user.acting():
            os.symlink(target, self.absolute(path))

    def chmod(self, path: str, mode: int) -> None:
        with self.user.acting():
            os.chmod(self.absolute(path), mode)

    def grant(self, path: str, user: User, permissions: str, is_default: bool = False) -> None:
        command = ["setfacl", "--modify", acl_entry(user.uid, permissions, is_default), self.absolute(path)]
        done = subprocess.run(command, check=False, capture_output=True, user=self.user.uid, group=self.user.gid, env={"PATH": os.defpath})
        if done.returncode != 0:
            message = os.fsdecode(done.stderr).strip()
            raise OSError(next((code for code in errno.errorcode if message.endswith(os.strerror(code))), errno.EINVAL), message)
        # setfacl(1) makes no call if the entry is already there, and then accepts any user. chmod(2) needs the same right.
        self.chmod(path, os.stat(self.absolute(path)).st_mode)
