"""The last pass of each suite on this machine. Each has a file of its own, because suites end at the same time."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

DIRECTORY = Path.home() / ".cache/ashlar/suites"


@dataclass(frozen=True)
class Record:
    """The state of one suite."""

    # Grows with each pass. A search uses it to continue where the last pass ended.
    round: int
    # The start of the run in which it last passed, and the hash of its files then.
    passed_at: int = 0
    digest: str = ""
    # CI has selected it, and it has not passed since.
    pending: bool = False


def read_record(name: str) -> Record | None:
    """Returns None if the record is missing or damaged."""
    try:
        return Record(**json.loads((DIRECTORY / name).read_text()))
    except (FileNotFoundError, TypeError, ValueError):
        return None


def write_record(name: str, record: Record) -> None:
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    temporary = DIRECTORY / f"{name}.new"
    temporary.write_text(json.dumps(asdict(record)))
    temporary.replace(DIRECTORY / name)
