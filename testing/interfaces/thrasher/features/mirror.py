"""Rounds of a mirror to another directory of the same cluster."""

from dataclasses import dataclass

from ..checks import Result, check_equal_trees
from ..dice import Dice
from ..interfaces.command_line import CommandLine
from ..steps import Operation, Step
from ..trial import Trial
from ..users import ROOT
from .base import Feature, as_root


@dataclass(frozen=True)
class MirrorRound(Operation):
    method = "run"
    weight = 2

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls())

    def sources(self) -> tuple[str, ...]:
        return ("",)

    def perform(self, trial: Trial, step: Step) -> Result:
        client = trial.client_as(CommandLine, step)
        target = f"{trial.root}.mirror"
        result = trial.require("the round", lambda: client.run("mirror", trial.root, f"--to={trial.world.config(ROOT)}:{target}"))
        check_equal_trees(trial.observe(target), trial.reference.scan(), "the mirror of /")
        return result


class Mirror(Feature):
    operations = (MirrorRound,)
    frequency = 0.2
