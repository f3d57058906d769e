"""Hard links."""

from dataclasses import dataclass

from ..dice import Dice
from ..interfaces.base import Interface
from ..steps import Operation, Step
from ..tree import content_at, files_within
from ..trial import Trial
from .base import Feature


@dataclass(frozen=True)
class Link(Operation):
    method = "link"
    weight = 2
    source: str
    target: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return dice.step(cls(dice.file(), dice.new_path()))

    def sources(self) -> tuple[str, ...]:
        return (self.source,)

    def changes(self) -> tuple[str, ...]:
        return (self.target,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        # Whether a user may link the files of others is a setting of the kernel, fs.protected_hardlinks.
        return content_at(trial.tree, self.source) is not None and client.user.uid in (0, trial.tree[self.source].uid)

    def call(self, client: Interface) -> None:
        client.link(self.source, self.target)


class Links(Feature):
    operations = (Link,)

    def permits(self, step: Step) -> bool:
        """Interfaces differ on whether a sum or a copy of a tree has a file once for each of its names."""
        tree = self.trial.tree
        if step.operation.method not in ("usage", "copy"):
            return True
        inodes = [tree[path].inode for path in files_within(tree, "" if step.operation.method == "usage" else step.operation.sources()[0])]
        return len(inodes) == len(set(inodes))
