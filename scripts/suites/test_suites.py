"""Tests the catalog of this checkout, and the suites that CI runs in a small repository with the real scripts."""

import os
import re
import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest
from catalog import CATALOG, files, load_suites
from records import Record
from selection import ROTATION_SECONDS, select

SUITES = load_suites()
CORE = tomllib.loads(CATALOG.read_text())["core"]
OPTIONAL = {name for name, suite in SUITES.items() if suite.paths}


def test_every_directory_is_assigned():
    assigned = set(files(CORE)).union(*(files(suite.paths) for suite in SUITES.values()))
    assert {str(path.parent) for path in files(["."]) if path not in assigned} <= {"."}, f"add them to {CATALOG}"


def test_every_path_exists():
    paths = {path.removeprefix(":!") for suite in SUITES.values() for path in suite.paths} | set(CORE)
    assert [path for path in paths if not files([path])] == []


@pytest.mark.parametrize("gateway", sorted(os.listdir("gateways")))
def test_gateway_belongs_to_its_suite(gateway):
    owned = {path for name, suite in SUITES.items() if gateway in name.split("-") for path in files(suite.paths)}
    assert set(files([f"gateways/{gateway}"])) <= owned


def test_suites_name_existing_functions():
    functions = set(re.findall(r"(?m)^(\w+)\(\)", Path("scripts/tools.sh").read_text() + Path("scripts/checks.sh").read_text()))
    for suite in SUITES.values():
        assert bool(suite.tests) != (f"check_{suite.check}" in functions), suite.name
        assert {f"install_{tool}" for tool in suite.tools} <= functions
        assert set(suite.needs) <= {"root", "cgroup-v1"}


def test_empty_cache_selects_a_share_by_commit():
    shares = [OPTIONAL.intersection(select(list(SUITES.values()), {}, set(), str(commit))) for commit in range(100)]
    assert all(0 < sum(SUITES[name].cost for name in share) <= ROTATION_SECONDS for share in shares)
    assert set().union(*shares) == OPTIONAL


@pytest.mark.parametrize(("changed", "runs"), [(set(), 6), ({"hdfs", "sign-on", "encryption"}, len(OPTIONAL))])
def test_rotation_reaches_every_suite(changed, runs):
    records = {}
    for run in range(1, 100):
        records |= {name: Record(run, passed_at=run) for name in select(list(SUITES.values()), records, changed, "commit")}
        assert run < runs or all(run - records[name].passed_at < runs for name in SUITES)


class Repository:
    """Has the suites a to d, each too long to fill the rotation, and `always`. A suite runs the script NAME/test."""

    def __init__(self, home):
        self.root = home / "checkout"
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(home), "CI": "true"}
        shutil.copytree("scripts", self.root / "scripts")
        tables = [f'[suites.{name}]\ntests = "{name}"\npaths = ["{name}"]\nseconds = 1000\n' for name in "abcd"]
        self.write(CATALOG, "".join(tables) + '[suites.always]\ntests = "always"\nseconds = 1\n')
        self.write("Cargo.lock", "")
        self.write("scripts/nextest.sh", 'build_tests() { :; }; run_tests() { bash "$1/test"; }')
        for script in ["scripts/binary.sh", "scripts/tools.sh", *(f"{name}/test" for name in [*"abcd", "always"])]:
            self.write(script, "")
        self.run("git init && git config user.name test && git config user.email test@example.org").check_returncode()
        self.commit("2020-01-01")
        self.commit("2020-01-03")

    def write(self, path, text):
        (self.root / path).parent.mkdir(exist_ok=True)
        (self.root / path).write_text(text)

    def run(self, command):
        return subprocess.run(command, shell=True, cwd=self.root, env=self.environment, stdout=subprocess.PIPE, text=True, check=False, timeout=300)

    def commit(self, day):
        self.run(f"git add . && GIT_COMMITTER_DATE={day}T12:00:00 git commit --allow-empty -m change").check_returncode()

    def due(self, reason=""):
        return [line.split()[0] for line in self.run("python3 -B scripts/suites/schedule.py due").stdout.splitlines() if reason in line]

    def ci(self, seconds=100_000):
        return self.run(f"scripts/test.sh due {seconds}")


@pytest.fixture
def passed(tmp_path):
    repository = Repository(tmp_path)
    repository.run("scripts/test.sh suites a b c d").check_returncode()
    return repository


def test_last_day_decides_without_records(tmp_path):
    repository = Repository(tmp_path)
    repository.write("b/source", "committed")
    repository.commit("2020-01-03")
    repository.write("c/source", "not committed")
    assert sorted(repository.due("changed")) == ["b", "c"]


def test_changed_suite_is_due_until_it_passes(passed):
    passed.write("c/source", "new")
    assert passed.due() == ["always", "c", "a"]
    run = passed.ci()
    assert run.returncode == 0 and "not due: b d\n" in run.stdout
    assert "c" not in passed.due()


@pytest.mark.parametrize("script", ["exit 1", "echo SKIPPED: c: a reason"], ids=["failure", "skip"])
def test_failed_suite_fails_the_run_and_stays_due(passed, script):
    passed.write("c/test", script)
    assert passed.ci().returncode == 1
    passed.write("c/test", "")
    assert passed.due("has not passed") == ["c"]


def test_postponed_suite_is_named_and_runs_first(passed):
    passed.write("d/test", "exit 1")
    run = passed.ci(seconds=-1)
    assert run.returncode == 0 and "first in the next run: d\n" in run.stdout and "== suite always" in run.stdout
    passed.write("b/source", "new")
    assert passed.due() == ["always", "a", "d", "b"]


def test_failed_build_stops_the_run(tmp_path):
    repository = Repository(tmp_path)
    repository.write("scripts/binary.sh", "exit 1")
    run = repository.ci()
    assert run.returncode == 1 and "== suite " not in run.stdout


def test_round_advances_with_each_pass(passed):
    passed.write("a/test", "echo round $ASHLAR_TEST_ROUND")
    first, second = (int(re.search(r"round (\d+)", passed.run("scripts/test.sh suites a").stdout)[1]) for _ in range(2))
    assert second == first + 1


def test_damaged_record_counts_as_missing(passed):
    passed.write("../.cache/ashlar/suites/d", "\0rubbish")
    assert passed.due() == ["always", "d"]
