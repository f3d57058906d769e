"""Access control lists."""

import errno
import os
from dataclasses import dataclass
from pathlib import Path

from ..checks import Check, Result, Violation
from ..dice import Dice
from ..interfaces.base import Interface
from ..steps import Operation, Step
from ..tree import Tree, is_directory, is_within
from ..users import USERS
from .base import Feature

GRANTEES = ("owner", "member", "stranger")
ATTRIBUTES = ("system.posix_acl_access", "system.posix_acl_default")


def read_acls(path: str | Path) -> dict[str, bytes]:
    acls = {}
    for name in ATTRIBUTES:
        try:
            acls[name] = os.getxattr(path, name)
        except OSError as error:
            if error.errno != errno.ENODATA:
                raise
    return acls


def describe(acls: dict[str, bytes]) -> str:
    # A version of four bytes, and eight bytes for each entry.
    return ", ".join(f"{name} {value[4:].hex(' ', 8)}" for name, value in acls.items()) or "none"


@dataclass(frozen=True)
class Grant(Operation):
    method = "grant"
    weight = 3
    # `fs setfacl` makes no change if the entry is already there, and then accepts any user.
    may_do_nothing = True
    path: str
    grantee: str
    permissions: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        path = dice.entry()
        permissions = ("rwx", "r-x", "--x") if is_directory(dice.trial.tree, path) else ("rw-", "r--", "-w-")
        return dice.step(cls(path, dice.choice(GRANTEES), dice.choice(permissions)))

    def sources(self) -> tuple[str, ...]:
        return (self.path,)

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def call(self, client: Interface) -> None:
        client.grant(self.path, USERS[self.grantee], self.permissions)


class Acls(Feature):
    operations = (Grant,)
    is_used = False

    def _actual(self, path: str) -> dict[str, bytes]:
        return dict(self.trial.require("reading an ACL", lambda: read_acls(self.trial.mounted(f"{self.trial.root}/{path}"))).value)

    def adopt(self, path: str) -> None:
        if not self.is_used:
            return
        local = self.trial.reference.local(path)
        for name in read_acls(local):
            os.removexattr(local, name)
        for name, value in self._actual(path).items():
            os.setxattr(local, name, value)

    def record(self, step: Step, result: Result, before: Tree) -> None:
        self.is_used |= isinstance(step.operation, Grant)
        if not self.is_used:
            return
        tree = self.trial.tree
        for path in (path for path, entry in tree.items() if entry.target is None and is_within(path, "")):
            actual = self._actual(path)
            expected = read_acls(self.trial.reference.local(path))
            if actual != expected:
                raise Violation(Check.AGREEMENT, f"the ACLs of {path!r} are {describe(actual)}, and in the reference {describe(expected)}")
