"""The users of a trial."""

import ctypes
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

_LIBC = ctypes.CDLL(None)


@dataclass(frozen=True)
class User:
    name: str
    uid: int
    gid: int

    @contextmanager
    def acting(self) -> Iterator[None]:
        """Makes the kernel check the file accesses of the calling thread against this user."""
        _LIBC.setfsgid(self.gid)
        _LIBC.setfsuid(self.uid)
        try:
            yield
        finally:
            _LIBC.setfsuid(0)
            _LIBC.setfsgid(0)


ROOT = User("root", 0, 0)
OWNER = User("owner", 41001, 41000)
MEMBER = User("member", 41002, 41000)
STRANGER = User("stranger", 41003, 41003)
USERS = {user.name: user for user in (ROOT, OWNER, MEMBER, STRANGER)}
