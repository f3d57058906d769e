"""The table of expected failures, and the sequences that must pass."""

import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

from .checks import Check
from .search import Failure, replay
from .steps import Step, parse_steps
from .world import World


@dataclass(frozen=True)
class Row:
    """A known fault. expected.toml explains the fields."""

    cause: str
    check: Check
    step: str
    detail: str
    after: list[str]
    witness: list[Step]
    is_race: bool = False

    def matches(self, failure: Failure) -> bool:
        *earlier, last = map(str, failure.steps)
        return (
            failure.violation.check == self.check
            and re.search(self.step, last) is not None
            and re.search(self.detail, failure.violation.detail) is not None
            and all(any(re.search(pattern, step) for step in earlier) for pattern in self.after)
        )


def check_row(world: World, row: Row) -> str | None:
    """Replays the witness of a row, and returns what is wrong with the row."""
    failure = replay(world, row.witness)
    if not failure and row.is_race:
        return None
    if not failure:
        return f"the row {row.cause!r} no longer fails; move its witness from expected.toml to regressions.toml"
    return None if row.matches(failure) else f"the witness of the row {row.cause!r} fails in another way:\n{failure}"


def load_rows(path: Path) -> list[Row]:
    rows = tomllib.loads(path.read_text()).get("failure", [])
    return [
        Row(row["cause"], Check(row["check"]), row["step"], row["detail"], row.get("after", []), parse_steps(row["witness"]), row.get("is_race", False))
        for row in rows
    ]


def load_regressions(path: Path) -> dict[str, list[Step]]:
    return {claim: parse_steps(steps) for claim, steps in tomllib.loads(path.read_text()).items()}
