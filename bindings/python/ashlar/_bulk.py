"""The operations on many names. Each expands its arguments once, and then acts on exactly those entries.

Those of fsspec are written for object stores, which have no directories, links, permissions or renames.
"""

import itertools
import os
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from typing import Any

from fsspec.asyn import AsyncFileSystem, _run_coros_in_chunks
from fsspec.callbacks import DEFAULT_CALLBACK, Callback
from fsspec.implementations.local import LocalFileSystem
from fsspec.utils import stringify_path

from ._execution import complete, inline, on_loop, run_all
from ._moves import move
from ._operations import PathOperations, StrPath
from ._paths import ClusterPath
from ._patterns import match, parse, select
from ._transfers import Argument, Arguments, Planner, Transfer, check_sources_survive
from ._trees import DIRECTORY_MODE, ClusterTree, Info, LocalTree, check_depth, is_directory, not_found, raise_unless_missing

Bounds = int | None | Iterable[int | None]
Paths = StrPath | list[StrPath]


def _is_list(paths: Any) -> bool:
    return isinstance(paths, Iterable) and not isinstance(paths, str | bytes | os.PathLike)


def _argument(path: StrPath, normalize: Callable[[str], str]) -> Argument:
    text = stringify_path(path)
    return Argument(normalize(text), text.endswith("/"))


def _arguments(paths: Any, normalize: Callable[[str], str]) -> Arguments:
    return [_argument(path, normalize) for path in paths] if _is_list(paths) else _argument(paths, normalize)


def _local_path(path: str) -> str:
    return "/" + "/".join(name for name in LocalFileSystem._strip_protocol(path).split("/") if name)


def _levels(names: Iterable[str]) -> list[list[str]]:
    """Groups names by their depth, from the top down."""
    levels = defaultdict(list)
    for name in names:
        levels[name.rstrip("/").count("/")].append(name)
    return [levels[depth] for depth in sorted(levels)]


def _walk_options(options: dict[str, Any]) -> dict[str, Any]:
    """fsspec drops `on_error` when it descends, but passes on an option that it does not know."""
    on_error = options.get("on_error", options.get("_on_error", raise_unless_missing))
    return {**options, "on_error": on_error, "_on_error": on_error}


class BulkOperations(PathOperations):
    """The operations of `AshlarFileSystem` that take patterns, lists or trees."""

    async def _walk(self, path: StrPath, maxdepth: int | None = None, **kwargs: Any) -> AsyncIterator[Any]:
        async for level in super()._walk(path, maxdepth, **_walk_options(kwargs)):
            yield level

    def walk(self, path: StrPath, maxdepth: int | None = None, topdown: bool = True, **kwargs: Any) -> Iterator[Any]:
        yield from super().walk(path, maxdepth, topdown, **_walk_options(kwargs))

    async def _find(self, path: StrPath, maxdepth: int | None = None, withdirs: bool = False, detail: bool = False, **kwargs: Any) -> Any:
        """Lists a tree. It follows a link only in `path` itself."""
        check_depth(maxdepth)
        tree = ClusterTree(self._connection, kwargs.get("on_error", raise_unless_missing))
        top = await tree.lookup(self._strip_protocol(path), follow=True)
        entries = [top, *await tree.descendants(top, maxdepth)] if top else []
        found = {entry["name"]: entry for entry in entries if withdirs or not is_directory(entry)}
        return {name: found[name] for name in sorted(found)} if detail else sorted(found)

    async def _du(self, path: StrPath, total: bool = True, maxdepth: int | None = None, withdirs: bool = False, **kwargs: Any) -> Any:
        found = await self._find(path, maxdepth, withdirs, **{**kwargs, "detail": True})
        sizes = {name: entry["size"] for name, entry in found.items()}
        return sum(sizes.values()) if total else sizes

    async def _glob(self, path: StrPath, maxdepth: int | None = None, **kwargs: Any) -> Any:
        check_depth(maxdepth)
        tree = ClusterTree(self._connection, kwargs.get("on_error", raise_unless_missing))
        # A file named `*` must not hide the others from a listing.
        pattern = await parse(tree, *_argument(path, self._strip_protocol), always_expand="*")
        if pattern.components:
            entries = [entry for entry in await match(tree, pattern, maxdepth) if kwargs.get("withdirs", True) or not is_directory(entry)]
        else:
            entries = [entry] if (entry := await tree.lookup(pattern.base, follow=True)) else []
        if not kwargs.get("detail"):
            return [entry["name"] for entry in entries]
        return {ClusterPath.of(self._cluster, entry["name"]) if self._cluster else entry["name"]: entry for entry in entries}

    async def _expand(self, path: Any, recursive: bool, maxdepth: int | None, follow: bool) -> dict[str, Info | None]:
        """Returns the selected entries by name, sorted. A plain name has no entry if it is missing, or if no lookup is needed."""
        check_depth(maxdepth)
        arguments = [_argument(item, self._strip_protocol) for item in (path if _is_list(path) else [path])]
        found: dict[str, Info | None] = {}
        for argument in arguments:
            pattern = await parse(self._tree, *argument)
            if pattern.components or (recursive and await self._tree.lookup(pattern.base)):
                found.update((entry["name"], entry) for entry in await select(self._tree, pattern, recursive, maxdepth, follow))
            else:
                found.setdefault(pattern.base, None)
        if arguments and not found:
            raise not_found(path)
        return {name: found[name] for name in sorted(found)}

    async def _expand_path(self, path: Paths, recursive: bool = False, maxdepth: int | None = None, **kwargs: Any) -> list[str]:
        found = await self._expand(path, recursive, maxdepth, follow=False)
        names = [name for name, entry in found.items() if entry or not recursive]
        if found and not names:
            raise not_found(path)
        return names

    async def _cat(self, path: Paths, recursive: bool = False, on_error: str = "raise", batch_size: int | None = None, **kwargs: Any) -> Any:
        """Returns the content of one name, or a dictionary for a list, a pattern or a tree."""

        async def read(name: str) -> bytes | Exception:
            try:
                return await self._cat_file(name, **kwargs)
            except Exception as error:
                if on_error == "raise":
                    raise
                return error

        found = await self._expand(path, recursive, None, follow=True)
        names = [name for name, entry in found.items() if not (recursive and is_directory(entry))]
        contents = await run_all(read, names, batch_size or self.batch_size)
        if not _is_list(path) and names == [self._strip_protocol(path)]:
            return contents[0]
        return {name: content for name, content in zip(names, contents) if on_error != "omit" or not isinstance(content, Exception)}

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

    async def _rm(self, path: Paths, recursive: bool = False, maxdepth: int | None = None, **kwargs: Any) -> None:
        """Deletes permanently, and never follows a link that it finds. A whole directory is deleted in one atomic step."""
        whole_trees = recursive and maxdepth is None
        names = await self._expand(path, recursive and not whole_trees, maxdepth, follow=False)
        if "/" in names:
            # The namenode refuses this, before any content is deleted.
            await self._rmdir("/")
        # Children go first, so that a pattern may match both a directory and its content.
        for level in reversed(_levels(names)):
            await run_all(lambda name: complete(self._connection.delete(name, whole_trees)), level, kwargs.get("batch_size") or self.batch_size)

    async def _mv(self, path1: Any, path2: Any, recursive: bool = False, maxdepth: int | None = None, **kwargs: Any) -> None:
        """Renames each source, atomically unless the encryption keys differ. It refuses sources and targets that conflict before it renames any."""
        source = _arguments(path1, self._strip_protocol)
        target = _arguments(path2, self._strip_protocol)
        batch_size = kwargs.get("batch_size") or self.batch_size
        transfers = await Planner(self._tree, self._tree, recursive, maxdepth, batch_size, is_move=True).plan(source, target)
        # Like mv(1), the move of one named directory is a single rename.
        is_single = isinstance(source, Argument) and not source.has_slash and [transfer.source["name"] for transfer in transfers] == [source.path]
        await move(self._connection, transfers, not is_single, batch_size)

    async def _copy(
        self,
        path1: Paths,
        path2: Paths,
        recursive: bool = False,
        on_error: str | None = None,
        maxdepth: int | None = None,
        batch_size: int | None = None,
        **kwargs: Any,
    ) -> None:
        """Copies within the cluster. With `on_error="ignore"`, the default if `recursive` is set, it skips files that are missing."""

        async def copy_file(transfer: Transfer) -> None:
            try:
                await self._cp_file(transfer.source["name"], transfer.target, **kwargs)
            except FileNotFoundError:
                if not skip_missing:
                    raise

        skip_missing = on_error == "ignore" or (on_error is None and recursive)
        batch_size = batch_size or self.batch_size
        planner = Planner(self._tree, self._tree, recursive, maxdepth, batch_size)
        transfers = await planner.plan(_arguments(path1, self._strip_protocol), _arguments(path2, self._strip_protocol), skip_missing)
        check_sources_survive(transfers)
        # The owner must be able to fill a directory.
        await self._make_directories({target: source["mode"] & 0o777 | 0o700 for source, target in transfers if is_directory(source)}, batch_size)
        await run_all(copy_file, [transfer for transfer in transfers if not is_directory(transfer.source)], batch_size)

    async def _put(
        self,
        lpath: Paths,
        rpath: Paths,
        recursive: bool = False,
        callback: Callback = DEFAULT_CALLBACK,
        batch_size: int | None = None,
        maxdepth: int | None = None,
        **kwargs: Any,
    ) -> None:
        """Copies local files into the cluster."""
        batch_size = batch_size or self.batch_size
        planner = Planner(LocalTree(), self._tree, recursive, maxdepth, batch_size)
        transfers = await planner.plan(_arguments(lpath, _local_path), _arguments(rpath, self._strip_protocol))
        await self._make_directories({target: DIRECTORY_MODE for source, target in transfers if is_directory(source)}, batch_size)
        await _transfer_files(self._put_file, transfers, callback, batch_size, kwargs)

    async def _get(
        self, rpath: Paths, lpath: Paths, recursive: bool = False, callback: Callback = DEFAULT_CALLBACK, maxdepth: int | None = None, **kwargs: Any
    ) -> None:
        """Copies files of the cluster to this machine."""
        batch_size = kwargs.pop("batch_size", None) or self.batch_size
        planner = Planner(self._tree, LocalTree(), recursive, maxdepth, batch_size)
        transfers = await planner.plan(_arguments(rpath, self._strip_protocol), _arguments(lpath, _local_path))
        for source, target in transfers:
            if is_directory(source):
                os.makedirs(target, exist_ok=True)
        await _transfer_files(self._get_file, transfers, callback, batch_size, kwargs)

    async def _make_directories(self, modes: dict[str, int], batch_size: int | None) -> None:
        for level in _levels(modes):
            await run_all(lambda name: complete(self._connection.mkdir(name, True, modes[name])), level, batch_size)

    du = inline(_du)
    expand_path = inline(_expand_path)
    find = inline(_find)
    glob = inline(_glob)
    mv = inline(_mv)

    cat = on_loop(_cat)
    cat_ranges = on_loop(_cat_ranges)
    copy = on_loop(_copy)
    get = on_loop(_get)
    pipe = on_loop(AsyncFileSystem._pipe)
    put = on_loop(_put)
    rm = on_loop(_rm)
    sizes = on_loop(AsyncFileSystem._sizes)


async def _transfer_files(
    copy_file: Callable[..., Awaitable[None]], transfers: list[Transfer], callback: Callback, batch_size: int | None, options: dict[str, Any]
) -> None:
    async def transfer_file(transfer: Transfer) -> None:
        await callback.branch_coro(copy_file)(transfer.source["name"], transfer.target, **options)
        callback.relative_update(1)

    files = [transfer for transfer in transfers if not is_directory(transfer.source)]
    callback.set_size(len(files))
    await run_all(transfer_file, files, batch_size)
