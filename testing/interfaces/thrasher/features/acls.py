"""Access control lists."""

from dataclasses import dataclass

from ..dice import Dice
from ..interfaces.base import Interface
from ..steps import Operation, Step
from ..tree import is_directory
from ..users import USERS
from .base import Feature


@dataclass(frozen=True)
class Grant(Operation):
    method = "grant"
    weight = 3
    # setfacl(1) makes no call if the entry is already there.
    may_do_nothing = True
    path: str
    grantee: str
    permissions: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        path = dice.entry()
        permissions = ("rwx", "r-x", "--x") if is_directory(dice.trial.tree, path) else ("rw-", "r--", "-w-")
        return dice.step(cls(path, dice.choice(("owner", "member", "stranger")), dice.choice(permissions)))

    def sources(self) -> tuple[str, ...]:
        return (self.path,)

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def call(self, client: Interface) -> None:
        client.grant(self.path, USERS[self.grantee], self.permissions)


class Acls(Feature):
    operations = (Grant,)
