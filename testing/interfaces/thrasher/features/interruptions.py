"""A second actor between two requests of one copy or read."""

from dataclasses import dataclass, replace

from ..checks import Check, Result, Violation, check_one_version
from ..dice import Dice
from ..interfaces.base import Interface
from ..operations.content import Append, Patch, Truncate, Write
from ..operations.names import Move, Remove
from ..steps import Operation, Step, has_wildcards
from ..tree import content_at
from ..trial import LOG, Trial
from .base import Feature
from .versions import Versions

# No other step uses this name.
TARGET = "copy"
INTERFERENCES = (Write, Write, Write, Append, Patch, Truncate, Move, Remove)
MAX_REQUESTS = 8
ATTEMPTS = 20


@dataclass(frozen=True)
class InterruptedRead(Operation):
    """Reads a file. The client is paused after some of its requests, while the step `by` runs."""

    method = "read"
    weight = 2
    path: str
    requests: int
    by: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        for _ in range(ATTEMPTS):
            other = dice.choice(INTERFERENCES).draw(dice)
            for path in other.operation.changes() if other else ():
                step = dice.step(cls(path, dice.randrange(1, MAX_REQUESTS), str(other)), user="root")
                if step and dice.trial.applies(step):
                    return step
        return None

    def sources(self) -> tuple[str, ...]:
        return (self.path,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        other = Step.parse(self.by)
        is_independent = client.relay is not None and trial.client(other).relay is not client.relay
        is_plain = content_at(trial.tree, self.path) is not None and not has_wildcards(self.path)
        return is_independent and is_plain and trial.applies(other)

    def call(self, client: Interface) -> bytes:
        return client.read(self.path)

    def perform(self, trial: Trial, step: Step) -> Result:
        client = trial.client(step)
        other = Step.parse(self.by)
        before = trial.tree
        results: list[Result | Exception] = []

        def interfere() -> None:
            LOG.info("    paused")
            try:
                results.append(other.operation.perform(trial, other))
            except Exception as error:
                results.append(error)

        client.relay.arm(self.requests, interfere)
        actual = trial.call(lambda: self.call(client))
        client.relay.disarm()
        self.clean_up(trial)
        for result in results:
            if isinstance(result, Exception):
                raise result
            trial.verify(other, result, before)
        if not actual.error:
            inode = before[self.path].inode
            later = [entry.content for path, entry in trial.tree.items() if path == self.path or entry.inode == inode]
            check_one_version(actual.value, [before[self.path].content, *later])
        elif not results and not trial.is_excused(step, actual):
            raise Violation(Check.TERMINATION, f"failed without interference: {actual.error}")
        return actual

    def clean_up(self, trial: Trial) -> None:
        """Removes what the call has created."""


@dataclass(frozen=True)
class InterruptedCopy(InterruptedRead):
    """Copies a file in the same way, and reads and removes the copy."""

    method = "copy"
    weight = 6

    def changes(self) -> tuple[str, ...]:
        return (TARGET,)

    def call(self, client: Interface) -> bytes:
        client.copy(self.path, TARGET)
        return client.world.observer.cat_file(client.absolute(TARGET))

    def clean_up(self, trial: Trial) -> None:
        # Only S3 can remove a version of an object.
        client = trial.client(Step("root", "python" if trial.is_volume else "s3", self))
        if trial.world.observer.exists(client.absolute(TARGET)):
            trial.feature(Versions).add_former_file(TARGET, replace(trial.tree[self.path], uid=0))
            trial.require("removing the copy", lambda: client.remove(TARGET))


class Interruptions(Feature):
    operations = (InterruptedRead, InterruptedCopy)
    frequency = 0.4
