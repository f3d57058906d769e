"""The sequences of regressions.toml pass, and the witnesses of expected.toml fail as their rows state."""

from pathlib import Path

import pytest
from harness.commands import ASHLAR
from thrasher.expected import check_row, load_regressions, load_rows
from thrasher.search import replay
from thrasher.world import running_world

HERE = Path(__file__).parent
WITNESSES = [pytest.param(check_row, row, id=row.cause) for row in load_rows(HERE / "expected.toml")]
REGRESSIONS = [pytest.param(replay, steps, id=claim) for claim, steps in load_regressions(HERE / "regressions.toml").items()]


@pytest.fixture(scope="module")
def world():
    with running_world(ASHLAR) as started:
        yield started


@pytest.mark.parametrize(("find_problem", "record"), WITNESSES + REGRESSIONS)
def test_sequence_has_its_recorded_result(world, find_problem, record):
    problem = find_problem(world, record)
    assert not problem, str(problem)
