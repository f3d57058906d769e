"""Steps, and their form as text: `USER INTERFACE Operation(field=value, ...)`."""

import ast
import glob
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar

from .checks import Check, Result, Violation
from .interfaces.base import Interface
from .tree import Tree, parent

if TYPE_CHECKING:
    from .dice import Dice
    from .trial import Trial


@dataclass(frozen=True)
class Operation:
    """What a step does. The fields of a subclass are literals, so that a step can be printed and replayed."""

    # The method that an interface must offer.
    method: ClassVar[str]
    # The relative frequency.
    weight: ClassVar[float] = 1
    # Whether a success without an effect is a valid answer to a call that the reference refuses.
    may_do_nothing: ClassVar[bool] = False
    classes: ClassVar[dict[str, type["Operation"]]] = {}

    def __init_subclass__(cls) -> None:
        Operation.classes[cls.__name__] = cls

    @classmethod
    def draw(cls, dice: "Dice") -> "Step | None":
        """Returns a random step, or None if the present state has none."""
        raise NotImplementedError

    def sources(self) -> tuple[str, ...]:
        """Returns the paths that the operation expects to exist."""
        return ()

    def changes(self) -> tuple[str, ...]:
        """Returns the paths at or below which the operation may change something."""
        return ()

    def paths(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(self.sources() + self.changes()))

    def applies(self, trial: "Trial", client: Interface) -> bool:
        """Returns whether the operation has a defined meaning in the present state."""
        return not any(is_pattern(path, trial.tree, client) for path in self.sources())

    def call(self, client: Interface) -> object:
        raise NotImplementedError

    def perform(self, trial: "Trial", step: "Step") -> Result:
        return trial.compare(step, self.call)

    def check_value(self, actual: object, expected: object) -> None:
        if actual != expected:
            raise Violation(Check.AGREEMENT, f"returned {actual!r}, and the reference {expected!r}")

    def is_ambiguous(self, before: Tree, client: Interface) -> bool:
        """Returns whether several results are valid. Then only `scope` and `survivors` are checked."""
        return False

    def scope(self, before: Tree, client: Interface) -> tuple[str, ...]:
        """Returns the paths at or below which a failed or ambiguous call may have changed something."""
        return ()

    def survivors(self, before: Tree, client: Interface) -> dict[str, bytes]:
        """Returns the files in the scope whose content must still exist under some name."""
        return {}

    def inherits_attributes(self, before: Tree) -> bool:
        """Returns whether the interface derives mode and owner of its results from other files, by a rule of its own."""
        return False


@dataclass(frozen=True)
class Step:
    user: str
    interface: str
    operation: Operation

    def __str__(self) -> str:
        return f"{self.user} {self.interface} {self.operation!r}"

    @staticmethod
    def parse(line: str) -> "Step":
        user, interface, text = line.split(maxsplit=2)
        match ast.parse(text, mode="eval").body:
            case ast.Call(ast.Name(name), [], keywords) if name in Operation.classes:
                return Step(user, interface, Operation.classes[name](**{str(keyword.arg): ast.literal_eval(keyword.value) for keyword in keywords}))
        raise ValueError(f"{text!r} is not an operation")


def parse_steps(text: str) -> list[Step]:
    return [Step.parse(line) for line in text.splitlines() if line.strip()]


def has_wildcards(path: str) -> bool:
    return glob.has_magic(path) or "{" in path or "\\" in path


def is_pattern(path: str, tree: Tree, client: Interface) -> bool:
    return client.dialect.expands_patterns and has_wildcards(path) and path.rstrip("/") not in tree


def literal_part(path: str, tree: Tree, client: Interface) -> str:
    """Returns the path itself, or the directory that contains all matches of a pattern."""
    if is_pattern(path, tree, client):
        while has_wildcards(path):
            path = parent(path)
    return path.rstrip("/")
