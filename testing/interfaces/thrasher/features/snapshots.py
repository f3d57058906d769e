"""Snapshots of the root. The reference keeps a copy for each."""

import errno
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from ..checks import Result, check_equal_trees, check_verdict
from ..dice import Dice
from ..interfaces.base import Interface
from ..steps import Operation, Step
from ..tree import SNAPSHOTS, Tree, scan_local
from ..trial import Trial
from .base import Command, Feature, as_root

# Few names, so that a new snapshot often has the name of a deleted one.
NAMES = ("s", "s", "t")


def copy_tree(source: Path, target: Path) -> None:
    subprocess.run(["cp", "--archive", "--no-target-directory", source, target], check=True)


@dataclass(frozen=True)
class AllowSnapshots(Command):
    def arguments(self, root: str) -> list[str]:
        return ["fs", "snapshot", "allow", root]


@dataclass(frozen=True)
class SnapshotOperation(Operation):
    name: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        operation = cls(dice.choice(NAMES))
        return dice.step(operation, "" if dice.chance(0.2) else "owner") or Step("owner", "cli", operation)

    def sources(self) -> tuple[str, ...]:
        return ("",)

    def exists(self, trial: Trial) -> bool:
        return (trial.reference.snapshots / self.name).exists()

    def change_reference(self, trial: Trial) -> None:
        raise NotImplementedError

    def perform(self, trial: Trial, step: Step) -> Result:
        actual = trial.call(lambda: self.call(trial.client(step)))
        is_allowed = step.user in ("root", "owner")
        check_verdict(actual, Result() if is_allowed else Result(error=OSError(errno.EPERM, "only the owner manages snapshots")))
        if is_allowed:
            self.change_reference(trial)
        return actual


@dataclass(frozen=True)
class CreateSnapshot(SnapshotOperation):
    method = "create_snapshot"
    weight = 3

    def applies(self, trial: Trial, client: Interface) -> bool:
        return trial.feature(Snapshots).is_allowed and not self.exists(trial)

    def call(self, client: Interface) -> None:
        client.create_snapshot(self.name)

    def change_reference(self, trial: Trial) -> None:
        copy_tree(trial.reference.root, trial.reference.snapshots / self.name)


@dataclass(frozen=True)
class DeleteSnapshot(SnapshotOperation):
    method = "delete_snapshot"

    def applies(self, trial: Trial, client: Interface) -> bool:
        return self.exists(trial)

    def call(self, client: Interface) -> None:
        client.delete_snapshot(self.name)

    def change_reference(self, trial: Trial) -> None:
        shutil.rmtree(trial.reference.snapshots / self.name)


@dataclass(frozen=True)
class RotateSnapshot(DeleteSnapshot):
    """Replaces a snapshot with a new one of the same name."""

    weight = 3

    def call(self, client: Interface) -> None:
        client.delete_snapshot(self.name)
        client.create_snapshot(self.name)

    def change_reference(self, trial: Trial) -> None:
        super().change_reference(trial)
        copy_tree(trial.reference.root, trial.reference.snapshots / self.name)


@dataclass(frozen=True)
class RestoreSnapshot(Command):
    weight = 0.5
    name: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls(dice.choice(NAMES)))

    def changes(self) -> tuple[str, ...]:
        return ("",)

    def applies(self, trial: Trial, client: Interface) -> bool:
        # A restore keeps some inodes and replaces others, which only a feature that follows inodes can notice.
        return (trial.reference.snapshots / self.name).exists() and not any(feature.follows_inodes() for feature in trial.features)

    def arguments(self, root: str) -> list[str]:
        return ["fs", "snapshot", "restore", "--yes", root, self.name]

    def perform(self, trial: Trial, step: Step) -> Result:
        result = super().perform(trial, step)
        shutil.rmtree(trial.reference.root)
        copy_tree(trial.reference.snapshots / self.name, trial.reference.root)
        # The name of this snapshot has the time in seconds, so a second restore could not take its own.
        for snapshot in trial.world.observer.snapshots(trial.root):
            if snapshot["name"].startswith("before-restore-"):
                trial.world.observer.delete_snapshot(trial.root, snapshot["name"])
        return result


class Snapshots(Feature):
    setup = (as_root(AllowSnapshots()),)
    operations = (CreateSnapshot, DeleteSnapshot, RotateSnapshot, RestoreSnapshot)
    frequency = 0.4
    is_allowed = False

    def record(self, step: Step, result: Result, before: Tree) -> None:
        self.is_allowed |= isinstance(step.operation, AllowSnapshots)

    def finish(self) -> None:
        for copy in sorted(self.trial.reference.snapshots.iterdir()):
            path = f"{SNAPSHOTS}/{copy.name}/"
            check_equal_trees(self.trial.observe(f"{self.trial.root}/{path}"), scan_local(copy), path)
