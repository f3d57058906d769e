"""Default ACLs, which new files and directories inherit."""

from dataclasses import dataclass

from ..dice import Dice
from ..interfaces.base import Interface
from ..steps import Step
from ..tree import is_directory
from ..trial import Trial
from ..users import USERS
from .acls import GRANTEES, Grant
from .base import Feature


@dataclass(frozen=True)
class GrantDefault(Grant):
    weight = 2

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        operation = cls(dice.directory(), dice.choice(GRANTEES), dice.choice(("rwx", "r-x", "---")))
        return dice.step(operation, "" if dice.chance(0.5) else "root")

    def applies(self, trial: Trial, client: Interface) -> bool:
        return is_directory(trial.tree, self.path) and super().applies(trial, client)

    def call(self, client: Interface) -> None:
        client.grant(self.path, USERS[self.grantee], self.permissions, is_default=True)


class DefaultAcls(Feature):
    """`Acls` compares the ACLs."""

    operations = (GrantDefault,)
    frequency = 0.2
