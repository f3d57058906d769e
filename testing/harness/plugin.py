"""The pytest plugin of all suites: it reports the seed, the skipped tests, and the logs of a failed test."""

from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest

from harness.cluster import Cluster
from harness.seeds import SEED

TESTING = Path(__file__).resolve().parents[1]
LOG_LINES = 25


# Debian's pytest lacks the newer form of hook wrappers.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: Any) -> Generator[None, Any, None]:
    """Adds the ends of the logs of each cluster among a test's fixtures to the report of its failure."""
    report = (yield).get_result()
    if report.failed:
        for value in item.funcargs.values():
            for log in sorted(value.root.glob("*.log")) if isinstance(value, Cluster) else []:
                report.sections.append((log.name, "\n".join(log.read_text(errors="replace").splitlines()[-LOG_LINES:])))


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Prints the seed, and the skipped tests in the form that scripts/steps.sh collects."""
    terminalreporter.write_line(f"ASHLAR_TEST_SEED={SEED}")
    for report in terminalreporter.stats.get("skipped", []):
        path, _, reason = report.longrepr
        # The suites of other projects skip the cases that do not apply to an implementation.
        if Path(path).resolve().is_relative_to(TESTING):
            terminalreporter.write_line(f"SKIPPED: {report.nodeid}: {reason.removeprefix('Skipped: ')}")
