"""The checks, as functions of results and trees."""

import errno
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from .tree import Tree, content_at, differing_paths, is_directory, is_within

DENIED = (errno.EACCES, errno.EPERM)
# Nothing in a healthy cluster explains these.
INTERNAL = (errno.EIO, errno.ETIMEDOUT, errno.EPROTO)


class Check(StrEnum):
    CONSERVATION = "conservation"
    ONE_VERSION = "one version"
    PERMISSIONS = "permissions"
    AGREEMENT = "agreement"
    TERMINATION = "termination"
    SPACE = "space"
    REVOCATION = "revocation"
    ENCRYPTION = "encryption"
    FEED = "feed"


class Violation(Exception):
    def __init__(self, check: Check, detail: str) -> None:
        super().__init__(f"{check}: {detail}")
        self.check = check
        self.detail = detail


@dataclass(frozen=True)
class Result:
    """The value or the error of a call."""

    value: Any = None
    error: OSError | None = None


def describe_mismatch(actual: bytes, expected: bytes) -> str:
    offset = next((at for at, pair in enumerate(zip(actual, expected, strict=False)) if pair[0] != pair[1]), None)
    difference = "are equal as far as both go" if offset is None else f"differ at offset {offset}"
    return f"{len(actual)} bytes for the expected {len(expected)}, which {difference}"


def check_cause(actual: Result) -> None:
    if actual.error and actual.error.errno in INTERNAL:
        raise Violation(Check.TERMINATION, f"an internal error: {actual.error}")


def check_verdict(actual: Result, expected: Result, may_do_nothing: bool = False) -> None:
    """Checks that the cluster accepts a call if and only if the reference does."""
    if actual.error and not expected.error:
        check = Check.PERMISSIONS if actual.error.errno in DENIED else Check.AGREEMENT
        raise Violation(check, f"refused, but the reference accepts it: {actual.error}")
    if expected.error and not actual.error and not may_do_nothing:
        check = Check.PERMISSIONS if expected.error.errno in DENIED else Check.AGREEMENT
        raise Violation(check, f"accepted, but the reference refuses it: {expected.error.strerror}")


def check_one_version(content: bytes, versions: list[bytes]) -> None:
    if content not in versions:
        raise Violation(Check.ONE_VERSION, f"the result is no version of its source: {describe_mismatch(content, versions[0])}")


def check_equal_trees(actual: Tree, expected: Tree, prefix: str = "") -> None:
    paths = differing_paths(actual, expected)
    for path in paths:
        content = content_at(expected, path)
        found = content_at(actual, path)
        if content is not None and found != content:
            state = "is missing" if found is None else f"has {describe_mismatch(found, content)}"
            raise Violation(Check.CONSERVATION, f"{prefix + path!r} {state}")
    for path in paths:
        raise Violation(Check.AGREEMENT, f"{prefix + path!r} is {actual.get(path, 'missing')}, and in the reference {expected.get(path, 'missing')}")


def check_confined(before: Tree, after: Tree, paths: Iterable[str], scope: tuple[str, ...]) -> None:
    """Checks that the changed paths lie in the scope, or are new directories."""
    for path in paths:
        is_parent = path not in before and is_directory(after, path)
        if before.get(path) != after.get(path) and not is_parent and not any(is_within(path, directory) for directory in scope):
            raise Violation(Check.CONSERVATION, f"{path!r} was {before.get(path, 'missing')}, and is {after.get(path, 'missing')}")


def check_survivors(after: Tree, survivors: dict[str, bytes], growing: set[str]) -> None:
    """Checks that the content of these files exists under some name. A growing file may have more bytes at its end."""
    contents = {entry.content for entry in after.values() if entry.content is not None}
    for path, content in survivors.items():
        if content not in contents and not (path in growing and any(other.startswith(content) for other in contents)):
            raise Violation(Check.CONSERVATION, f"the content of {path!r} exists nowhere")
