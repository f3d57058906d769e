"""What a feature can add to a trial."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar

from ..checks import Result
from ..interfaces.command_line import CommandLine
from ..steps import Operation, Step
from ..tree import Tree

if TYPE_CHECKING:
    from ..dice import Dice
    from ..trial import Trial


class Feature:
    """Operations, and the state that the reference cannot hold for them.

    Every trial has all features, and a seed selects those whose operations it draws. A feature has no effect before its first step.
    """

    # The first steps of a trial.
    setup: ClassVar[tuple[Step, ...]] = ()
    operations: ClassVar[tuple[type[Operation], ...]] = ()
    # The share of the seeds that select the feature.
    frequency: ClassVar[float] = 0.25
    needs_bucket: ClassVar[bool] = False
    needs_sign_on: ClassVar[bool] = False

    def __init__(self, trial: "Trial") -> None:
        self.trial = trial

    @classmethod
    def first_steps(cls, dice: "Dice") -> tuple[Step, ...]:
        """Returns the setup of one seed."""
        return cls.setup

    def permits(self, step: Step) -> bool:
        """Returns false if the feature leaves the result of a step undefined."""
        return True

    def excuses(self, step: Step, error: OSError) -> bool:
        """Returns whether the feature is a documented reason for a refusal."""
        return False

    def excuses_writer(self, step: Step, error: OSError) -> bool:
        """Returns whether the feature is a documented reason for the failure of a writer that this step has opened."""
        return False

    def growing_paths(self, tree: Tree) -> list[str]:
        """Returns the files of a tree to which an open writer may add bytes at any time."""
        return []

    def open_paths(self) -> list[str]:
        """Returns the paths of open files, which later steps prefer."""
        return []

    def follows_inodes(self) -> bool:
        """Returns whether the feature needs the files of the reference to keep their identity."""
        return False

    def closing_steps(self, dice: "Dice") -> list[Step]:
        """Returns the steps that complete what earlier ones have begun."""
        return []

    def settle(self, actual: Tree) -> None:
        """Applies to the reference what the cluster may do at a time of its choice, and has done."""

    def adopt(self, path: str) -> None:
        """Copies to the reference the attributes that an interface has derived by a rule of its own."""

    def record(self, step: Step, result: Result, before: Tree) -> None:
        """Follows a step that the trial has verified."""

    def finish(self) -> None:
        """Checks the state at the end of a trial."""

    def close(self) -> None:
        """Releases what the feature holds, also after a violation."""


@dataclass(frozen=True)
class Command(Operation):
    """A step of `ashlar` that must succeed, and has no effect on the reference."""

    method = "run"

    def arguments(self, root: str) -> list[str]:
        raise NotImplementedError

    def perform(self, trial: "Trial", step: Step) -> Result:
        client = trial.client_as(CommandLine, step)
        return trial.require("the command", lambda: client.run(*self.arguments(trial.root)))


def as_root(operation: Operation) -> Step:
    return Step("root", "cli", operation)
