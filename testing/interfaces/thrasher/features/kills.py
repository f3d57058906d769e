"""Processes that are killed in the middle of their work. Their sessions are then ended, as they would be after a minute."""

import os
from contextlib import suppress
from dataclasses import dataclass

from harness.cluster import unmount

from ..checks import Check, Result, Violation
from ..dice import KIB, MIB, Dice, content
from ..interfaces.base import Interface
from ..interfaces.command_line import CommandLine, command_error
from ..steps import Operation, Step
from ..tree import content_at
from ..trial import Diverged, Trial
from .base import Feature, as_root
from .readers import Readers
from .snapshots import NAMES, RestoreSnapshot
from .writers import Writers

# A restore of a few files needs about this many requests.
MAX_REQUESTS = 60


@dataclass(frozen=True)
class KilledWriter(Operation):
    """Leaves a file with a part of its new data."""

    path: str
    fill: int

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def write_and_die(self, trial: Trial, step: Step, data: bytes) -> tuple[int, int]:
        """Returns the id of the killed process, and the number of bytes that must survive."""
        raise NotImplementedError

    def perform(self, trial: Trial, step: Step) -> Result:
        # More than two blocks.
        data = content(self.fill, 2 * MIB + 100 * KIB)
        result = trial.call(lambda: self.write_and_die(trial, step, data))
        if trial.is_excused(step, result):
            raise Diverged
        if result.error:
            raise Violation(Check.TERMINATION, f"the writer failed: {result.error}")
        process, durable = result.value
        trial.world.end_sessions(process)
        trial.world.run("fs", "recover", "--force", f"{trial.root}/{self.path}")
        entry = trial.observe()[self.path]
        old = content_at(trial.tree, self.path) or b""
        if len(entry.content) < len(old) + durable or not (old + data).startswith(entry.content):
            raise Violation(Check.CONSERVATION, f"the killed writer had added {durable} bytes to {len(old)}, and has left {entry}")
        (trial.reference.root / self.path).write_bytes(entry.content)
        trial.reference.set_attributes(self.path, entry)
        return Result()


@dataclass(frozen=True)
class KillMount(KilledWriter):
    method = "open"
    weight = 0.7

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return Step("root", "mount", cls(dice.choice(dice.names), dice.fill()))

    def applies(self, trial: Trial, client: Interface) -> bool:
        return self.path not in trial.tree

    def write_and_die(self, trial: Trial, step: Step, data: bytes) -> tuple[int, int]:
        world = trial.world
        point = world.mount_point(world.new_name())
        process = world.processes[point.name].pid
        descriptor = os.open(f"{point}{trial.root}/{self.path}", os.O_WRONLY | os.O_CREAT, 0o644)
        try:
            os.write(descriptor, data[:MIB])
            os.fsync(descriptor)
            os.write(descriptor, data[MIB:])
        finally:
            world.kill(point.name)
            with suppress(OSError):
                os.close(descriptor)
            unmount(point)
            point.rmdir()
        return process, MIB


@dataclass(frozen=True)
class KillAppender(KilledWriter):
    method = "run"
    weight = 0.7

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls(dice.file(), dice.fill()))

    def applies(self, trial: Trial, client: Interface) -> bool:
        return content_at(trial.tree, self.path) is not None and not trial.feature(Writers).files

    def write_and_die(self, trial: Trial, step: Step, data: bytes) -> tuple[int, int]:
        client = trial.client_as(CommandLine, step)
        with client.start("fs", "append", "-", client.absolute(self.path)) as process:
            with suppress(BrokenPipeError):
                # This returns when the command has read nearly all, or has failed.
                if os.write(process.stdin.fileno(), data) == len(data):
                    process.kill()
            if process.wait() > 0:
                raise command_error(os.fsdecode(process.stderr.read()))
        return process.pid, 0


@dataclass(frozen=True)
class KillRestore(RestoreSnapshot):
    """Kills a restore after some of its requests, and runs it again."""

    weight = 2
    requests: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls(dice.choice(NAMES), dice.randrange(1, MAX_REQUESTS)))

    def perform(self, trial: Trial, step: Step) -> Result:
        client = trial.client_as(CommandLine, step)
        with client.start("fs", "snapshot", "restore", "--yes", trial.root, self.name) as process:
            client.relay.arm(self.requests, process.kill)
            trial.require("the first restore", process.communicate)
            client.relay.disarm()
        trial.world.end_sessions(process.pid)
        return super().perform(trial, step)


@dataclass(frozen=True)
class KillGateway(Operation):
    method = "request"
    weight = 0.7

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return Step("root", "s3", cls())

    def applies(self, trial: Trial, client: Interface) -> bool:
        # A download would end with the gateway.
        return not trial.feature(Readers).files

    def perform(self, trial: Trial, step: Step) -> Result:
        return trial.require("the restart", lambda: trial.world.restart_gateway("s3"))


class Kills(Feature):
    operations = (KillMount, KillAppender, KillRestore, KillGateway)
    frequency = 0.2
