"""Generates, replays and shrinks sequences of steps."""

import itertools
import logging
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from .checks import Violation
from .dice import Dice
from .features.registry import FEATURES
from .interfaces import DEFAULT_INTERFACES, VOLUME_INTERFACE
from .operations import FIRST_OPERATIONS, OPERATIONS
from .steps import Step
from .tree import files_within, overlap
from .trial import Diverged, Trial
from .world import IN_NAMENODE, KEYS, SIGN_ON, World

LOG = logging.getLogger(__name__)
STEPS = 40
SEEDS_PER_VOLUME = 7
# Draws for each step; many find no interface or do not apply.
ATTEMPTS = 10
# The steps of each interface, by the features that were in use.
Coverage = Counter[tuple[str, str]]
# The properties of the cluster are counted like features.
CONDITIONS = (*FEATURES, KEYS, IN_NAMENODE, SIGN_ON)


@dataclass(frozen=True)
class Focus:
    """The interfaces and features that all seeds use. Where there are none, each seed selects its own."""

    interfaces: Sequence[str] = ()
    features: Sequence[str] = ()
    # Features in addition to the selected ones.
    also: Sequence[str] = ()


@dataclass(frozen=True)
class Failure:
    steps: list[Step]
    violation: Violation

    def __str__(self) -> str:
        return "\n".join([*map(str, self.steps), f"=> {self.violation}"])

    def resembles(self, other: "Failure") -> bool:
        def shape(failure: Failure) -> object:
            return failure.violation.check, re.findall(r"[a-z]+", re.sub(r"'.*?'", "", failure.violation.detail))[:3]

        return shape(self) == shape(other)


def possible_pairs() -> list[tuple[str, str]]:
    """Returns the pairs of interface and feature that a trial can have."""
    impossible = [(VOLUME_INTERFACE, name) for name, feature in FEATURES.items() if feature.needs_bucket]
    return [pair for pair in itertools.product(DEFAULT_INTERFACES, CONDITIONS) if pair not in impossible]


def execute(world: World, source: Callable[[Trial], Iterable[Step]], is_volume: bool) -> Failure | None:
    """Runs steps in a new trial until one violates a check."""
    done: list[Step] = []
    with Trial(world, list(FEATURES.values()), is_volume) as trial:
        try:
            for step in source(trial):
                done.append(step)
                LOG.info("%s", step)
                trial.run(step)
            trial.finish()
        except Diverged:
            LOG.info("the reference cannot follow")
            return None
        except Violation as violation:
            return Failure(done, violation.with_traceback(None))
    return None


def uses_volume(step: Step) -> bool:
    """Also finds the interface in a step that interrupts another."""
    return re.search(rf"\b{VOLUME_INTERFACE} [A-Z]", str(step)) is not None


def replay(world: World, steps: list[Step]) -> Failure | None:
    return execute(world, lambda trial: filter(trial.applies, steps), any(uses_volume(step) for step in steps))


def explore(world: World, seed: int, focus: Focus, coverage: Coverage) -> Failure | None:
    def generate(trial: Trial) -> Iterator[Step]:
        dice = Dice(seed, trial)
        dice.interfaces = list(focus.interfaces) or dice.interfaces
        features = {name: feature for name, feature in FEATURES.items() if world.logins or not feature.needs_sign_on}
        selected = focus.features or [name for name, feature in features.items() if dice.chance(feature.frequency)]
        features = {name: feature for name, feature in features.items() if name in (*selected, *focus.also)}
        features = {name: feature for name, feature in features.items() if not (feature.needs_bucket and trial.is_volume)}
        owners = {operation: name for name, feature in features.items() for operation in feature.operations}
        # Each seed has its own mixture.
        weights = {operation: operation.weight * dice.choice((0.3, 1, 1, 3)) for operation in (*OPERATIONS, *owners)}
        setups = {name: feature.first_steps(dice) for name, feature in features.items()}
        in_use = {name for name, steps in setups.items() if steps} | set(world.conditions())
        yield from itertools.chain(*setups.values())
        for _ in range(STEPS):
            # Few operations are of interest in an empty tree.
            draws = (dice.weighted(weights if files_within(trial.tree, "") else FIRST_OPERATIONS).draw(dice) for _ in range(ATTEMPTS))
            if step := next((step for step in draws if step and trial.applies(step)), None):
                in_use.update(name for operation, name in owners.items() if type(step.operation) is operation)
                coverage.update((step.interface, name) for name in in_use)
                yield step
        for feature in trial.features:
            yield from filter(trial.applies, feature.closing_steps(dice))

    return execute(world, generate, VOLUME_INTERFACE in focus.interfaces if focus.interfaces else seed % SEEDS_PER_VOLUME == 0)


def related_steps(steps: list[Step]) -> list[Step]:
    """Guesses the steps on which the last depends: those that change its paths, and those that name no path."""
    paths = set(steps[-1].operation.paths())
    related = [steps[-1]]
    for step in reversed(steps[:-1]):
        named = set(step.operation.paths()) - {""}
        is_change = any(overlap(path, other) for path in step.operation.changes() for other in paths if path and other)
        if is_change or not named or step.operation.method == "open_reader":
            paths |= named
            related.insert(0, step)
    return related


def shrink(world: World, failure: Failure) -> Failure:
    """Removes runs of steps, of halving lengths, as long as the rest fails in the same way."""
    shorter = replay(world, related_steps(failure.steps))
    if shorter and shorter.resembles(failure):
        failure = shorter
    length = len(failure.steps)
    while True:
        length = max(1, length // 2)
        count = len(failure.steps)
        # From the end, because a step depends only on earlier ones. The last step is kept.
        end = count - 1
        while end > 0:
            start = max(0, end - length)
            shorter = replay(world, failure.steps[:start] + failure.steps[end:])
            if shorter and shorter.resembles(failure):
                failure = shorter
            end = min(start, len(failure.steps) - 1)
        if length == 1 and len(failure.steps) == count:
            return failure
