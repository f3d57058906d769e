"""Encryption at rest: a key for the whole trial, and keys that differ between directories and change."""

import errno
from dataclasses import dataclass

from ..checks import Check, Result, Violation, check_cause
from ..dice import Dice
from ..interfaces import LEGACY_INTERFACES
from ..interfaces.base import Interface
from ..steps import Operation, Step, has_wildcards
from ..tree import Tree, content_at, files_within, is_directory, join, parent
from ..trial import Trial
from .base import Command, Feature, as_root
from .file_locks import ContendLocks
from .readers import Readers
from .writers import Writers

KEYS = ("first", "second")


def key_of(trial: Trial, path: str) -> str | None:
    return trial.world.observer.info(join(trial.root, path))["encryption_key"]


@dataclass(frozen=True)
class KeyChange(Command):
    """A change of the key for a directory or its files."""

    path: str
    key: str

    def applies(self, trial: Trial, client: Interface) -> bool:
        # An open writer keeps its key, and a reader of version 0.3.0 could not continue.
        is_in_use = trial.feature(Writers).files or any(file.step.interface in LEGACY_INTERFACES for file in trial.feature(Readers).files.values())
        return is_directory(trial.tree, self.path) and not has_wildcards(self.path) and not is_in_use

    def perform(self, trial: Trial, step: Step) -> Result:
        trial.world.ensure_encryption_keys(KEYS)
        return super().perform(trial, step)


@dataclass(frozen=True)
class SetKey(KeyChange):
    """Sets the key of a directory, or with an empty name removes it."""

    weight = 2

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls(dice.directory(), dice.choice((*KEYS, *KEYS, ""))))

    def arguments(self, root: str) -> list[str]:
        return ["admin", "policy", *(["set", "key", self.key] if self.key else ["unset", "key"]), f"--path={join(root, self.path)}"]


@dataclass(frozen=True)
class EncryptFiles(KeyChange):
    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls(dice.directory(), dice.choice(KEYS)))

    def arguments(self, root: str) -> list[str]:
        return ["fs", "encrypt", "-R", f"--key={self.key}", join(root, self.path)]

    def perform(self, trial: Trial, step: Step) -> Result:
        result = super().perform(trial, step)
        check_keys(trial, self.path, self.key)
        return result


def check_keys(trial: Trial, directory: str, expected: str) -> None:
    for path in files_within(trial.tree, directory):
        if (key := key_of(trial, path)) != expected:
            raise Violation(Check.ENCRYPTION, f"{path!r} has the key {key} instead of {expected}")


@dataclass(frozen=True)
class RotateKey(Command):
    weight = 0.5

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls())

    def applies(self, trial: Trial, client: Interface) -> bool:
        return bool(trial.feature(Encryption).changes)

    def arguments(self, root: str) -> list[str]:
        return ["admin", "encryption", "rotate", KEYS[0]]


@dataclass(frozen=True)
class ReadWithDisabledKey(Operation):
    """Finds a file among the uses of its key, disables that key, tries to read it, and enables the key."""

    method = "read"
    weight = 0.5
    path: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return dice.step(cls(dice.file()), user="root")

    def sources(self) -> tuple[str, ...]:
        return (self.path,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        # Open files keep the keys of their blocks.
        is_in_use = trial.feature(Writers).files or trial.feature(Readers).files
        return bool(content_at(trial.tree, self.path) and not has_wildcards(self.path) and not is_in_use and key_of(trial, self.path))

    def perform(self, trial: Trial, step: Step) -> Result:
        key = key_of(trial, self.path)
        client = trial.client(step)
        uses = trial.world.json("admin", "encryption", "uses", key)
        if join(trial.root, self.path) not in (use["path"] for use in uses):
            raise Violation(Check.ENCRYPTION, f"the uses of {key} omit {self.path!r}")
        trial.world.run("admin", "encryption", "disable", key)
        try:
            actual = trial.call(lambda: client.read(self.path))
        finally:
            trial.world.run("admin", "encryption", "enable", key)
        check_cause(actual)
        if not actual.error:
            raise Violation(Check.ENCRYPTION, f"{self.path!r} was read with a disabled key")
        return actual


class Encryption(Feature):
    setup = (as_root(SetKey("", KEYS[0])),)
    operations = (RotateKey, ReadWithDisabledKey)
    frequency = 0.4

    def __init__(self, trial: Trial) -> None:
        super().__init__(trial)
        self.changes = 0
        self.has_rewritten_files = False
        # The key that all files must have, if the empty root got it and no other change followed.
        self.only_key = ""

    def record(self, step: Step, result: Result, before: Tree) -> None:
        operation = step.operation
        if isinstance(operation, KeyChange):
            is_first = self.changes == 0 and isinstance(operation, SetKey) and len(before) == 1
            self.only_key = operation.key if is_first else ""
            self.changes += 1
            self.has_rewritten_files |= isinstance(operation, EncryptFiles)

    def may_cross_keys(self, operation: Operation) -> bool:
        if not self.changes or self.only_key or operation.method not in ("move", "link"):
            return False
        target = operation.paths()[-1]
        return parent(operation.paths()[0]) != parent(target) or target.rstrip("/") in self.trial.tree

    def permits(self, step: Step) -> bool:
        operation = step.operation
        # Python moves between keys by copying, with other permissions and inodes than a rename.
        if step.interface == "python" and self.may_cross_keys(operation):
            return False
        # Each call of this operation must succeed.
        return not (self.changes and isinstance(operation, ContendLocks) and "mount-0.3" in (step.interface, operation.rival))

    def excuses(self, step: Step, error: OSError) -> bool:
        if not self.changes:
            return False
        operation = step.operation
        names_encryption = "encrypt" in str(error)
        if step.interface in LEGACY_INTERFACES and operation.method not in ("listing", "usage", "mkdir", "remove", "chmod", "grant", "symlink"):
            return names_encryption or error.errno in (errno.EOPNOTSUPP, errno.EXDEV)
        return self.may_cross_keys(operation) and (names_encryption or error.errno == errno.EXDEV)

    def excuses_writer(self, step: Step, error: OSError) -> bool:
        """A mount of version 0.3.0 may open a file without a request, so that only its first write is refused."""
        return step.interface == "mount-0.3" and self.excuses(step, error)

    def finish(self) -> None:
        if self.only_key:
            check_keys(self.trial, "", self.only_key)


class KeyChanges(Feature):
    """`Encryption` keeps the state of these operations too."""

    operations = (SetKey, EncryptFiles)
    frequency = 0.2
