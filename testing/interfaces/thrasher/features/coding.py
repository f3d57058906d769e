"""Erasure coding of all new blocks, in the background."""

from dataclasses import dataclass

from .base import Command, Feature, as_root


@dataclass(frozen=True)
class DefineClass(Command):
    def arguments(self, root: str) -> list[str]:
        return ["admin", "class", "set", "CODED", "any:2+1"]


@dataclass(frozen=True)
class UseClass(Command):
    def arguments(self, root: str) -> list[str]:
        return ["admin", "policy", "set", "class", "CODED", f"--path={root}"]


class Coding(Feature):
    setup = (as_root(DefineClass()), as_root(UseClass()))
