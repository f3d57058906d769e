"""The state of a directory tree. Paths are relative to its root, which is the empty path."""

import os
import stat
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from fsspec import AbstractFileSystem

SNAPSHOTS = ".snapshot"


@dataclass(frozen=True)
class Entry:
    """A file if it has a content, a symbolic link if it has a target, and otherwise a directory."""

    content: bytes | None
    mode: int
    uid: int
    gid: int
    inode: int = field(compare=False)
    target: str | None = None

    @property
    def size(self) -> int | None:
        """The length of a file or a link, and None for a directory."""
        if self.target is not None:
            return len(os.fsencode(self.target))
        return None if self.content is None else len(self.content)

    def __str__(self) -> str:
        if self.target is not None:
            return f"a link to {self.target!r} ({self.uid}:{self.gid})"
        kind = "a directory" if self.content is None else f"a file of {len(self.content)} bytes"
        return f"{kind} ({self.mode:o} {self.uid}:{self.gid})"


Tree = dict[str, Entry]
# Contents by inode, length and modification time.
ContentCache = dict[tuple[int, int, float], bytes]


def join(*parts: str) -> str:
    return "/".join(part for part in parts if part)


def parent(path: str) -> str:
    return os.path.dirname(path.rstrip("/"))


def name_of(path: str) -> str:
    return os.path.basename(path.rstrip("/"))


def is_within(path: str, directory: str) -> bool:
    """Returns whether a path is the directory or lies below it. Snapshots do not lie below the root."""
    if not directory:
        return not is_within(path, SNAPSHOTS)
    return f"{path}/".startswith(directory.rstrip("/") + "/")


def overlap(first: str, second: str) -> bool:
    return is_within(first, second) or is_within(second, first)


def content_at(tree: Tree, path: str) -> bytes | None:
    return tree[path].content if path in tree else None


def is_directory(tree: Tree, path: str) -> bool:
    return path in tree and tree[path].size is None


def links_within(tree: Tree, directory: str) -> dict[str, str]:
    return {path: entry.target for path, entry in tree.items() if entry.target is not None and is_within(path, directory)}


def files_within(tree: Tree, directory: str) -> dict[str, bytes]:
    return {path: entry.content for path, entry in tree.items() if entry.content is not None and is_within(path, directory)}


def link_entry(path: Path) -> Entry:
    status = path.lstat()
    return Entry(None, stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid, status.st_ino, os.readlink(path))


def scan_local(root: Path, path: str = "") -> Tree:
    if (root / path).is_symlink():
        return {path: link_entry(root / path)}
    status = (root / path).stat()
    content = None if stat.S_ISDIR(status.st_mode) else (root / path).read_bytes()
    tree = {path: Entry(content, stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid, status.st_ino)}
    for name in sorted(os.listdir(root / path)) if content is None else ():
        tree |= scan_local(root, join(path, name))
    return tree


def scan_cluster(fs: AbstractFileSystem, root: str, cache: ContentCache, mounted: Callable[[str], Path]) -> Tree:
    """`mounted` returns a path on a mount, where links are read: the Python package does not show their targets."""

    def read(info: dict[str, Any]) -> bytes:
        key = info["ino"], info["size"], info["mtime"]
        if key not in cache:
            cache[key] = fs.cat_file(info["name"]) if info["size"] else b""
        return cache[key]

    def scan(path: str, info: dict[str, Any]) -> Tree:
        if info["islink"]:
            return {path: link_entry(mounted(info["name"]))}
        content = None if info["type"] == "directory" else read(info)
        tree = {path: Entry(content, stat.S_IMODE(info["mode"]), info["uid"], info["gid"], info["ino"])}
        for child in fs.ls(info["name"], detail=True) if content is None else ():
            tree |= scan(join(path, name_of(child["name"])), child)
        return tree

    return scan("", fs.info(root))


def differing_paths(first: Tree, second: Tree) -> list[str]:
    return sorted(path for path in first.keys() | second.keys() if first.get(path) != second.get(path))
