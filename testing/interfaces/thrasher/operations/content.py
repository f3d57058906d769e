"""Operations on the content of one file."""

from dataclasses import dataclass
from typing import Any

from ..checks import check_one_version
from ..dice import Dice, content
from ..interfaces.base import Interface
from ..steps import Operation, Step
from ..tree import Tree, content_at
from ..trial import Trial, attempt

# The longest file that an append may have to read.
SHORT_FILE = 64 << 10


def can_append(trial: Trial, client: Interface, operation: Operation, path: str) -> bool:
    """Returns False if the interface refuses an append that Linux allows, because the user cannot read the file."""
    if not client.dialect.reads_before_appending or not 0 < len(content_at(trial.tree, path) or b"") <= SHORT_FILE:
        return True
    model = trial.model(Step(client.user.name, "mount", operation))
    return attempt(lambda: model.read(path)).error is None or attempt(lambda: model.open_appender(path).close()).error is not None


@dataclass(frozen=True)
class Read(Operation):
    method = "read"
    weight = 2
    path: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return dice.step(cls(dice.file(snapshots=True)))

    def sources(self) -> tuple[str, ...]:
        return (self.path,)

    def call(self, client: Interface) -> bytes:
        return client.read(self.path)

    def check_value(self, actual: Any, expected: Any) -> None:
        check_one_version(actual, [expected])


@dataclass(frozen=True)
class Write(Operation):
    method = "write"
    weight = 5
    path: str
    size: int
    fill: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return dice.step(cls(dice.file() if dice.chance(0.5) else dice.new_path(), dice.size(), dice.fill()))

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def call(self, client: Interface) -> None:
        client.write(self.path, content(self.fill, self.size))

    def scope(self, before: Tree, client: Interface) -> tuple[str, ...]:
        return () if client.dialect.writes_atomically else (self.path,)

    def inherits_attributes(self, before: Tree) -> bool:
        return self.path in before


@dataclass(frozen=True)
class Edit(Operation):
    """A change of an existing file. A failure may leave a part of it, as a short write does."""

    path: str

    def sources(self) -> tuple[str, ...]:
        return (self.path,)

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def end(self) -> int:
        """Returns the end of the last range that is written at an offset."""
        return 0

    def applies(self, trial: Trial, client: Interface) -> bool:
        fits = not client.dialect.has_fixed_sizes or self.end() <= len(content_at(trial.tree, self.path) or b"")
        return fits and super().applies(trial, client)

    def scope(self, before: Tree, client: Interface) -> tuple[str, ...]:
        return tuple(path for path, entry in before.items() if self.path in before and entry.inode == before[self.path].inode)


@dataclass(frozen=True)
class Append(Edit):
    method = "append"
    size: int
    fill: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return dice.step(cls(dice.file(), dice.size(), dice.fill()))

    def applies(self, trial: Trial, client: Interface) -> bool:
        return super().applies(trial, client) and can_append(trial, client, self, self.path)

    def call(self, client: Interface) -> None:
        client.append(self.path, content(self.fill, self.size))


@dataclass(frozen=True)
class Patch(Edit):
    """One write at an offset."""

    method = "patch"
    weight = 2
    offset: int
    size: int
    fill: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        path = dice.file()
        length = dice.length_of(path)
        offset = dice.choice((0, dice.randint(0, length)))
        return dice.step(cls(path, offset, max(1, dice.choice((dice.size(), length - offset))), dice.fill()))

    def end(self) -> int:
        return self.offset + self.size

    def call(self, client: Interface) -> None:
        client.patch(self.path, [(self.offset, content(self.fill, self.size))])


@dataclass(frozen=True)
class Scatter(Edit):
    """Many short writes with gaps between them, each of which becomes an extent."""

    method = "patch"
    count: int
    stride: int
    fill: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        path = dice.file()
        count = dice.count()
        return dice.step(cls(path, count, max(2, dice.choice((64, dice.length_of(path) // count))), dice.fill()))

    def end(self) -> int:
        return self.count * self.stride

    def call(self, client: Interface) -> None:
        data = content(self.fill, self.end())
        client.patch(self.path, [(offset, data[offset : offset + self.stride // 2]) for offset in range(0, self.end(), self.stride)])


@dataclass(frozen=True)
class Truncate(Edit):
    method = "truncate"
    size: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        path = dice.file()
        return dice.step(cls(path, dice.choice((0, dice.randint(0, dice.length_of(path)), dice.size()))))

    def applies(self, trial: Trial, client: Interface) -> bool:
        is_extension = self.size > len(content_at(trial.tree, self.path) or b"")
        return (client.dialect.extends_files or not is_extension) and super().applies(trial, client)

    def call(self, client: Interface) -> None:
        client.truncate(self.path, self.size)

    def scope(self, before: Tree, client: Interface) -> tuple[str, ...]:
        return ()
