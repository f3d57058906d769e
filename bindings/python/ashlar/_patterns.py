"""Expands patterns, one component at a time."""

import posixpath
import re
from glob import has_magic
from typing import NamedTuple

from fsspec.utils import glob_translate

from ._trees import Info, Tree, is_directory, not_found


class Pattern(NamedTuple):
    """A path, divided before its first wildcard. A plain name has no `components`."""

    base: str
    components: list[str]
    # It ends with a slash, so a pattern matches only directories, and a name stands for the content of its directory.
    has_slash: bool


async def parse(tree: Tree, path: str, has_slash: bool, always_expand: str = "") -> Pattern:
    """Finds the first wildcard. A component that exists is a name, unless it contains a character of `always_expand`."""
    if not has_magic(path):
        return Pattern(path, [], has_slash)
    components = path.split("/")
    for index, component in enumerate(components):
        if has_magic(component) and (set(component) & set(always_expand) or not await _exists(tree, components[: index + 1])):
            return Pattern("/".join(components[:index]) or "/", components[index:], has_slash)
    return Pattern(path, [], has_slash)


async def _exists(tree: Tree, components: list[str]) -> bool:
    # A pattern may be longer than any name.
    return len(components[-1].encode(errors="surrogateescape")) <= 255 and await tree.lookup("/".join(components)) is not None


async def match(tree: Tree, pattern: Pattern, maxdepth: int | None = None) -> list[Info]:
    """Returns the entries that match, sorted. It follows links only before the first wildcard. `maxdepth` limits `**`."""
    found: list[Info] = [{"name": pattern.base, "type": "directory"}]
    for index, component in enumerate(pattern.components):
        directories = [entry["name"] for entry in found if is_directory(entry)]
        if component == "**":
            rest = "/".join(pattern.components[index:])
            found = [entry for directory in directories for entry in await _match_below(tree, directory, rest, maxdepth)]
            break
        if has_magic(component):
            matcher = re.compile(glob_translate(component))
            children = [child for directory in directories for child in await tree.children(directory)]
            found = [child for child in children if matcher.match(posixpath.basename(child["name"]))]
        else:
            found = [entry for directory in directories if (entry := await tree.lookup(posixpath.join(directory, component)))]
    return sorted((entry for entry in found if is_directory(entry) or not pattern.has_slash), key=lambda entry: entry["name"])


async def _match_below(tree: Tree, directory: str, pattern: str, maxdepth: int | None) -> list[Info]:
    top = await tree.lookup(directory, follow=True)
    if top is None or not is_directory(top):
        return []
    matcher = re.compile(glob_translate(pattern))
    start = len(directory.rstrip("/")) + 1
    # A final `**` also matches the directory before it.
    suffix = "/" if pattern.endswith("**") else ""
    entries = [top, *await tree.descendants(top, maxdepth)]
    return [entry for entry in entries if matcher.match(entry["name"][start:] + (suffix if is_directory(entry) else ""))]


async def select(tree: Tree, pattern: Pattern, recursive: bool, maxdepth: int | None, follow: bool) -> list[Info]:
    """Returns the entry of a name or the matches of a pattern, and with `recursive` everything below them, sorted by name."""
    if pattern.components:
        tops = await match(tree, pattern, maxdepth)
        # The wildcard has used one level.
        maxdepth = None if maxdepth is None else maxdepth - 1
    elif entry := await tree.lookup(pattern.base):
        tops = [entry]
    else:
        raise not_found(pattern.base)
    selected: dict[str, Info] = {}
    for top in tops:
        # Without a limit, a match that is already selected came with its content.
        if maxdepth is None and top["name"] in selected:
            continue
        top = await tree.followed(top) if follow else top
        below = await tree.descendants(top, maxdepth, follow) if recursive else []
        selected.update((entry["name"], entry) for entry in [top, *below])
    return [selected[name] for name in sorted(selected)]
