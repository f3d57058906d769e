"""A pytest plugin that reports skipped tests in the form that scripts/steps.sh collects."""

from pathlib import Path
from typing import Any

TESTING = Path(__file__).resolve().parents[1]


def pytest_terminal_summary(terminalreporter: Any) -> None:
    for report in terminalreporter.stats.get("skipped", []):
        path, _, reason = report.longrepr
        # The suites of other projects skip the cases that do not apply to an implementation.
        if Path(path).resolve().is_relative_to(TESTING):
            terminalreporter.write_line(f"SKIPPED: {report.nodeid}: {reason.removeprefix('Skipped: ')}")
