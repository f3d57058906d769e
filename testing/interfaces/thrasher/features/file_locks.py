"""Range locks of two mounts on one file, the first of which gets a lock delegation."""

import fcntl
import os
import random
import struct
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace
from typing import cast

from ..checks import Check, Result, Violation, check_verdict
from ..dice import Dice
from ..interfaces.base import Interface
from ..interfaces.posix import Posix
from ..operations.content import Edit
from ..steps import Step
from ..tree import content_at
from ..trial import Trial
from .base import Feature

KINDS = {"read": fcntl.F_RDLCK, "write": fcntl.F_WRLCK, "unlock": fcntl.F_UNLCK}
# After this time, a mount that has not returned its delegation appears to lock the whole file.
RECALL_SECONDS = 5
REQUESTS_PER_PHASE = 12


def try_lock(descriptor: int, kind: str, start: int, length: int) -> bool:
    """Changes the locks of an open file description. Returns False for a conflict."""
    try:
        fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", KINDS[kind], os.SEEK_SET, start, length, 0))
    except BlockingIOError:
        return False
    return True


@dataclass(frozen=True)
class ContendLocks(Edit):
    """Two owners on one mount lock random ranges. A third one then joins them, through the interface `rival`."""

    method = "open"
    weight = 3
    rival: str
    seed: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return dice.step(cls(dice.file(), dice.choice(("mount", "mount-fsync", "old-mount")), dice.fill()), user="root")

    def applies(self, trial: Trial, client: Interface) -> bool:
        return content_at(trial.tree, self.path) is not None

    def requests(self) -> Iterator[tuple[int, str, int, int]]:
        """Yields the owner, the kind, the start and the length of each request."""
        dice = random.Random(self.seed)
        for owners in ((0, 1), (0, 1, 2, 2)):
            for _ in range(REQUESTS_PER_PHASE):
                yield dice.choice(owners), dice.choice(list(KINDS)), dice.randrange(8), dice.randint(1, 3)

    def open_owner(self, stack: ExitStack, client: Interface) -> int:
        descriptor = cast(Posix, client).open(self.path, os.O_RDWR)
        stack.callback(os.close, descriptor)
        # Closing releases the locks only a moment later.
        stack.callback(try_lock, descriptor, "unlock", 0, 0)
        return descriptor

    def contend(self, clients: list[Interface], model: Interface) -> None:
        with ExitStack() as stack:
            descriptors = [self.open_owner(stack, client) for client in clients]
            references = [self.open_owner(stack, model) for _ in clients]
            begun = time.monotonic()
            for owner, kind, start, length in self.requests():
                is_granted = try_lock(descriptors[owner], kind, start, length)
                if not is_granted and time.monotonic() - begun >= RECALL_SECONDS:
                    return
                if is_granted != try_lock(references[owner], kind, start, length):
                    verdict = "granted despite a conflict" if is_granted else "refused without a conflict"
                    raise Violation(Check.AGREEMENT, f"a lock was {verdict}: owner {owner}, {kind}, {length} bytes at {start}")

    def perform(self, trial: Trial, step: Step) -> Result:
        clients = [trial.client(step), trial.client(step), trial.client(replace(step, interface=self.rival))]
        actual = trial.call(lambda: self.contend(clients, trial.model(step)))
        if not trial.is_excused(step, actual):
            check_verdict(actual, Result())
        return actual


class FileLocks(Feature):
    operations = (ContendLocks,)
