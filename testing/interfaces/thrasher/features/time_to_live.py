"""A time to live of the root, which only files that are made old exceed."""

import os
from dataclasses import dataclass

from harness.wait import wait_until

from ..checks import Result
from ..dice import Dice
from ..interfaces.base import Interface
from ..steps import Operation, Step
from ..tree import Tree, content_at
from ..trial import Trial
from .base import Command, Feature, as_root


@dataclass(frozen=True)
class SetTimeToLive(Command):
    def arguments(self, root: str) -> list[str]:
        return ["fs", "ttl", "set", "1d", root]


@dataclass(frozen=True)
class Expire(Operation):
    """Makes a file older than the time to live, and waits for its removal."""

    method = "open"
    weight = 0.5
    path: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return Step("root", "mount", cls(dice.file()))

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        # Open files and versions are exempt.
        is_exempt = any(feature.follows_inodes() for feature in trial.features)
        is_plain = content_at(trial.tree, self.path) is not None and os.stat(trial.reference.local(self.path)).st_nlink == 1
        return trial.feature(TimeToLive).is_set and is_plain and not is_exempt

    def perform(self, trial: Trial, step: Step) -> Result:
        trial.require("setting the time", lambda: os.utime(trial.client(step).absolute(self.path), (1, 1)))
        os.unlink(trial.reference.local(self.path))
        return trial.require("the expiry", lambda: wait_until("the file expires", lambda: not trial.world.observer.exists(f"{trial.root}/{self.path}")))


class TimeToLive(Feature):
    setup = (as_root(SetTimeToLive()),)
    operations = (Expire,)
    frequency = 0.15
    is_set = False

    def record(self, step: Step, result: Result, before: Tree) -> None:
        self.is_set |= isinstance(step.operation, SetTimeToLive)
