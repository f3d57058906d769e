"""The umask of the process, which all clients share."""

import os
from dataclasses import dataclass

from ..checks import Result
from ..dice import Dice
from ..steps import Operation, Step
from ..trial import Trial
from .base import Feature, as_root


@dataclass(frozen=True)
class SetUmask(Operation):
    method = "run"
    umask: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls(dice.choice(("002", "027", "077"))))

    def perform(self, trial: Trial, step: Step) -> Result:
        os.umask(int(self.umask, 8))
        return Result()


class Umask(Feature):
    operations = (SetUmask,)
    frequency = 0.15
