"""Operations on names and directories."""

from dataclasses import dataclass

from ..checks import Check, Violation
from ..dice import Dice
from ..interfaces.base import Interface
from ..steps import Operation, Step, is_pattern, literal_part
from ..tree import Tree, files_within, is_directory, is_within, join, name_of, parent
from ..trial import Trial

FILE_MODES = (0o600, 0o640, 0o644, 0o660, 0o666, 0o444, 0o622)
DIRECTORY_MODES = (0o700, 0o750, 0o755, 0o770, 0o777, 0o1777, 0o711, 0o733, 0o555)


@dataclass(frozen=True)
class Query(Operation):
    """A question about a directory."""

    path: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return dice.step(cls(dice.directory(snapshots=True)))

    def sources(self) -> tuple[str, ...]:
        return (self.path,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        return is_directory(trial.tree, self.path) and all(client.dialect.names.fullmatch(path) for path in trial.tree if parent(path) == self.path)


@dataclass(frozen=True)
class List(Query):
    method = "listing"

    def call(self, client: Interface) -> object:
        return client.listing(self.path)


@dataclass(frozen=True)
class Usage(Query):
    method = "usage"
    weight = 0.5

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        # The cluster keeps sums, and needs no permissions below the directory to return them.
        return dice.step(cls(dice.directory()), user="root")

    def call(self, client: Interface) -> object:
        return client.usage(self.path)

    def check_value(self, actual: object, expected: object) -> None:
        if actual != expected:
            raise Violation(Check.SPACE, f"reports {actual} bytes, and the files have {expected}")


@dataclass(frozen=True)
class Mkdir(Operation):
    method = "mkdir"
    weight = 2
    may_do_nothing = True
    path: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return dice.step(cls(dice.new_path()))

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def call(self, client: Interface) -> None:
        client.mkdir(self.path)


@dataclass(frozen=True)
class Chmod(Operation):
    method = "chmod"
    path: str
    mode: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        path = dice.entry()
        return dice.step(cls(path, f"{dice.choice(DIRECTORY_MODES if is_directory(dice.trial.tree, path) else FILE_MODES):o}"))

    def sources(self) -> tuple[str, ...]:
        return (self.path,)

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def call(self, client: Interface) -> None:
        client.chmod(self.path, int(self.mode, 8))


@dataclass(frozen=True)
class Remove(Operation):
    method = "remove"
    may_do_nothing = True
    path: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return dice.step(cls(dice.spelling(dice.entry())))

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def call(self, client: Interface) -> None:
        client.remove(self.path)

    def is_ambiguous(self, before: Tree, client: Interface) -> bool:
        return is_pattern(self.path, before, client)

    def scope(self, before: Tree, client: Interface) -> tuple[str, ...]:
        path = literal_part(self.path, before, client)
        return (path,) if is_directory(before, path) else ()


@dataclass(frozen=True)
class Transfer(Operation):
    """A move or a copy. Tools differ on patterns and trailing slashes, but none may lose content for them."""

    source: str
    target: str

    def sources(self) -> tuple[str, ...]:
        return (self.source,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        # Tools differ on a transfer between two names of one file.
        tree = trial.tree
        names = {self.target, join(self.target, name_of(self.source))} - {self.source}
        return not any(name in tree and self.source in tree and tree[name].inode == tree[self.source].inode for name in names)

    def is_ambiguous(self, before: Tree, client: Interface) -> bool:
        is_spelled = any(path.endswith("/") for path in self.paths()) or is_pattern(self.source, before, client)
        return is_spelled or is_within(self.target, self.source) or self.target == parent(self.source)

    def scope(self, before: Tree, client: Interface) -> tuple[str, ...]:
        is_atomic = client.dialect.writes_atomically and not is_directory(before, self.source) and not self.is_ambiguous(before, client)
        return () if is_atomic else tuple(literal_part(path, before, client) for path in self.changes())

    def survivors(self, before: Tree, client: Interface) -> dict[str, bytes]:
        """Returns all files but those that a source can replace."""
        source = literal_part(self.source, before, client)
        target = literal_part(self.target, before, client)
        sources = files_within(before, source)
        names = [name_of(path) for path in sources]
        # A file does not replace itself.
        replaced = {path for path in files_within(before, target) if path == target or names.count(name_of(path)) > (path in sources)}
        return {path: data for path, data in files_within(before, "").items() if path not in replaced or path == source}


@dataclass(frozen=True)
class Move(Transfer):
    method = "move"
    weight = 3

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        source = dice.entry()
        target = dice.target_for(source)
        return dice.step(cls(dice.spelling(source), f"{target}/" if target and dice.chance(0.1) else target))

    def changes(self) -> tuple[str, ...]:
        return (self.source, self.target)

    def call(self, client: Interface) -> None:
        client.move(self.source, self.target)


@dataclass(frozen=True)
class Copy(Transfer):
    method = "copy"
    weight = 3

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        source = dice.entry(snapshots=True)
        return dice.step(cls(dice.spelling(source), dice.target_for(source)))

    def changes(self) -> tuple[str, ...]:
        return (self.target,)

    def call(self, client: Interface) -> None:
        client.copy(self.source, self.target)

    def inherits_attributes(self, before: Tree) -> bool:
        return True
