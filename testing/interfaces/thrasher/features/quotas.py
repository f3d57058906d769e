"""A quota of the root, near its present usage."""

import errno
from dataclasses import dataclass

from ..checks import Result
from ..dice import Dice
from ..steps import Step
from ..tree import Tree, files_within
from ..world import REPLICATION
from .base import Command, Feature, as_root


@dataclass(frozen=True)
class SetQuota(Command):
    space: int
    inodes: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        used = sum(map(len, files_within(dice.trial.tree, "").values()))
        return as_root(cls(REPLICATION * (used + dice.size() + dice.size()) + 1, len(dice.trial.tree) + dice.randrange(8)))

    def arguments(self, root: str) -> list[str]:
        return ["fs", "quota", f"--space={self.space}", f"--inodes={self.inodes}", root]


class Quotas(Feature):
    operations = (SetQuota,)
    frequency = 0.15
    is_set = False

    def record(self, step: Step, result: Result, before: Tree) -> None:
        self.is_set |= isinstance(step.operation, SetQuota)

    def close(self) -> None:
        # A mount would keep refused data for as long as the quota exists.
        if self.is_set:
            self.trial.world.run("fs", "quota", "--space=none", "--inodes=none", self.trial.root)

    def permits(self, step: Step) -> bool:
        # These commands must succeed.
        return not self.is_set or not isinstance(step.operation, Command) or not step.operation.changes()

    def excuses(self, step: Step, error: OSError) -> bool:
        # Removing and reading need no space.
        return self.is_set and error.errno == errno.EDQUOT and bool(step.operation.changes()) and step.operation.method != "remove"

    def excuses_writer(self, step: Step, error: OSError) -> bool:
        return self.excuses(step, error)
