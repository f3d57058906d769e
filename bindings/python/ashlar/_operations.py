"""The connection of a file system, and its operations on one name."""

import asyncio
import errno
import os
import posixpath
import weakref
from collections.abc import Callable
from contextlib import ExitStack
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from fsspec.asyn import AsyncFileSystem, get_loop
from fsspec.callbacks import DEFAULT_CALLBACK, Callback
from fsspec.utils import stringify_path

from ._async_files import AsyncFileReader, AsyncFileWriter
from ._execution import complete, inline
from ._moves import rename
from ._native import Connection
from ._paths import join_url, share_namenode, split_url
from ._trees import DIRECTORY_MODE, MISSING, ClusterTree
from ._writing import PIECE, as_bytes, end_session

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

StrPath = str | os.PathLike[str]

# The number of files that a bulk call works on at a time.
BATCH_SIZE = 64


class _StripProtocol:
    """Returns the path of a URL. fsspec calls it on the class; on an instance, it also refuses a URL of another cluster."""

    def __get__(self, fs: "PathOperations | None", owner: type) -> Callable[[Any], Any]:
        def strip(path: Any) -> Any:
            if isinstance(path, list):
                return [strip(item) for item in path]
            location = split_url(stringify_path(path))
            if fs is not None and location.cluster:
                fs._check_cluster(location.cluster)
            if fs is not None and location.top_name:
                fs._check_top_name(location.top_name)
            return location.path

        return strip


class PathOperations(AsyncFileSystem):
    """The operations of `AshlarFileSystem` that take each path literally."""

    protocol = "ashlar"
    root_marker = "/"
    # The wrappers of fsspec fail after a fork, and do not stop on Ctrl-C. The synchronous methods are at the end of each class.
    mirror_sync_methods = False
    _strip_protocol = _StripProtocol()

    def __init__(
        self, cluster: str | None = None, config: StrPath | None = None, timeout: float | None = None, *, require_close: bool = False, **kwargs: Any
    ) -> None:
        self._require_close = require_close
        self._connection = Connection(cluster, config, timeout)
        self._cluster = cluster
        self._tree = ClusterTree(self._connection)
        self._top_names: set[str] = set()
        super().__init__(**{"batch_size": BATCH_SIZE, **kwargs})
        weakref.finalize(self, end_session, self._connection)
        if top_name := kwargs.get("_top_name"):
            self._check_top_name(top_name)

    @property
    def loop(self) -> asyncio.AbstractEventLoop | None:
        loop: asyncio.AbstractEventLoop | None = self._loop if self._pid == os.getpid() else get_loop()
        return loop

    @staticmethod
    def _get_kwargs_from_urls(path: str) -> dict[str, str]:
        location = split_url(path)
        return {key: value for key, value in [("cluster", location.cluster), ("_top_name", location.top_name)] if value}

    def _check_cluster(self, cluster: str) -> None:
        addresses = self._connection.addresses()
        if not share_namenode(cluster, addresses):
            raise ValueError(f"the URL names the cluster {cluster}, but this file system uses {','.join(addresses)}; open it with fsspec.url_to_fs")

    def _check_top_name(self, name: str) -> None:
        """Accepts `ashlar://NAME` only if `/NAME` exists. A host without its port must not select the default cluster."""
        if name not in self._top_names:
            try:
                self._connection.entry(f"/{name}").wait()
            except MISSING:
                raise ValueError(f"ashlar://{name}: {name!r} is not HOST:PORT; a path in the default cluster starts with ashlar:///") from None
            self._top_names.add(name)

    def unstrip_protocol(self, name: str) -> str:
        return join_url(self._cluster, name)

    async def _info(self, path: StrPath, **kwargs: Any) -> dict[str, Any]:
        name = self._strip_protocol(path)
        try:
            return {"name": name, **await complete(self._connection.stat(name))}
        except NotADirectoryError as error:
            raise FileNotFoundError(errno.ENOENT, error.strerror) from None

    async def _lexists(self, path: StrPath, **kwargs: Any) -> bool:
        return await self._tree.lookup(self._strip_protocol(path)) is not None

    async def _type(self, path: StrPath) -> str | None:
        try:
            return str((await self._info(path))["type"])
        except FileNotFoundError:
            return None

    async def _isfile(self, path: StrPath) -> bool:
        return await self._type(path) == "file"

    async def _isdir(self, path: StrPath) -> bool:
        return await self._type(path) == "directory"

    async def _ls(self, path: StrPath, detail: bool = True, **kwargs: Any) -> list[Any]:
        directory = self._strip_protocol(path)
        try:
            entries = await self._tree.entries(directory)
        except NotADirectoryError:
            entries = [await self._info(directory)]
        return entries if detail else [entry["name"] for entry in entries]

    async def _mkdir(self, path: StrPath, create_parents: bool = True, *, mode: int | None = None, **kwargs: Any) -> None:
        """Creates a directory. As in `os.makedirs`, the umask restricts `mode`, and missing parents do not get it."""
        name = self._strip_protocol(path)
        if create_parents:
            await self._makedirs(self._parent(name), exist_ok=True)
        await complete(self._connection.mkdir(name, False, DIRECTORY_MODE if mode is None else mode & 0o7777))

    async def _makedirs(self, path: StrPath, exist_ok: bool = False) -> None:
        await (complete(self._connection.mkdir(self._strip_protocol(path), True, DIRECTORY_MODE)) if exist_ok else self._mkdir(path))

    async def _rmdir(self, path: StrPath) -> None:
        await complete(self._connection.remove_directory(self._strip_protocol(path)))

    async def _rm_file(self, path: StrPath, **kwargs: Any) -> None:
        await complete(self._connection.delete(self._strip_protocol(path), False))

    async def _mv_file(self, path1: StrPath, path2: StrPath) -> None:
        """Renames a file or a directory atomically, to exactly `path2`. An existing file is replaced."""
        await rename(self._connection, self._strip_protocol(path1), self._strip_protocol(path2))

    async def _cp_file(self, path1: StrPath, path2: StrPath, **kwargs: Any) -> None:
        """Copies a file by sharing its blocks. Of a file that is being written, it copies the visible bytes."""
        try:
            await complete(self._connection.copy(self._strip_protocol(path1), self._strip_protocol(path2)))
        except IsADirectoryError:
            if not await self._isdir(path1):
                raise
            await self._makedirs(path2, exist_ok=True)

    async def _cat_file(self, path: StrPath, start: int | None = None, end: int | None = None, **kwargs: Any) -> bytes:
        return (await complete(self._connection.read_ranges(self._strip_protocol(path), [(start, end)])))[0]

    async def _pipe_file(self, path: StrPath, value: "ReadableBuffer", mode: str = "overwrite", **kwargs: Any) -> None:
        view = as_bytes(value)
        if len(view) <= PIECE:
            await complete(self._connection.put(self._strip_protocol(path), view, mode != "create"))
            return
        async with await self._create(path, mode) as file:
            await file.write(view)

    async def _put_file(
        self, lpath: StrPath, rpath: StrPath, mode: str = "overwrite", callback: Callback = DEFAULT_CALLBACK, **kwargs: Any
    ) -> None:
        if os.path.isdir(lpath):
            await self._makedirs(rpath, exist_ok=True)
            return
        with open(lpath, "rb") as source:  # noqa: ASYNC230
            callback.set_size(os.fstat(source.fileno()).st_size)
            async with await self._create(rpath, mode) as target:
                while data := source.read(PIECE):
                    callback.relative_update(await target.write(data))

    async def _get_file(self, rpath: StrPath, lpath: Any = None, callback: Callback = DEFAULT_CALLBACK, **kwargs: Any) -> None:
        """Copies a file to a local path with any missing parents, or to a file object in `lpath` or `outfile`, which stays open."""
        target = kwargs.get("outfile", lpath if hasattr(lpath, "write") else None)
        try:
            source = AsyncFileReader(self, await complete(self._connection.open(self._strip_protocol(rpath))))
        except IsADirectoryError:
            if target is not None:
                raise
            os.makedirs(lpath, exist_ok=True)
            return
        callback.set_size(source.size)
        with ExitStack() as stack:
            if target is None:
                os.makedirs(os.path.dirname(lpath) or ".", exist_ok=True)
                target = stack.enter_context(open(lpath, "wb"))  # noqa: ASYNC230
            while data := await source.read(PIECE):
                target.write(data)
                callback.relative_update(len(data))

    async def _touch(self, path: StrPath, truncate: bool = True, **kwargs: Any) -> None:
        if truncate:
            await self._pipe_file(path, b"")
            return
        try:
            await self._pipe_file(path, b"", mode="create")
        except FileExistsError:
            await complete(self._connection.touch(self._strip_protocol(path)))

    async def _chmod(self, path: StrPath, mode: int) -> None:
        await complete(self._connection.chmod(self._strip_protocol(path), mode))

    async def _modified(self, path: StrPath) -> datetime:
        return datetime.fromtimestamp((await self._info(path))["mtime"], UTC)

    async def _create_snapshot(self, path: StrPath, name: str) -> str:
        """Takes a snapshot of a directory, and returns the path under which it can be read."""
        await complete(self._connection.create_snapshot(self._strip_protocol(path), name))
        return posixpath.join(str(self._strip_protocol(path)), ".snapshot", name)

    async def _delete_snapshot(self, path: StrPath, name: str) -> None:
        await complete(self._connection.delete_snapshot(self._strip_protocol(path), name))

    async def _snapshots(self, path: StrPath) -> list[dict[str, Any]]:
        """Returns the snapshots of a directory, each with its `name` and the time when it was `created`."""
        return await complete(self._connection.snapshots(self._strip_protocol(path)))

    async def _create(self, path: StrPath, mode: str) -> AsyncFileWriter:
        name = self._strip_protocol(path)
        overwrite = mode != "create"
        return AsyncFileWriter(self, name, "wb" if overwrite else "xb", await complete(self._connection.create(name, overwrite)))

    cat_file = inline(_cat_file)
    chmod = inline(_chmod)
    cp_file = inline(_cp_file)
    create_snapshot = inline(_create_snapshot)
    delete_snapshot = inline(_delete_snapshot)
    exists = inline(AsyncFileSystem._exists)
    get_file = inline(_get_file)
    info = inline(_info)
    isdir = inline(_isdir)
    isfile = inline(_isfile)
    lexists = inline(_lexists)
    ls = inline(_ls)
    makedirs = inline(_makedirs)
    mkdir = inline(_mkdir)
    modified = inline(_modified)
    mv_file = inline(_mv_file)
    pipe_file = inline(_pipe_file)
    put_file = inline(_put_file)
    rm_file = inline(_rm_file)
    rmdir = inline(_rmdir)
    snapshots = inline(_snapshots)
    touch = inline(_touch)
