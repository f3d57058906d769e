"""Readers that stay open across other steps."""

import re
from dataclasses import dataclass, field

from ..checks import Check, Result, Violation, check_one_version, check_verdict
from ..dice import Dice
from ..interfaces.base import Interface, Reader
from ..steps import Operation, Step
from ..tree import SNAPSHOTS, Tree, content_at
from ..trial import Trial, attempt
from .base import Feature

SLOTS = 2


@dataclass
class OpenFile:
    step: Step
    path: str
    inode: int
    reader: Reader
    model: Reader
    head: bytes
    # The contents that the file and its name have had since it was opened.
    versions: list[bytes] = field(default_factory=list)
    is_disturbed: bool = False


@dataclass(frozen=True)
class OpenReader(Operation):
    """Opens a file, and reads its first bytes."""

    method = "open_reader"
    weight = 5
    slot: int
    path: str
    size: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        path = dice.file(snapshots=True)
        return dice.step(cls(dice.randrange(SLOTS), path, dice.choice((0, min(1, dice.length_of(path)), dice.length_of(path) // 2))))

    def sources(self) -> tuple[str, ...]:
        return (self.path,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        return self.slot not in trial.feature(Readers).files and content_at(trial.tree, self.path) is not None

    def perform(self, trial: Trial, step: Step) -> Result:
        actual = trial.call(lambda: trial.client(step).open_reader(self.path))
        if trial.is_excused(step, actual):
            return actual
        expected = attempt(lambda: trial.model(step).open_reader(self.path))
        check_verdict(actual, expected)
        if not actual.error:
            file = OpenFile(step, self.path, trial.tree[self.path].inode, actual.value, expected.value, b"", [trial.tree[self.path].content])
            trial.feature(Readers).files[self.slot] = file
            if self.size:
                file.head = trial.require("the first read", lambda: file.reader.read(self.size)).value
                check_one_version(file.head, [file.model.read(self.size)])
        return actual


@dataclass(frozen=True)
class FinishReader(Operation):
    """Reads the rest of an open file."""

    method = "open_reader"
    weight = 2
    slot: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        steps = dice.trial.feature(Readers).closing_steps(dice)
        return dice.choice(steps) if steps else None

    def applies(self, trial: Trial, client: Interface) -> bool:
        return self.slot in trial.feature(Readers).files

    def perform(self, trial: Trial, step: Step) -> Result:
        file = trial.feature(Readers).files[self.slot]
        actual = trial.call(lambda: file.reader.read(-1))
        if actual.error and not file.is_disturbed:
            raise Violation(Check.TERMINATION, f"reading an unchanged file failed: {actual.error}")
        if not actual.error:
            is_in_place = trial.client(file.step).dialect.reads_in_place
            check_one_version(file.head + actual.value, [file.head + file.model.read(-1)] if is_in_place else file.versions)
        trial.feature(Readers).release(self.slot)
        return actual


class Readers(Feature):
    operations = (OpenReader, FinishReader)
    frequency = 0.5

    def __init__(self, trial: Trial) -> None:
        super().__init__(trial)
        self.files: dict[int, OpenFile] = {}

    def open_paths(self) -> list[str]:
        # A change of the present file reaches a snapshot when that is rotated.
        return [path for file in self.files.values() for path in (file.path, re.sub(rf"^{SNAPSHOTS}/[^/]*/", "", file.path))]

    def follows_inodes(self) -> bool:
        return bool(self.files)

    def closing_steps(self, dice: Dice) -> list[Step]:
        return [Step(file.step.user, file.step.interface, FinishReader(slot)) for slot, file in self.files.items()]

    def record(self, step: Step, result: Result, before: Tree) -> None:
        for file in self.files.values():
            entries = [entry for path, entry in self.trial.tree.items() if path == file.path or entry.inode == file.inode]
            file.versions += [entry.content for entry in entries if entry.content is not None and entry.content not in file.versions]
            entry = self.trial.tree.get(file.path)
            file.is_disturbed |= entry != before.get(file.path) or entry is None or entry.inode != file.inode or step.operation.method in ("chmod", "grant")

    def release(self, slot: int) -> None:
        file = self.files.pop(slot)
        attempt(file.reader.close)
        file.model.close()

    def close(self) -> None:
        for slot in list(self.files):
            self.release(slot)
