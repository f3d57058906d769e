"""The command line."""

import argparse
import itertools
import logging
import os
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from harness.seeds import seed as shifted_seed

from .expected import Row, load_rows
from .features.registry import FEATURES
from .interfaces import INTERFACES
from .search import CONDITIONS, Coverage, Failure, Focus, explore, possible_pairs, replay, shrink
from .space import check_space
from .steps import parse_steps
from .trial import Hung
from .world import World, running_world

DIRECTORY = Path(__file__).parent.parent
# Trials leave their data in memory until their cluster ends.
SEEDS_PER_WORLD = 50


def parse_arguments(options: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run.sh", description="Runs random steps through all interfaces, and compares with a local file system.")
    parser.add_argument("--seed", type=int, default=shifted_seed(1), help="the first seed; the default follows ASHLAR_TEST_SEED")
    parser.add_argument("--seeds", type=int, default=0, help="the number of seeds")
    parser.add_argument("--seconds", type=float, help="instead of --seeds: start seeds for this time")
    parser.add_argument("--all-pairs", action="store_true", help="fail if a pair of interface and feature never ran")
    parser.add_argument("--interfaces", nargs="+", choices=INTERFACES, default=(), help="use these in every seed")
    parser.add_argument("--features", nargs="+", choices=FEATURES, default=(), help="use these in every seed")
    parser.add_argument("--also", nargs="+", choices=FEATURES, default=(), metavar="FEATURE", help="use these features in addition to those of each seed")
    parser.add_argument("--replay", type=Path, nargs="+", metavar="FILE", help="replay the steps in each file, one on each line")
    parser.add_argument("--keys", action="store_true", help="give all clusters keys; by default, the seeds 50 to 99 of each hundred have them")
    parser.add_argument("--in-namenode", action="store_true", help="run the HDFS gateway in the namenode; by default, every other hundred seeds do")
    parser.add_argument("--sign-on", action="store_true", help="make all users sign in; by default, half of the clusters with keys do")
    parser.add_argument("--no-shrink", action="store_true", help="print failures as they were found")
    parser.add_argument("--verbose", action="store_true", help="print each step before it runs")
    return parser.parse_args(options)


class Search:
    def __init__(self, arguments: argparse.Namespace, rows: list[Row]) -> None:
        self.arguments = arguments
        self.rows = rows
        self.focus = Focus(arguments.interfaces, arguments.features, arguments.also)
        self.coverage: Coverage = Counter()
        self.known: Counter[str] = Counter()
        self.feature_counts: Counter[str] = Counter()
        self.count = 0

    def seeds(self) -> Iterator[int]:
        if self.arguments.seconds is None:
            return iter(range(self.arguments.seed, self.arguments.seed + self.arguments.seeds))
        end = time.monotonic() + self.arguments.seconds
        return itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(self.arguments.seed))

    def run(self, world: World, seeds: Iterator[int]) -> Iterator[str]:
        """Yields the failures that the table lacks."""
        for seed in seeds:
            self.count += 1
            origin = ", with --".join([f"seed {seed}", *world.conditions()])
            yield from self.report(world, origin, explore(world, seed, self.focus, self.coverage))
        self.feature_counts.update(world.feature_counts())

    def report(self, world: World, origin: str, failure: Failure | None) -> Iterator[str]:
        if not failure or self.is_known(failure):
            return
        if isinstance(failure.violation, Hung):
            # The call still runs, and would disturb other trials.
            sys.exit(f"FAILED: {origin}:\n{failure}")
        if not self.arguments.no_shrink:
            failure = shrink(world, failure)
        if not self.is_known(failure):
            yield f"{origin}:\n{failure}"

    def is_known(self, failure: Failure) -> bool:
        causes = [row.cause for row in self.rows if row.matches(failure)]
        self.known.update(causes[:1])
        return bool(causes)

    def print_report(self) -> None:
        print(f"{self.count} seeds from {self.arguments.seed}. Steps of each interface while a feature was in use:")
        print(" " * 14 + "".join(f"{interface:>12}" for interface in INTERFACES))
        for feature in CONDITIONS:
            print(f"{feature:14}" + "".join(f"{self.coverage[interface, feature]:12}" for interface in INTERFACES))
        print("The metrics count", ", ".join(f"{count} {name}" for name, count in self.feature_counts.items()))
        for cause, count in self.known.most_common():
            print(f"expected failure, {count} seeds: {cause}")


def find_problems(arguments: argparse.Namespace) -> Iterator[str]:
    ashlar = os.environ["ASHLAR"]
    rows = load_rows(DIRECTORY / "expected.toml")
    search = Search(arguments, rows)
    if arguments.replay:
        with running_world(ashlar, arguments.keys, arguments.in_namenode, arguments.sign_on) as world:
            for path in arguments.replay:
                yield from search.report(world, str(path), replay(world, parse_steps(path.read_text())))
    for number, seeds in itertools.groupby(search.seeds(), lambda seed: seed // SEEDS_PER_WORLD):
        has_sign_on = arguments.sign_on or number % 8 in (5, 7)
        with running_world(ashlar, arguments.keys or number % 2 == 1, arguments.in_namenode or number % 4 >= 2, has_sign_on) as world:
            yield from search.run(world, seeds)
            if problem := check_space(world):
                yield f"space, after the seeds from {number * SEEDS_PER_WORLD}: {problem}"
    if search.count:
        search.print_report()
    if arguments.all_pairs:
        yield from (f"no step of {pair[0]} ran with {pair[1]}" for pair in possible_pairs() if not search.coverage[pair])
        yield from (f"the metrics count no {name}" for name, count in search.feature_counts.items() if not count)


def main(options: list[str]) -> int:
    arguments = parse_arguments(options)
    if arguments.verbose:
        logging.basicConfig(format="%(relativeCreated)8d ms  %(message)s")
        logging.getLogger(__package__).setLevel(logging.INFO)
    status = 0
    for problem in find_problems(arguments):
        print(f"FAILED: {problem}\n".encode(errors="backslashreplace").decode(), flush=True)
        status = 1
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
