#!/usr/bin/env python3
"""Runs all benchmarks, and writes their tables into docs/benchmarks/ and the README: `make bench-docs`. ASHLAR names the program.

Results are kept in target/bench/, by the hash of the program, and a second run measures only the missing ones."""

import hashlib
import json
import os
import platform
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import tables
from results import Measurement
from suites import SUITES, Suites

ROOT = Path(__file__).resolve().parents[2]


def output(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def describe_run(ashlar: str) -> str:
    model = re.search(r"^model name\s*: (.*)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    rows = [
        ["program", f"{output(ashlar, '--version')}, commit {output('git', 'rev-parse', '--short', 'HEAD')}, optimized"],
        ["processor", f"{len(os.sched_getaffinity(0))} logical CPUs of {model[1] if model else platform.machine()}"],
        ["memory", f"{memory:.0f} GiB"],
        ["kernel", "Linux " + ".".join(platform.release().split(".")[:2])],
        ["file system", output("findmnt", "--noheadings", "--output=FSTYPE", "--target", tempfile.gettempdir())],
    ]
    return tables.table(["part", "value"], rows)


def measure(ashlar: str, suite: str, stored: Path) -> list[Measurement]:
    if not stored.exists():
        begun = time.monotonic()
        # The writeback of the previous suite would compete for the disk.
        os.sync()
        with tempfile.TemporaryDirectory(prefix="ashlar-bench-") as scratch:
            results = SUITES[suite](Suites(ashlar, Path(scratch)))
        stored.write_text(json.dumps(results, indent=1))
        print(f"{suite}: {time.monotonic() - begun:.0f} s", flush=True)
    return json.loads(stored.read_text())


def main() -> None:
    if not os.environ.get("ASHLAR_ISOLATED"):
        sys.exit("the benchmarks need root and a network namespace; run make bench-docs as root")
    ashlar = os.environ["ASHLAR"]
    directory = ROOT / "target/bench" / hashlib.sha256(Path(ashlar).read_bytes()).hexdigest()[:12]
    directory.mkdir(parents=True, exist_ok=True)
    description = directory / "run.md"
    if not description.exists():
        description.write_text(describe_run(ashlar))
    results = {suite: measure(ashlar, suite, directory / f"{suite}.json") for suite in SUITES}
    parts = {suite: (tables.comparison if "column" in found[0] else tables.measurements)(found) for suite, found in results.items()}
    parts |= {"run": description.read_text(), "headline": tables.headline(results)}
    parts["hdfs-cpu"] = tables.cpu_by_role([found for found in results["hdfs"] if found["case"] == "8 threads"])
    for page in [ROOT / "README.md", ROOT / "docs/interfaces.md", *ROOT.glob("docs/benchmarks/*.md")]:
        page.write_text(tables.fill(page.read_text(), parts))
    print(f"updated README.md and docs/benchmarks/; the results are in {directory}")


if __name__ == "__main__":
    main()
