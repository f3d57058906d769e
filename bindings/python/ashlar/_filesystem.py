"""The fsspec file system."""

import asyncio
import errno
import itertools
import os
import posixpath
import weakref
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from glob import has_magic
from typing import TYPE_CHECKING, Any

from fsspec.asyn import AsyncFileSystem, _run_coros_in_chunks, get_loop
from fsspec.callbacks import DEFAULT_CALLBACK, Callback
from fsspec.utils import stringify_path

from ._async_files import AsyncFileReader, AsyncFileWriter
from ._execution import complete, inline, on_loop
from ._files import PIECE, FileReader, FileWriter, as_bytes
from ._native import Connection, Operation, Writer
from ._paths import join_url, split_url

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

StrPath = str | os.PathLike[str]
Bounds = int | None | Iterable[int | None]

# The number of files that a bulk call works on at a time.
BATCH_SIZE = 64
MISSING = (FileNotFoundError, NotADirectoryError)


def _raise_unless_missing(error: OSError) -> None:
    """fsspec skips every directory that it cannot list, so a failure would look like a smaller data set."""
    if not isinstance(error, MISSING):
        raise error


def _end_session(connection: Connection) -> None:
    # A session that cannot be ended expires.
    with suppress(OSError):
        connection.close().wait()


class AshlarFileSystem(AsyncFileSystem):
    """The files of a cluster. It connects on first use, and can be pickled and used after `fork`.

    Parameters
    ----------
    cluster
        Addresses of namenodes, as `HOST:PORT,HOST:PORT`. The default is `ASHLAR_CLUSTER`, or the addresses in the configuration.
    config
        A client configuration file, with the keys if the cluster needs them. The default is `ASHLAR_CONFIG`.
    timeout
        The seconds for which an operation is retried while the cluster is unavailable.
    """

    protocol = "ashlar"
    root_marker = "/"
    # The wrappers of fsspec fail after a fork, and do not stop on Ctrl-C. The synchronous methods are at the end of the class.
    mirror_sync_methods = False

    def __init__(self, cluster: str | None = None, config: StrPath | None = None, timeout: float | None = None, **kwargs: Any) -> None:
        self._connection = Connection(cluster, config, timeout)
        self._cluster = cluster
        super().__init__(**{"batch_size": BATCH_SIZE, **kwargs})
        weakref.finalize(self, _end_session, self._connection)

    @property
    def loop(self) -> asyncio.AbstractEventLoop | None:
        loop: asyncio.AbstractEventLoop | None = self._loop if self._pid == os.getpid() else get_loop()
        return loop

    @classmethod
    def _strip_protocol(cls, path: StrPath | list[StrPath]) -> Any:
        if isinstance(path, list):
            return [cls._strip_protocol(item) for item in path]
        return split_url(stringify_path(path))[1]

    @staticmethod
    def _get_kwargs_from_urls(path: str) -> dict[str, str]:
        cluster = split_url(path)[0]
        return {"cluster": cluster} if cluster else {}

    def unstrip_protocol(self, name: str) -> str:
        return join_url(self._cluster, name)

    async def _info(self, path: StrPath, **kwargs: Any) -> dict[str, Any]:
        name = self._strip_protocol(path)
        try:
            return {"name": name, **await complete(self._connection.stat(name))}
        except NotADirectoryError as error:
            raise FileNotFoundError(errno.ENOENT, error.strerror) from None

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
            entries = [{"name": posixpath.join(directory, name), **info} for name, info in await complete(self._connection.entries(directory))]
        except NotADirectoryError:
            entries = [await self._info(directory)]
        return entries if detail else [entry["name"] for entry in entries]

    async def _walk(self, path: StrPath, maxdepth: int | None = None, **kwargs: Any) -> AsyncIterator[Any]:
        async for level in super()._walk(path, maxdepth, **{"on_error": _raise_unless_missing, **kwargs}):
            yield level

    def walk(self, path: StrPath, maxdepth: int | None = None, topdown: bool = True, **kwargs: Any) -> Iterator[Any]:
        yield from super().walk(path, maxdepth, topdown, **{"on_error": _raise_unless_missing, **kwargs})

    async def _mkdir(self, path: StrPath, create_parents: bool = True, **kwargs: Any) -> None:
        if create_parents:
            await self._makedirs(self._parent(path), exist_ok=True)
        await complete(self._connection.mkdir(self._strip_protocol(path), False))

    async def _makedirs(self, path: StrPath, exist_ok: bool = False) -> None:
        await (complete(self._connection.mkdir(self._strip_protocol(path), True)) if exist_ok else self._mkdir(path))

    async def _rmdir(self, path: StrPath) -> None:
        await complete(self._connection.remove_directory(self._strip_protocol(path)))

    async def _rm_file(self, path: StrPath, **kwargs: Any) -> None:
        await complete(self._connection.delete(self._strip_protocol(path), False))

    async def _rm(self, path: StrPath | list[StrPath], recursive: bool = False, maxdepth: int | None = None, **kwargs: Any) -> None:
        """Deletes permanently. A whole directory is deleted in one atomic step."""
        whole_trees = recursive and maxdepth is None
        paths = await self._expand_path(path if isinstance(path, list) else [path], recursive and not whole_trees, maxdepth)
        # Children go first, so that a pattern may match both a directory and its content.
        for _, level in itertools.groupby(sorted(paths, key=lambda name: -name.count("/")), key=lambda name: name.count("/")):
            deletions = [complete(self._connection.delete(name, whole_trees)) for name in level]
            await _run_coros_in_chunks(deletions, batch_size=kwargs.get("batch_size") or self.batch_size)

    async def _mv_file(self, path1: StrPath, path2: StrPath) -> None:
        """Renames a file or a directory atomically, to exactly `path2`. An existing file is replaced."""
        source, target = self._strip_protocol(path1), self._strip_protocol(path2)
        try:
            await complete(self._connection.rename(source, target))
        except FileNotFoundError:
            if not await self._exists(source):
                raise
            await self._makedirs(self._parent(target), exist_ok=True)
            await complete(self._connection.rename(source, target))

    def mv(self, path1: Any, path2: Any, recursive: bool = False, maxdepth: int | None = None, **kwargs: Any) -> None:
        """Moves like mv(1). One file or directory is renamed atomically; patterns and lists are copied and then deleted."""
        source, target = stringify_path(path1), stringify_path(path2)
        if isinstance(source, list) or has_magic(source) or maxdepth is not None or (source.endswith("/") and self.isdir(target)):
            super().mv(source, target, recursive=recursive, maxdepth=maxdepth, **kwargs)
        elif self._strip_protocol(source) != self._strip_protocol(target):
            is_into = self.isdir(target) or (target.endswith("/") and not self.isdir(source))
            self.mv_file(source, posixpath.join(target, posixpath.basename(source)) if is_into else target)

    async def _cp_file(self, path1: StrPath, path2: StrPath, **kwargs: Any) -> None:
        """Copies a file by sharing its blocks."""
        try:
            await complete(self._connection.copy(self._strip_protocol(path1), self._strip_protocol(path2)))
        except IsADirectoryError:
            if not await self._isdir(path1):
                raise
            await self._makedirs(path2, exist_ok=True)

    async def _cat_file(self, path: StrPath, start: int | None = None, end: int | None = None, **kwargs: Any) -> bytes:
        return (await complete(self._connection.read_ranges(self._strip_protocol(path), [(start, end)])))[0]

    async def _cat_ranges(
        self, paths: list[StrPath], starts: Bounds, ends: Bounds, max_gap: int | None = None, on_error: str = "return", **kwargs: Any
    ) -> list[Any]:
        """Reads ranges concurrently, and opens each file once. With `on_error="return"`, the ranges of a failed file are exceptions."""
        if not isinstance(paths, list):
            raise TypeError("paths must be a list")
        bounds = [bound if isinstance(bound, Iterable) else [bound] * len(paths) for bound in (starts, ends)]
        files: dict[str, dict[int, tuple[int | None, int | None]]] = defaultdict(dict)
        for index, (path, start, end) in enumerate(zip(paths, bounds[0], bounds[1], strict=True)):
            files[self._strip_protocol(path)][index] = (start, end)
        reads = [complete(self._connection.read_ranges(path, list(ranges.values()))) for path, ranges in files.items()]
        batch_size = kwargs.get("batch_size") or self.batch_size
        contents = await _run_coros_in_chunks(reads, batch_size=batch_size, return_exceptions=on_error == "return")
        results: dict[int, Any] = {}
        for ranges, content in zip(files.values(), contents):
            results.update(zip(ranges, itertools.repeat(content) if isinstance(content, Exception) else content))
        return [results[index] for index in range(len(paths))]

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

    async def _get_file(self, rpath: StrPath, lpath: StrPath, callback: Callback = DEFAULT_CALLBACK, **kwargs: Any) -> None:
        try:
            source = AsyncFileReader(await complete(self._connection.open(self._strip_protocol(rpath))))
        except IsADirectoryError:
            os.makedirs(lpath, exist_ok=True)
            return
        callback.set_size(source.size)
        with open(lpath, "wb") as target:  # noqa: ASYNC230
            while source.tell() < source.size:
                callback.relative_update(target.write(await source.read(PIECE)))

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

    def _start_writing(self, path: str, mode: str) -> Operation[Writer]:
        if mode not in ("wb", "xb", "ab"):
            raise ValueError(f"mode {mode!r} is not supported; use 'rb', 'wb', 'xb' or 'ab'")
        return self._connection.append(path) if mode == "ab" else self._connection.create(path, mode == "wb")

    async def _create(self, path: StrPath, mode: str) -> AsyncFileWriter:
        return AsyncFileWriter(await complete(self._connection.create(self._strip_protocol(path), mode != "create")))

    def _open(self, path: str, mode: str = "rb", autocommit: bool = True, **kwargs: Any) -> FileReader | FileWriter:
        if mode == "rb":
            return FileReader(self, path)
        if mode == "ab" and not autocommit:
            raise ValueError("an append cannot be part of a transaction")
        return FileWriter(self, path, mode, self._start_writing(path, mode).wait(), autocommit)

    async def open_async(self, path: StrPath, mode: str = "rb", **kwargs: Any) -> Any:
        if kwargs.get("compression"):
            raise ValueError("asynchronous files are not compressed")
        if mode == "rb":
            return AsyncFileReader(await complete(self._connection.open(self._strip_protocol(path))))
        return AsyncFileWriter(await complete(self._start_writing(self._strip_protocol(path), mode)))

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

    cat = on_loop(AsyncFileSystem._cat)
    cat_ranges = on_loop(_cat_ranges)
    copy = on_loop(AsyncFileSystem._copy)
    get = on_loop(AsyncFileSystem._get)
    pipe = on_loop(AsyncFileSystem._pipe)
    put = on_loop(AsyncFileSystem._put)
    rm = on_loop(_rm)
    sizes = on_loop(AsyncFileSystem._sizes)
