"""Holes in the middle of files."""

from dataclasses import dataclass

from ..dice import Dice
from ..interfaces.base import Interface
from ..operations.content import Edit
from ..steps import Step
from .base import Feature


@dataclass(frozen=True)
class Punch(Edit):
    method = "punch"
    weight = 2
    offset: int
    size: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        path = dice.file()
        rest = dice.length_of(path) - (offset := dice.choice((0, dice.randint(0, dice.length_of(path)))))
        return dice.step(cls(path, offset, dice.choice((rest, dice.randint(1, rest))))) if rest else None

    def end(self) -> int:
        return self.offset + self.size

    def call(self, client: Interface) -> None:
        client.punch(self.path, self.offset, self.size)


class Holes(Feature):
    operations = (Punch,)
