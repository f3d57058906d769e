#!/usr/bin/env python3
"""Answers the questions of scripts/suites/run.sh. Run it in the root of the checkout.

schedule.py due                        prints the suites that CI would run, with the reasons
schedule.py names                      prints the names of all suites
schedule.py filter                     prints a filter of nextest for the tests of all suites
schedule.py describe NAME              prints a suite as the content of an associative array of bash
schedule.py selected NAME...           keeps the suites due until they pass
schedule.py passed NAME DIGEST TIME    records a pass
"""

import shlex
import sys
from dataclasses import replace

from catalog import Suite, changed_recently, digest, git, load_suites
from records import Record, read_record, write_record
from selection import draw, select


def record_of(suite: Suite) -> Record:
    return read_record(suite.name) or Record(round=draw(git("rev-parse", "HEAD"), suite))


def print_due(suites: list[Suite]) -> None:
    records = {suite.name: record for suite in suites if (record := read_record(suite.name))}

    def has_changed(suite: Suite) -> bool:
        return records[suite.name].digest != digest(suite) if suite.name in records else changed_recently(suite)

    changed = {suite.name for suite in suites if has_changed(suite)}
    for name, reason in select(suites, records, changed, git("rev-parse", "HEAD")).items():
        print(f"{name:28}{reason}")


def print_fields(suite: Suite) -> None:
    fields = {
        "tests": suite.tests,
        "check": suite.check,
        "needs": " ".join(suite.needs),
        "tools": " ".join(suite.tools),
        "builds": " ".join(suite.builds),
        "alone": int(suite.runs_alone),
        "required": int(not suite.paths),
        "seconds": suite.seconds,
        "cost": suite.cost,
        "digest": digest(suite),
        "round": record_of(suite).round,
    }
    print(*(f"[{key}]={shlex.quote(str(value))}" for key, value in fields.items()))


def main() -> None:
    suites = load_suites()

    def named(name: str) -> Suite:
        return suites.get(name) or sys.exit(f"there is no suite {name!r}; choose from: {' '.join(suites)}")

    match sys.argv[1:]:
        case ["due"]:
            print_due(list(suites.values()))
        case ["names"]:
            print(*suites, sep="\n")
        case ["filter"]:
            print(" | ".join(f"({suite.tests})" for suite in suites.values() if suite.tests))
        case ["describe", name]:
            print_fields(named(name))
        case ["selected", *names]:
            for name in names:
                write_record(name, replace(record_of(named(name)), pending=True))
        case ["passed", name, tested_digest, time]:
            write_record(name, Record(record_of(named(name)).round + 1, int(time), tested_digest))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
