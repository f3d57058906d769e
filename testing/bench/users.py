"""Runs workloads as an ordinary user: for root, the mount checks no groups, and programs such as tar make different calls."""

import os
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from unittest.mock import patch

# Also the gid. It needs no account.
USER_ID = 4000


def set_identity(uid: int, gid: int, groups: list[int]) -> None:
    # The saved ids remain those of root, which permits the next change. A child process loses them at its exec.
    os.setresuid(0, 0, 0)
    os.setgroups(groups)
    os.setresgid(gid, gid, 0)
    os.setresuid(uid, uid, 0)


@contextmanager
def acting_as(uid: int) -> Iterator[None]:
    """Changes the user of the whole process, which root must have started, and of the programs that it starts in the block."""
    previous = (os.getuid(), os.getgid(), os.getgroups())
    set_identity(uid, uid, [uid])
    try:
        yield
    finally:
        set_identity(*previous)


@contextmanager
def as_user() -> Iterator[None]:
    # git looks for its configuration in the home directory, and that of root is not readable.
    with patch.dict(os.environ, HOME="/nonexistent"), acting_as(USER_ID):
        yield


def as_root() -> AbstractContextManager[None]:
    return acting_as(0)


def user_directory(path: Path) -> Path:
    """Creates a directory that the ordinary user owns."""
    path.mkdir()
    os.chown(path, USER_ID, USER_ID)
    return path
