"""Writers that stay open across other steps."""

import errno
import os
from dataclasses import dataclass, replace

from ..checks import Check, Result, Violation, check_verdict
from ..dice import Dice, content
from ..interfaces.base import Interface, Visibility, Writer
from ..operations.content import can_append
from ..steps import Operation, Step, has_wildcards
from ..tree import Tree, content_at, is_directory, is_within, overlap, parent
from ..trial import Diverged, Trial, attempt
from .base import Command, Feature, as_root

SLOTS = 2


def reach(path: str) -> str:
    """Returns the path, or its directory if it may be a pattern."""
    return parent(path) if has_wildcards(path) else path


def align_links(tree: Tree, names: list[str], known: int) -> int:
    """Gives the names of a growing file its latest content, and returns that length.

    A scan reads them at different times. A name keeps content that is no prefix of the latest, or lacks some of the `known` bytes.
    """
    latest = max((content_at(tree, name) or b"" for name in names), key=len)
    for name in names:
        found = content_at(tree, name)
        if found is not None and len(found) >= known and latest.startswith(found):
            tree[name] = replace(tree[name], content=latest)
    return len(latest)


@dataclass
class OpenFile:
    step: Step
    path: str
    writer: Writer
    # The file in the reference, unless it appears at the end.
    model: Writer | None = None
    inode: int | None = None
    # What the writer has accepted, and the reference lacks.
    pending: bytes = b""
    # Whether another step has touched the file, which may cost the writer its lease or its rights.
    is_disturbed: bool = False
    # Whether the lease was recovered. No further byte may appear then, unless the writer succeeds.
    is_fenced: bool = False
    has_failed: bool = False
    is_closed: bool = False

    def names(self, tree: Tree) -> list[str]:
        return [path for path, entry in tree.items() if entry.inode == self.inode] if self.model else [self.path]

    def is_touched_by(self, paths: tuple[str, ...], tree: Tree) -> bool:
        return any(overlap(name, reach(path)) for name in self.names(tree) for path in paths)

    def is_in_transit(self) -> bool:
        """Returns whether more of the data may become visible at any time."""
        return self.model is not None and bool(self.pending) and not self.is_fenced

    def publish(self, size: int) -> None:
        """Writes pending bytes to the reference."""
        self.model.write(self.pending[:size])
        self.pending = self.pending[size:]


@dataclass(frozen=True)
class OpenWriter(Operation):
    """Creates or replaces a file, and writes its first bytes."""

    method = "open_writer"
    weight = 4
    slot: int
    path: str
    size: int
    fill: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        path = dice.file() if dice.chance(0.8) else dice.new_path()
        return dice.step(cls(dice.randrange(SLOTS), path, dice.size(), dice.fill()))

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        return self.slot not in trial.feature(Writers).files and is_directory(trial.tree, parent(self.path)) and not is_directory(trial.tree, self.path)

    def call(self, client: Interface) -> Writer:
        return client.open_writer(self.path)

    def perform(self, trial: Trial, step: Step) -> Result:
        actual = trial.call(lambda: self.call(trial.client(step)))
        if trial.is_excused(step, actual):
            return actual
        if actual.error:
            check_verdict(actual, attempt(lambda: self.call(trial.model(step)).close()))
            return actual
        file = OpenFile(step, self.path, actual.value)
        trial.feature(Writers).files[self.slot] = file
        if file.writer.visibility != Visibility.AT_CLOSE:
            expected = attempt(lambda: self.call(trial.model(step)))
            check_verdict(actual, expected)
            file.model = expected.value
            file.inode = os.stat(trial.reference.local(self.path)).st_ino
        return write(trial, step, file, content(self.fill, self.size))

    def inherits_attributes(self, before: Tree) -> bool:
        return self.path in before


@dataclass(frozen=True)
class OpenAppender(OpenWriter):
    """Opens a file for appending, and writes the first bytes."""

    method = "open_appender"

    def applies(self, trial: Trial, client: Interface) -> bool:
        return super().applies(trial, client) and can_append(trial, client, self, self.path)

    def call(self, client: Interface) -> Writer:
        return client.open_appender(self.path)

    def inherits_attributes(self, before: Tree) -> bool:
        return False


def write(trial: Trial, step: Step, file: OpenFile, data: bytes) -> Result:
    actual = trial.call(lambda: file.writer.write(data))
    file.pending += data
    if actual.error:
        give_up(trial, step, file, actual)
    elif file.writer.visibility == Visibility.AT_ONCE:
        file.publish(len(file.pending))
    return actual


def give_up(trial: Trial, step: Step, file: OpenFile, actual: Result) -> None:
    """Checks that a writer had a reason to fail. Any part of its data may stay."""
    # A descriptor keeps its file and its rights, whatever others do.
    may_be_fenced = file.is_disturbed and file.writer.visibility != Visibility.AT_ONCE
    if not may_be_fenced and not any(feature.excuses_writer(file.step, actual.error) for feature in trial.features):
        raise Violation(Check.CONSERVATION, f"an open writer lost its file: {actual.error}")
    file.has_failed = True


@dataclass(frozen=True)
class FinishWriter(Operation):
    """Writes the last bytes, and closes the writer or leaves it to the garbage collector."""

    method = "open_writer"
    weight = 4
    slot: int
    path: str
    size: int
    fill: int
    is_dropped: bool

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        steps = dice.trial.feature(Writers).closing_steps(dice)
        return dice.choice(steps) if steps else None

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        file = trial.feature(Writers).files.get(self.slot)
        return file is not None and file.path == self.path and type(client) is type(trial.client(file.step))

    def perform(self, trial: Trial, step: Step) -> Result:
        file = trial.feature(Writers).files[self.slot]
        actual = Result() if file.has_failed else write(trial, step, file, content(self.fill, self.size))
        if file.has_failed:
            return actual
        file.is_closed = True
        actual = trial.call(file.writer.drop if self.is_dropped else file.writer.close)
        if not file.model:
            return self._commit(trial, file, actual)
        if actual.error:
            give_up(trial, step, file, actual)
        elif not (self.is_dropped and file.is_disturbed):
            file.publish(len(file.pending))
        return actual

    def _commit(self, trial: Trial, file: OpenFile, actual: Result) -> Result:
        """Gives a complete file its name in the reference."""
        if trial.is_excused(file.step, actual) or (actual.error and file.is_disturbed):
            return actual
        if self.is_dropped and file.is_disturbed:
            raise Diverged
        check_verdict(actual, attempt(lambda: trial.model(file.step).write(self.path, file.pending)))
        return actual

    def inherits_attributes(self, before: Tree) -> bool:
        return True


@dataclass(frozen=True)
class RecoverLease(Command):
    """Takes a file from its running writer."""

    weight = 2
    path: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls(dice.file()))

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def holders(self, trial: Trial) -> list[OpenFile]:
        files = trial.feature(Writers).files.values()
        return [file for file in files if file.writer.visibility == Visibility.EVENTUALLY and self.path in file.names(trial.tree) and not file.is_fenced]

    def applies(self, trial: Trial, client: Interface) -> bool:
        return bool(self.holders(trial))

    def arguments(self, root: str) -> list[str]:
        return ["fs", "recover", "--force", f"{root}/{self.path}"]


class Writers(Feature):
    operations = (OpenWriter, OpenAppender, FinishWriter, RecoverLease)
    frequency = 0.5

    def __init__(self, trial: Trial) -> None:
        super().__init__(trial)
        self.files: dict[int, OpenFile] = {}

    def open_paths(self) -> list[str]:
        return [file.path for file in self.files.values()]

    def growing_paths(self, tree: Tree) -> list[str]:
        return [name for file in self.files.values() if file.writer.visibility == Visibility.EVENTUALLY for name in file.names(tree)]

    def follows_inodes(self) -> bool:
        return bool(self.files)

    def closing_steps(self, dice: Dice) -> list[Step]:
        return [
            Step(file.step.user, file.step.interface, FinishWriter(slot, file.path, dice.size(), dice.fill(), bool(file.writer.drop) and dice.chance(0.3)))
            for slot, file in self.files.items()
        ]

    def permits(self, step: Step) -> bool:
        operation = step.operation
        is_relocation = operation.method in ("remove", "move")
        for file in self.files.values():
            # What a reader would get depends on the time.
            if file.is_in_transit() and not is_relocation and file.is_touched_by(operation.sources(), self.trial.tree):
                return False
            # The writes of a disk wait for the end of the lease.
            if step.interface == "nbd" and file.writer.visibility == Visibility.EVENTUALLY and file.is_touched_by(operation.changes(), self.trial.tree):
                return False
            # A new file may belong to the path of its directory, or to the directory itself.
            if not file.model and is_relocation and any(is_within(parent(file.path), reach(path)) for path in operation.changes()):
                return False
        return True

    def excuses(self, step: Step, error: OSError) -> bool:
        """An interface may refuse a file that is being written."""
        return any(file.model and not file.is_fenced and file.is_touched_by(step.operation.paths(), self.trial.tree) for file in self.files.values())

    def excuses_writer(self, step: Step, error: OSError) -> bool:
        """A descriptor cannot write while another client holds the lease."""
        inodes = {file.inode for file in self.files.values() if file.step is step}
        holders = [file for file in self.files.values() if file.step is not step and file.writer.visibility == Visibility.EVENTUALLY]
        return error.errno == errno.EBUSY and any(file.inode in inodes and not file.is_fenced for file in holders)

    def settle(self, actual: Tree) -> None:
        for file in self.files.values():
            if file.is_in_transit():
                expected = self.trial.reference.scan()
                names = file.names(expected)
                for name in names[:1]:
                    known = len(expected[name].content)
                    file.publish(max(0, align_links(actual, names, known) - known))

    def record(self, step: Step, result: Result, before: Tree) -> None:
        for file in step.operation.holders(self.trial) if isinstance(step.operation, RecoverLease) else ():
            file.is_fenced = True
        for slot, file in list(self.files.items()):
            if file.has_failed and file.is_in_transit() and file.names(self.trial.tree):
                # The cluster decides later how much of the data stays.
                raise Diverged
            if file.is_closed or file.has_failed:
                self._release(slot)
            elif step is not file.step and not result.error and file.is_touched_by(step.operation.changes(), before):
                file.is_disturbed = True

    def _release(self, slot: int) -> None:
        file = self.files.pop(slot)
        if not file.is_closed:
            self.trial.call(file.writer.close)
        if file.model:
            file.model.close()

    def close(self) -> None:
        for slot in list(self.files):
            self._release(slot)
