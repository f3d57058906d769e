"""Pairs the sources of a copy or a move with their targets, and checks the pairs before anything changes."""

import errno
import posixpath
from collections.abc import Iterator
from typing import NamedTuple, TypeVar

from ._execution import run_all
from ._patterns import Pattern, match, parse, select
from ._trees import Info, Tree, check_depth, is_directory, not_found

T = TypeVar("T")


class Argument(NamedTuple):
    """A normalized path from the caller, and whether it ended with a slash."""

    path: str
    has_slash: bool


Arguments = Argument | list[Argument]


class Transfer(NamedTuple):
    source: Info
    target: str


class Planner:
    """Plans one call. A copy follows links and lists every file; a move renames links, and whole directories where it can."""

    def __init__(self, sources: Tree, targets: Tree, recursive: bool, maxdepth: int | None, batch_size: int | None, is_move: bool = False) -> None:
        check_depth(maxdepth)
        self._sources = sources
        self._targets = targets
        self._recursive = recursive
        self._maxdepth = maxdepth
        self._batch_size = batch_size
        self._is_move = is_move
        self._renames_trees = is_move and maxdepth is None

    async def plan(self, source: Arguments, target: Arguments, skip_missing: bool = False) -> list[Transfer]:
        """Returns the transfers, each directory before its content. `skip_missing` applies to the names in a list."""
        if isinstance(source, list):
            transfers = await self._plan_list(source, target, skip_missing)
        elif isinstance(target, list):
            found = await self._plan_one(source, Argument("/", has_slash=True))
            transfers = [Transfer(transfer.source, name.path) for transfer, name in _zip(found, target)]
        else:
            transfers = await self._plan_one(source, target)
        transfers = list({(transfer.source["name"], transfer.target): transfer for transfer in transfers}.values())
        check_targets(transfers, merge=True)
        return transfers

    async def _plan_one(self, source: Argument, target: Argument) -> list[Transfer]:
        pattern = await parse(self._sources, *source)
        if pattern.components:
            return await self._plan_pattern(pattern, target.path)
        entries = await self._select(pattern)
        if self._is_move and source.path == target.path:
            return []
        is_into = is_directory(await self._targets.lookup(target.path, follow=True))
        if is_directory(entries[0]):
            # For a copy, as in fsspec, a slash marks even a missing target as the parent.
            is_into = (is_into or (target.has_slash and not self._is_move)) and not source.has_slash
        else:
            is_into = is_into or target.has_slash
        if not self._renames_trees:
            entries = self._without_partial_directories(entries)
        return _rebase(entries, posixpath.dirname(source.path) if is_into else source.path, target.path)

    async def _plan_list(self, sources: list[Argument], target: Arguments, skip_missing: bool) -> list[Transfer]:
        async def plan_item(item: tuple[Argument, Argument]) -> list[Transfer]:
            source, name = item
            is_paired = isinstance(target, list)
            pattern = Pattern(source.path, [], False) if is_paired else await parse(self._sources, *source)
            if pattern.components:
                tops = [Pattern(entry["name"], [], False) for entry in await match(self._sources, pattern, self._maxdepth)]
            else:
                tops = [pattern]
            transfers = []
            for top in tops:
                try:
                    entries = await self._select(top)
                except FileNotFoundError:
                    if skip_missing:
                        continue
                    raise
                transfers += _rebase(entries, top.base if is_paired else posixpath.dirname(top.base), name.path)
            return transfers

        items = _zip(sources, target) if isinstance(target, list) else [(source, target) for source in sources]
        transfers = [transfer for planned in await run_all(plan_item, items, self._batch_size) for transfer in planned]
        if sources and not transfers and not skip_missing:
            raise not_found([source.path for source in sources])
        return [transfer for transfer in transfers if not (self._is_move and self._maxdepth and is_directory(transfer.source))]

    async def _plan_pattern(self, pattern: Pattern, target: str) -> list[Transfer]:
        entries = await self._select(pattern)
        if not entries:
            raise not_found(posixpath.join(pattern.base, *pattern.components))
        entries = self._without_partial_directories(entries)
        if not entries:
            return []
        # As in fsspec, the target stands for the deepest directory that contains everything.
        names = [entry["name"] for entry in entries]
        root = posixpath.commonpath(names) if len(names) > 1 else posixpath.dirname(names[0])
        if self._renames_trees:
            matched = set(names)
            entries = [entry for entry in entries if matched.isdisjoint(ancestors(entry["name"]))]
        return _rebase(entries, root, target)

    async def _select(self, pattern: Pattern) -> list[Info]:
        return await select(self._sources, pattern, self._recursive and not self._renames_trees, self._maxdepth, follow=not self._is_move)

    def _without_partial_directories(self, entries: list[Info]) -> list[Info]:
        """Drops the directories, unless all their content is transferred."""
        return entries if self._recursive and self._maxdepth is None else [entry for entry in entries if not is_directory(entry)]


def _zip(sources: list[T], targets: list[Argument]) -> list[tuple[T, Argument]]:
    if len(sources) != len(targets):
        raise ValueError(f"there are {len(sources)} sources and {len(targets)} targets")
    return list(zip(sources, targets))


def _rebase(entries: list[Info], root: str, target: str) -> list[Transfer]:
    start = len(root.rstrip("/"))
    return [Transfer(entry, target.rstrip("/") + entry["name"][start:] or "/") for entry in entries]


def ancestors(path: str) -> Iterator[str]:
    while path != (parent := posixpath.dirname(path)):
        yield (path := parent)


def refusal(transfer: Transfer, cause: str) -> OSError:
    return OSError(errno.EINVAL, cause, transfer.source["name"], None, transfer.target)


def check_targets(transfers: list[Transfer], merge: bool) -> None:
    """Refuses two sources with one target, unless `merge` is set and both are directories."""
    first: dict[str, Info] = {}
    for transfer in transfers:
        other = first.setdefault(transfer.target, transfer.source)
        if other is not transfer.source and not (merge and is_directory(other) and is_directory(transfer.source)):
            raise refusal(transfer, f"{other['name']} has the same target")


def check_sources_survive(transfers: list[Transfer]) -> None:
    """Refuses a file of one tree as the target of another source: the result would depend on the order."""
    files = {transfer.source["name"] for transfer in transfers if not is_directory(transfer.source)}
    for transfer in transfers:
        if transfer.target in files and transfer.target != transfer.source["name"]:
            raise refusal(transfer, "the target is also a source")
