"""Scans through a mount with its default caches, which fetches files and directories ahead."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice

from harness.wait import wait_until

from ..checks import Check, Result, Violation, check_cause, check_one_version, check_verdict
from ..dice import KIB, Dice
from ..interfaces.base import Interface
from ..interfaces.mount import CachingMount
from ..operations.content import Write
from ..operations.names import Mkdir
from ..steps import Operation, Step
from ..tree import Tree, content_at, is_directory, join
from ..trial import Trial, attempt
from .base import Feature

SIZES = (100, 20 * KIB, 100, 4 * KIB, 70 * KIB, 100, 300 * KIB, 20 * KIB)
DIRECTORIES = 4
# Far above the delay of a notification, and below the 30 seconds for which a mount keeps what it has prefetched.
STALE_SECONDS = 25


def walk(client: Interface, tree: Tree, path: str = "") -> Iterator[tuple[str, Result]]:
    """Yields the listing or the content of each path, in the order of the listings. Skips symbolic links."""
    if content_at(tree, path) is not None:
        yield path, attempt(lambda: client.read(path))
    elif is_directory(tree, path):
        listing = attempt(lambda: client.listing(path))
        yield path, listing
        for name in sorted(listing.value or ()):
            yield from walk(client, tree, join(path, name))


@dataclass(frozen=True)
class Scan(Operation):
    """Visits the first paths of the tree. Later steps may change the following ones, which the mount has prefetched."""

    method = "read"
    weight = 6
    limit: int

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return Step(dice.choice(dice.users), "mount", cls(dice.choice((5, 7, 100))))

    def sources(self) -> tuple[str, ...]:
        return ("",)

    def compare(self, trial: Trial, client: Interface, model: Interface) -> int:
        """Returns the number of files that it has read."""
        files = 0
        for (path, actual), (_, expected) in islice(zip(walk(client, trial.tree), walk(model, trial.tree), strict=True), self.limit):
            try:
                check_cause(actual)
                check_verdict(actual, expected)
                if isinstance(actual.value, bytes):
                    check_one_version(actual.value, [expected.value])
                    files += 1
                else:
                    self.check_value(actual.value, expected.value)
            except Violation as violation:
                raise Violation(violation.check, f"{path!r}: {violation.detail}") from None
        return files

    def perform(self, trial: Trial, step: Step) -> Result:
        client = trial.client_as(CachingMount, step)
        world = trial.world

        def scan() -> Result:
            return trial.require("the scan", lambda: self.compare(trial, client, trial.model(step)))

        # The first scan finds nothing cached, so it must be exact.
        if not trial.feature(Scans).has_scanned:
            before = world.operations()["Open"]
            result = scan()
            world.opened_ahead += max(0, world.operations()["Open"] - before - result.value)
            return result

        def current_scan() -> Result | None:
            try:
                return scan()
            except Violation as violation:
                if violation.check == Check.TERMINATION:
                    raise
                return None

        try:
            return wait_until("the scan shows all changes", current_scan, STALE_SECONDS)
        except TimeoutError:
            return scan()


class Scans(Feature):
    # Other steps create too few neighbours to start a scan.
    setup = (
        *(Step("owner", "python", Write(f"f{number}", size, number)) for number, size in enumerate(SIZES)),
        *(Step("owner", "python", Mkdir(f"g{number}")) for number in range(DIRECTORIES)),
    )
    operations = (Scan,)
    frequency = 0.15
    has_scanned = False

    def record(self, step: Step, result: Result, before: Tree) -> None:
        self.has_scanned |= isinstance(step.operation, Scan)
