"""Snapshots of the root. The reference keeps a copy for each."""

import errno
import json
import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from ..checks import Check, Result, Violation, check_equal_trees, check_verdict
from ..dice import Dice
from ..interfaces.base import Interface
from ..interfaces.command_line import CommandLine
from ..steps import Operation, Step
from ..tree import SNAPSHOTS, Tree, differing_paths, is_within, parent, scan_local
from ..trial import Diverged, Trial
from ..users import OWNER
from .base import Command, Feature, as_root
from .transfers import as_any_user, is_plain, transfer, without_owners
from .versions import Versions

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
    name: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_any_user(dice, cls(dice.choice(NAMES)))

    def changes(self) -> tuple[str, ...]:
        return ("",)

    def applies(self, trial: Trial, client: Interface) -> bool:
        # A restore keeps some inodes and replaces others, which open files would notice.
        is_in_use = any(feature.follows_inodes() for feature in trial.features if not isinstance(feature, Versions))
        return (trial.reference.snapshots / self.name).exists() and not is_in_use

    def perform(self, trial: Trial, step: Step) -> Result:
        client = trial.client_as(CommandLine, step)
        present = trial.reference.scan()
        past = scan_local(trial.reference.snapshots / self.name)
        result = transfer(trial, step, lambda: client.run("fs", "snapshot", "restore", "--yes", trial.root, self.name), trial.root, [present, past])
        if result.error:
            return result
        shutil.rmtree(trial.reference.root)
        copy_tree(trial.reference.snapshots / self.name, trial.reference.root)
        trial.feature(Versions).follow_transfer(list(present | past))
        for snapshot in trial.world.observer.snapshots(trial.root):
            if snapshot["name"].startswith("before-restore-"):
                trial.world.observer.delete_snapshot(trial.root, snapshot["name"])
        if step.user != "root" and (actual := trial.observe(trial.root)) != past:
            check_equal_trees(without_owners(actual), without_owners(past))
            # Only root can give files to other users.
            if not is_plain(past):
                raise Diverged
        return result


@dataclass(frozen=True)
class CompareSnapshot(Operation):
    """The difference from a snapshot to the present covers every change, and names nothing in another user's private directory."""

    method = "run"
    name: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_any_user(dice, cls(dice.choice(NAMES)))

    def sources(self) -> tuple[str, ...]:
        return ("",)

    def applies(self, trial: Trial, client: Interface) -> bool:
        return (trial.reference.snapshots / self.name).exists()

    def perform(self, trial: Trial, step: Step) -> Result:
        client = trial.client_as(CommandLine, step)
        present = trial.reference.scan()
        past = scan_local(trial.reference.snapshots / self.name)
        result = transfer(trial, step, lambda: client.run("fs", "snapshot", "diff", "--json", trial.root, self.name), trial.root, [present, past])
        if result.error:
            return result
        changes = json.loads(result.value)
        # JSON replaces the bytes of a name that are not UTF-8.
        moved = {path for change in changes if change["change"] != "modified" for path in (change["path"], change.get("from")) if path}
        listed = moved | {change["path"] for change in changes}
        for path in differing_paths(past, present):
            text = os.fsencode(path).decode(errors="replace")
            is_linked = path in present and os.lstat(trial.reference.local(path)).st_nlink > 1
            if path and not is_linked and text not in listed and not any(is_within(text, top) for top in moved):
                raise Violation(Check.AGREEMENT, f"the difference lacks {path!r}: {changes}")
        for path in listed if step.user != "root" else ():
            if all(is_private(tree, parent(path)) for tree in (past, present)):
                raise Violation(Check.PERMISSIONS, f"the difference shows {path!r}, which the owner cannot list")
        return result


def is_private(tree: Tree, directory: str) -> bool:
    return any(is_within(directory, path) and entry.uid != OWNER.uid and not entry.mode & 0o044 for path, entry in tree.items())


class Snapshots(Feature):
    setup = (as_root(AllowSnapshots()),)
    operations = (CreateSnapshot, DeleteSnapshot, RotateSnapshot, RestoreSnapshot, CompareSnapshot)
    frequency = 0.4
    is_allowed = False

    def record(self, step: Step, result: Result, before: Tree) -> None:
        self.is_allowed |= isinstance(step.operation, AllowSnapshots)

    def finish(self) -> None:
        for copy in sorted(self.trial.reference.snapshots.iterdir()):
            path = f"{SNAPSHOTS}/{copy.name}/"
            check_equal_trees(self.trial.observe(f"{self.trial.root}/{path}"), scan_local(copy), path)
