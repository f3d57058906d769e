"""Searches for faults in the life of encryption keys. KEY_SEARCH_SECONDS sets a duration, and KEY_SEARCH_SEED the first seed."""

import itertools
import logging
import os
import time
from collections import Counter

import pytest
from harness.seeds import seed
from key_model import Check, Violation
from key_trial import WEIGHTS, KeyTrial
from key_world import KeyWorld

STEPS = 50
SEEDS = 3


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with KeyWorld(tmp_path_factory.mktemp("search")) as started:
        yield started


def test_destroying_a_key_erases_exactly_its_content(world, caplog):
    caplog.set_level(logging.INFO, "key_trial")
    deadline = time.monotonic() + int(os.environ.get("KEY_SEARCH_SECONDS", "0"))
    first = int(os.environ.get("KEY_SEARCH_SEED") or seed(1))
    done = Counter()
    for count in itertools.takewhile(lambda count: count < SEEDS or time.monotonic() < deadline, itertools.count()):
        caplog.clear()
        print("seed", first + count)
        trial = KeyTrial(world, first + count)
        # The first trial also has each rare step once.
        for name in [""] * STEPS + (list(WEIGHTS) if count == 0 else []):
            trial.step(name)
        done += trial.done
    print(dict(done))


class EncryptReplacesKeys(KeyTrial):
    def run(self, *arguments):
        return super().run(*(f"--key={self.keys[-1]}" if argument == "--keep-keys" else argument for argument in arguments))


class RetireIgnoresUses(KeyTrial):
    def run(self, *arguments):
        if "--keep-keys" in arguments:
            return ""
        return super().run(*arguments, *(("--force", "--yes") if "retire" in arguments else ()))


class UsesOmitSnapshots(KeyTrial):
    def run(self, *arguments):
        return super().run(*arguments).replace("/.snapshot/", "/")


class PurgeDoesNothing(KeyTrial):
    def run(self, *arguments):
        return "" if "purge-state" in arguments else super().run(*arguments)


class EveryStopIsApproved(KeyTrial):
    def may_stop(self, namenode):
        return True


class MoveOpensFiles(KeyTrial):
    def __init__(self, world, seed):
        class OpeningWorld:
            def __getattr__(self, name):
                return getattr(world, name)

            def move(self, actor, source, target):
                world.move(actor, source, target)
                world.files["root"].chmod(target, 0o666)

        super().__init__(OpeningWorld(), seed)


@pytest.mark.parametrize(
    ("broken_trial", "step", "check"),
    [
        (EncryptReplacesKeys, "retire", Check.ERASURE),
        (RetireIgnoresUses, "retire", Check.SURVIVAL),
        (UsesOmitSnapshots, "disable", Check.INVENTORY),
        (MoveOpensFiles, "move", Check.RIGHTS),
        (PurgeDoesNothing, "purge", Check.RESIDUE),
        (EveryStopIsApproved, "outage", Check.AVAILABILITY),
    ],
)
def test_check_notices_a_deliberate_break(world, broken_trial, step, check):
    trial = broken_trial(world, 1)
    trial.any_file()
    trial.step("snapshot")
    with pytest.raises(Violation) as raised:
        for _ in range(STEPS):
            trial.step(step)
    assert raised.value.check == check
