"""The Python package, through the API of fsspec."""

import errno
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from ..tree import name_of
from ..users import User
from ..world import World
from .base import Dialect, Interface, Listing, Reader, Visibility, Writer
from .command_line import command_error


@contextmanager
def translated_errors() -> Iterator[None]:
    """fsspec refuses some arguments with a `ValueError`."""
    try:
        yield
    except ValueError as error:
        raise OSError(errno.EINVAL, str(error)) from error


class Python(Interface):
    dialect = Dialect(
        creates_parents=("write", "move", "copy"),
        enters_directories=True,
        expands_patterns=True,
        writes_behind_links=True,
        preserves_links=False,
        reads_before_appending=True,
    )

    def __init__(self, world: World, root: str, user: User) -> None:
        super().__init__(world, root, user)
        self.relay = world.relay("python")
        self._fs = world.file_system(user, self.relay)

    def accepts(self, method: str, paths: tuple[str, ...], sizes: Listing) -> bool:
        # The mode `ab` creates a missing file.
        return method not in ("append", "open_appender") or paths[0] in sizes

    def read(self, path: str) -> bytes:
        return bytes(self._fs.cat_file(self.absolute(path)))

    def write(self, path: str, data: bytes) -> None:
        self._fs.pipe_file(self.absolute(path), data)

    def append(self, path: str, data: bytes) -> None:
        with self._fs.open(self.absolute(path), "ab") as file:
            file.write(data)

    def open_reader(self, path: str) -> Reader:
        file = self._fs.open(self.absolute(path), "rb")
        return Reader(file.read, file.close)

    def open_writer(self, path: str) -> Writer:
        return self._writer(Visibility.AT_CLOSE, [self._fs.open(self.absolute(path), "wb")])

    def open_appender(self, path: str) -> Writer:
        return self._writer(Visibility.EVENTUALLY, [self._fs.open(self.absolute(path), "ab")])

    def _writer(self, visibility: Visibility, holder: list[Any]) -> Writer:
        """Wraps a file to which `holder` has the only reference."""

        def write(data: bytes) -> None:
            holder[0].write(data)
            holder[0].flush()

        def drop() -> None:
            # A finalizer cannot raise an error, and warns instead.
            with warnings.catch_warnings(record=True, action="always", category=RuntimeWarning) as caught:
                holder.clear()
            for warning in caught:
                if warning.category is RuntimeWarning:
                    raise command_error(str(warning.message))

        return Writer(visibility, write, lambda: holder and holder.pop().close(), drop)

    def listing(self, path: str) -> Listing:
        return {name_of(info["name"]): info["size"] if info["type"] == "file" else None for info in self._fs.ls(self.absolute(path), detail=True)}

    def usage(self, path: str) -> int:
        return int(self._fs.du(self.absolute(path)))

    def mkdir(self, path: str) -> None:
        self._fs.mkdir(self.absolute(path), create_parents=False)

    @translated_errors()
    def remove(self, path: str) -> None:
        self._fs.rm(self.absolute(path), recursive=True)

    @translated_errors()
    def move(self, source: str, target: str) -> None:
        self._fs.mv(self.absolute(source), self.absolute(target), recursive=True)

    @translated_errors()
    def copy(self, source: str, target: str) -> None:
        self._fs.copy(self.absolute(source), self.absolute(target), recursive=True)

    def chmod(self, path: str, mode: int) -> None:
        self._fs.chmod(self.absolute(path), mode)

    def create_snapshot(self, name: str) -> None:
        self._fs.create_snapshot(self.root, name)

    def delete_snapshot(self, name: str) -> None:
        self._fs.delete_snapshot(self.root, name)
