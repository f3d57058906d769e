"""Programs on two caching mounts that change the same files at once, one of which may then lose its lock."""

import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TextIO, cast

from .. import racer
from ..checks import Check, Result, Violation
from ..dice import Dice, content
from ..steps import Operation, Step
from ..trial import Trial
from ..world import World
from .base import Feature

MODES = ("close", "fsync")


class RacingProgram(ExitStack):
    """A process of `racer.py`, with its mount."""

    def __init__(self, world: World, mode: str, directory: str, reference: Path, seed: int) -> None:
        super().__init__()
        self.world = world
        self.relay = world.relay(f"racing-{mode}")
        self.point = world.mount_point(f"racing-{mode}", "-o", f"durability={mode},attr_timeout=60s,cluster={self.relay.address}")
        self.daemon = world.processes[self.point.name]
        command = [sys.executable, "-I", racer.__file__, f"{self.point}{directory}", str(reference), f"{seed} {mode}"]
        process = self.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
        self.callback(process.kill)
        self.input, self.output = cast(TextIO, process.stdin), cast(TextIO, process.stdout)

    @contextmanager
    def running(self, method: str) -> Iterator[None]:
        print(method, file=self.input, flush=True)
        yield
        if (line := self.output.readline()) != f"{method}\n":
            raise Violation(Check.AGREEMENT, f"{method} failed on {self.point.name}: {line}{self.output.read()}")

    def run(self, method: str) -> None:
        with self.running(method):
            pass

    @contextmanager
    def paused(self) -> Iterator[None]:
        self.daemon.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.daemon.send_signal(signal.SIGCONT)

    def silenced(self, fault: str) -> AbstractContextManager[None]:
        return self.paused() if fault == "pause" else self.relay.holding()


@dataclass(frozen=True)
class Race(Operation):
    """Works outside the tree of the trial, because the final content depends on the timing."""

    method = "open"
    seed: int
    # What happens to the holder of the lock: nothing, `pause` or `partition`.
    fault: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return Step("root", "mount", cls(dice.fill(), dice.choice(("", "pause", "partition"))))

    def race(self, holder: RacingProgram, rival: RacingProgram) -> None:
        # Both must have mapped the table before it is truncated.
        holder.run("verify")
        rival.run("verify")
        with holder.running("race"):
            rival.run("race")
        if self.fault:
            holder.run("lock")
            with ExitStack() as pending, holder.silenced(self.fault):
                holder.world.end_sessions(holder.daemon.pid)
                rival.run("update")
                pending.enter_context(holder.running("edit_without_lock"))
        rival.run("verify")

    def run(self, world: World) -> None:
        directory = f"/{world.new_name()}"
        with tempfile.TemporaryDirectory(dir=world.directory) as reference:
            for name, size in (("table", racer.LENGTH), ("source", racer.LENGTH), ("log", 0)):
                Path(reference, name).write_bytes(content(self.seed + len(name), size))
            world.observer.put(reference, directory, recursive=True)
            with ExitStack() as stack:
                stack.callback(world.clear_losses, "mount-racing-*/")
                modes = MODES if self.seed % 2 else MODES[::-1]
                self.race(*(stack.enter_context(RacingProgram(world, mode, directory, Path(reference), self.seed)) for mode in modes))
            if world.observer.cat_file(f"{directory}/table") != Path(reference, "table").read_bytes():
                raise Violation(Check.CONSERVATION, "the stored table differs from the reference")
        log = world.observer.cat_file(f"{directory}/log").replace(b"\0", b"")
        if log != racer.LINE * 2 * racer.ROUNDS:
            raise Violation(Check.CONSERVATION, f"the log has {log.count(racer.LINE)} of {2 * racer.ROUNDS} synced lines")
        world.observer.rm(directory, recursive=True)

    def perform(self, trial: Trial, step: Step) -> Result:
        return trial.require("the race", lambda: self.run(trial.world))


class Races(Feature):
    operations = (Race,)
    frequency = 0.1
