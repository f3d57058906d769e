"""Symbolic links with relative targets."""

import os
import stat
from dataclasses import dataclass, field, replace
from typing import Any

from ..dice import Dice
from ..interfaces.base import Interface
from ..operations.content import Append, Patch, Read, Write
from ..operations.names import Chmod, Move, Remove
from ..steps import Operation, Step, literal_part
from ..tree import Tree, is_directory, is_within, join, links_within, parent
from ..trial import Trial
from .base import Feature

# No other step uses these names, so none passes through a link by chance.
NAMES = ("l", "m")


def new_link(dice: Dice) -> str:
    return join(dice.directory(), dice.choice(NAMES))


def is_free(tree: Tree, path: str) -> bool:
    return path not in tree and is_directory(tree, parent(path))


def aliases(tree: Tree, path: str) -> list[str]:
    """Returns the paths that lead to a path through one link."""
    # Whether a link in a sticky directory is followed is a setting of the kernel, fs.protected_symlinks.
    links = {link: target for link, target in links_within(tree, "").items() if not tree[parent(link)].mode & stat.S_ISVTX}
    resolved = {link: os.path.normpath(join(parent(link), target)) for link, target in links.items()}
    return [link + path.removeprefix(target) for link, target in resolved.items() if is_within(path, target)]


@dataclass(frozen=True)
class Symlink(Operation):
    method = "symlink"
    weight = 4
    path: str
    target: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        path = new_link(dice)
        # The target ends with a name, so a link that is moved cannot lead to a directory above the trial.
        entry = dice.entry()
        target = os.path.normpath(join(os.path.relpath(f"/{parent(entry)}", f"/{parent(path)}"), os.path.basename(entry)))
        return dice.step(cls(path, target)) or Step(dice.choice(dice.users), "cli", cls(path, target))

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        return is_free(trial.tree, self.path)

    def call(self, client: Interface) -> None:
        client.symlink(self.path, self.target)


@dataclass(frozen=True)
class RemoveSymlink(Remove):
    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        links = list(links_within(dice.trial.tree, ""))
        return dice.step(cls(dice.choice(links))) if links else None


@dataclass(frozen=True)
class MoveSymlink(Move):
    weight = 1

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        links = list(links_within(dice.trial.tree, ""))
        return dice.step(cls(dice.choice(links), new_link(dice))) if links else None

    def applies(self, trial: Trial, client: Interface) -> bool:
        return is_free(trial.tree, self.target)


@dataclass(frozen=True)
class ThroughLink(Operation):
    """Makes another operation name its `path` by the alias `via`. Features see the file that is affected."""

    path: str
    via: str = field(default="", kw_only=True)

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        step = super().draw(dice)
        if step and isinstance(step.operation, ThroughLink) and (found := aliases(dice.trial.tree, step.operation.path)):
            return replace(step, operation=replace(step.operation, via=dice.choice(found)))
        return None

    def sources(self) -> tuple[str, ...]:
        return (*super().sources(), self.via)

    def applies(self, trial: Trial, client: Interface) -> bool:
        return client.dialect.follows_links and self.via in aliases(trial.tree, self.path) and super().applies(trial, client)

    def call(self, client: Interface) -> Any:
        return super(ThroughLink, replace(self, path=self.via)).call(client)


@dataclass(frozen=True)
class ReadThroughLink(ThroughLink, Read):
    pass


@dataclass(frozen=True)
class WriteThroughLink(ThroughLink, Write):
    def applies(self, trial: Trial, client: Interface) -> bool:
        return (client.dialect.writes_behind_links or self.via not in trial.tree) and super().applies(trial, client)


@dataclass(frozen=True)
class AppendThroughLink(ThroughLink, Append):
    pass


@dataclass(frozen=True)
class PatchThroughLink(ThroughLink, Patch):
    pass


@dataclass(frozen=True)
class ChmodThroughLink(ThroughLink, Chmod):
    pass


class Symlinks(Feature):
    operations = (Symlink, RemoveSymlink, MoveSymlink, ReadThroughLink, WriteThroughLink, AppendThroughLink, PatchThroughLink, ChmodThroughLink)

    def permits(self, step: Step) -> bool:
        operation = step.operation
        client = self.trial.client(step)

        def has_links(paths: tuple[str, ...]) -> bool:
            return any(links_within(self.trial.tree, literal_part(path, self.trial.tree, client)) for path in paths)

        # Tools differ on the size of a link, and on a copy that meets one at its target.
        if operation.method == "usage":
            return not has_links(operation.sources())
        if operation.method == "copy" and has_links(operation.changes()):
            return not any(is_directory(self.trial.tree, literal_part(path, self.trial.tree, client)) for path in operation.sources())
        return operation.method not in ("listing", "copy") or client.dialect.preserves_links or not has_links(operation.sources())
