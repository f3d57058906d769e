"""Chooses the suites of a CI run."""

import hashlib
from collections.abc import Mapping, Sequence

from catalog import Suite
from records import Record

# Suites that are not due fill a run up to this time, so that each also meets the changes of the core.
ROTATION_SECONDS = 8 * 60


def draw(commit: str, suite: Suite) -> int:
    """Returns an arbitrary number that replaces the history of a suite on a machine that has none."""
    return int.from_bytes(hashlib.sha256(f"{commit} {suite.name}".encode()).digest()[:2])


def select(suites: Sequence[Suite], records: Mapping[str, Record], changed: set[str], commit: str) -> dict[str, str]:
    """Returns the names of the suites to run, in order, each with its reason. `changed` names those whose files changed."""

    def age(suite: Suite) -> tuple[int, int]:
        return (records[suite.name].passed_at, 0) if suite.name in records else (0, draw(commit, suite))

    reasons = {suite.name: "runs every time" for suite in suites if not suite.paths}
    oldest_first = sorted((suite for suite in suites if suite.paths), key=age)
    for suite in oldest_first:
        if suite.name in records and records[suite.name].pending:
            reasons[suite.name] = "has not passed since an earlier run selected it"
    for suite in oldest_first:
        if suite.name in changed:
            reasons.setdefault(suite.name, "its files changed")
    seconds = sum(suite.cost for suite in oldest_first if suite.name in reasons)
    for suite in oldest_first:
        # The oldest runs even if it does not fit, or a long suite would never get its turn.
        if suite.name not in reasons and (suite is oldest_first[0] or seconds + suite.cost <= ROTATION_SECONDS):
            reasons[suite.name] = "is next in the rotation"
            seconds += suite.cost
    return reasons
