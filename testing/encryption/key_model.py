"""The files of a trial with the keys that the manual gives them, and the checks that compare them with a cluster."""

import errno
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from enum import StrEnum, auto
from typing import Any


class Check(StrEnum):
    ERASURE = auto()
    SURVIVAL = auto()
    INVENTORY = auto()
    RIGHTS = auto()
    RESIDUE = auto()
    AVAILABILITY = auto()


class Violation(Exception):
    def __init__(self, check: Check, detail: str) -> None:
        super().__init__(f"{check}: {detail}")
        self.check = check


@dataclass(frozen=True)
class File:
    content: bytes = field(repr=False)
    key: str | None
    # Whether the key was chosen. None if the manual leaves that open.
    is_chosen: bool | None = False


Files = dict[str, File]


def read(files: Any, path: str) -> bytes | None:
    """Returns the content of a file, or None if its key cannot be used."""
    try:
        return bytes(files.cat_file(path))
    except OSError as error:
        if error.errno == errno.ENOKEY:
            return None
        raise Violation(Check.SURVIVAL, f"{path} cannot be read: {error}") from error


def keys_below(files: Any, root: str) -> dict[str, str | None]:
    """Returns the key of each file, by its path below the root."""
    return {path.removeprefix(root): info["encryption_key"] for path, info in files.find(root, detail=True).items()}


def check_tree(files: Any, root: str, expected: Files, destroyed: Collection[str]) -> None:
    """Checks that exactly the content under destroyed keys is unreadable."""
    actual = keys_below(files, root)
    if actual.keys() != expected.keys():
        raise Violation(Check.SURVIVAL, f"{root} has {sorted(actual)} instead of {sorted(expected)}")
    for path, file in expected.items():
        if actual[path] != file.key:
            raise Violation(Check.ERASURE, f"{root}{path} has the key {actual[path]}, so destroying {file.key} would not erase it")
        content = read(files, root + path)
        if file.key in destroyed and content is not None:
            raise Violation(Check.ERASURE, f"{root}{path} is readable, although {file.key} is destroyed")
        if file.key not in destroyed and content != file.content:
            raise Violation(Check.SURVIVAL, f"{root}{path}, under {file.key}, {'is unreadable' if content is None else 'has changed'}")


def check_rights(before: Mapping[str, Any], after: Mapping[str, Any]) -> None:
    """Checks that a move has given no user more access to a file."""
    if after["uid"] != before["uid"] or after["mode"] & ~before["mode"] & 0o777:
        raise Violation(Check.RIGHTS, f"a move has made {before['uid']}:{before['mode']:o} into {after['uid']}:{after['mode']:o}")
