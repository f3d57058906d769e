"""The directory trees of a cluster and of this machine, behind one interface."""

import errno
import os
import posixpath
import stat
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

from ._execution import complete
from ._native import Connection

Info = dict[str, Any]
# "raise", "omit", or a function that receives the error.
OnError = str | Callable[[OSError], None]

DIRECTORY_MODE = 0o777
MISSING = (FileNotFoundError, NotADirectoryError)


def raise_unless_missing(error: OSError) -> None:
    """fsspec skips every directory that it cannot list, so a failure would look like a smaller data set."""
    if not isinstance(error, MISSING):
        raise error


def is_directory(info: Info | None) -> bool:
    return info is not None and info["type"] == "directory"


def check_depth(maxdepth: int | None) -> None:
    if maxdepth is not None and maxdepth < 1:
        raise ValueError("maxdepth must be at least 1")


def not_found(path: object) -> FileNotFoundError:
    return FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)


class Tree(ABC):
    """Looks up absolute paths. As an entry, a link to a file has the type "file", and any other link the type "link"."""

    def __init__(self, on_error: OnError = raise_unless_missing) -> None:
        self._on_error = on_error

    @abstractmethod
    async def _describe(self, path: str, follow: bool) -> Info: ...

    @abstractmethod
    async def entries(self, directory: str) -> list[Info]: ...

    async def lookup(self, path: str, follow: bool = False) -> Info | None:
        """Returns the entry with this name or, with `follow`, what it leads to."""
        try:
            return await self._describe(path, follow)
        except MISSING:
            return None

    async def children(self, directory: str) -> list[Info]:
        """Returns the entries of a directory, or none after an error that is tolerated."""
        try:
            return await self.entries(directory)
        except OSError as error:
            if callable(self._on_error):
                self._on_error(error)
            elif self._on_error == "raise":
                raise
            return []

    async def descendants(self, top: Info, maxdepth: int | None, follow: bool = False) -> list[Info]:
        """Returns everything below an entry, parents first. With `follow`, a link to a directory counts as that directory."""
        found = []
        pending: list[tuple[Info, tuple[object, ...]]] = [(top, ())] if is_directory(top) else []
        while pending:
            directory, above = pending.pop()
            if maxdepth is not None and len(above) >= maxdepth:
                continue
            if follow and directory["ino"] in above:
                raise OSError(errno.ELOOP, "a symbolic link leads to a directory that contains it", directory["name"])
            for child in await self.children(directory["name"]):
                found.append(entry := await self.followed(child) if follow else child)
                if is_directory(entry):
                    pending.append((entry, (*above, directory["ino"])))
        return found

    async def followed(self, entry: Info) -> Info:
        """Returns what a link leads to, under the name of the link. A dangling link stays a link."""
        if entry["type"] != "link":
            return entry
        return await self.lookup(entry["name"], follow=True) or entry


class ClusterTree(Tree):
    def __init__(self, connection: Connection, on_error: OnError = raise_unless_missing) -> None:
        super().__init__(on_error)
        self._connection = connection

    async def _describe(self, path: str, follow: bool) -> Info:
        return {"name": path, **await complete(self._connection.stat(path) if follow else self._connection.entry(path))}

    async def entries(self, directory: str) -> list[Info]:
        return [{"name": posixpath.join(directory, name), **info} for name, info in await complete(self._connection.entries(directory))]


class LocalTree(Tree):
    async def _describe(self, path: str, follow: bool) -> Info:
        status = os.stat(path, follow_symlinks=follow or os.path.isfile(path))
        kind = {stat.S_IFDIR: "directory", stat.S_IFLNK: "link"}.get(stat.S_IFMT(status.st_mode), "file")
        return {"name": path, "type": kind, "ino": (status.st_dev, status.st_ino)}

    async def entries(self, directory: str) -> list[Info]:
        entries = [await self.lookup(posixpath.join(directory, name)) for name in sorted(os.listdir(directory))]
        return [entry for entry in entries if entry]
