"""The trash of `ashlar fs rm`."""

import errno
import os
from dataclasses import dataclass
from pathlib import Path
from tempfile import mkdtemp

from ..checks import Result, check_verdict
from ..dice import Dice
from ..interfaces.base import Interface
from ..interfaces.command_line import CommandLine
from ..steps import Operation, Step, has_wildcards
from ..tree import is_directory, parent
from ..trial import Trial
from .base import Feature, as_root


@dataclass(frozen=True)
class TrashOperation(Operation):
    method = "run"
    path: str

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def run(self, trial: Trial, step: Step, *arguments: str) -> Result:
        client = trial.client_as(CommandLine, step)
        return trial.call(lambda: client.run("fs", *arguments, client.absolute(self.path)))


@dataclass(frozen=True)
class MoveToTrash(TrashOperation):
    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls(dice.entry()))

    def applies(self, trial: Trial, client: Interface) -> bool:
        return self.path in trial.tree and not has_wildcards(self.path)

    def perform(self, trial: Trial, step: Step) -> Result:
        actual = self.run(trial, step, "rm", "--recursive")
        if not trial.is_excused(step, actual):
            check_verdict(actual, Result())
            if self._has_other_names(trial):
                os.unlink(trial.reference.local(self.path))
                return actual
            item = Path(mkdtemp(dir=trial.reference.directory), "item")
            os.rename(trial.reference.local(self.path), item)
            trial.feature(Trash).items.setdefault(self.path, []).append(item)
        return actual

    def _has_other_names(self, trial: Trial) -> bool:
        """Returns whether the file stays in the tree under a hard link. Its name is then not kept."""
        inode = trial.tree[self.path].inode
        return any(path != self.path and entry.inode == inode for path, entry in trial.tree.items())


@dataclass(frozen=True)
class RestoreFromTrash(TrashOperation):
    weight = 2

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        paths = list(dice.trial.feature(Trash).items)
        return as_root(cls(dice.choice(paths))) if paths else None

    def applies(self, trial: Trial, client: Interface) -> bool:
        return bool(trial.feature(Trash).items.get(self.path))

    def perform(self, trial: Trial, step: Step) -> Result:
        actual = self.run(trial, step, "trash", "restore")
        if not trial.is_excused(step, actual):
            is_free = self.path not in trial.tree and is_directory(trial.tree, parent(self.path))
            check_verdict(actual, Result() if is_free else Result(error=OSError(errno.EEXIST, "the name exists, or its directory is missing")))
            if is_free:
                trial.feature(Trash).items[self.path].pop().rename(trial.reference.local(self.path))
        return actual


class Trash(Feature):
    operations = (MoveToTrash, RestoreFromTrash)

    def __init__(self, trial: Trial) -> None:
        super().__init__(trial)
        # The items that were removed from each path, the oldest first.
        self.items: dict[str, list[Path]] = {}

    def permits(self, step: Step) -> bool:
        # A file in the trash is invisible, so a feature could not follow it there.
        return not isinstance(step.operation, MoveToTrash) or not any(feature.follows_inodes() for feature in self.trial.features)
