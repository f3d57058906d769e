#!/usr/bin/env python3
"""Runs the benchmarks, and writes their tables into docs/ and the README: `make bench-docs`. ASHLAR names the program.

Results are kept in target/bench/, by the hash of the program. A table without a result of this program is emptied, so the pages never mix builds."""

import argparse
import hashlib
import json
import os
import platform
import re
import subprocess
import sys
import tempfile
import time
import traceback
from pathlib import Path

import tables
from harness.results import Measurement
from suites import SUITES, Suites

ROOT = Path(__file__).resolve().parents[2]
ENCRYPTION_CAPTION = "These are the medians and ranges of three rounds, from the [run of all benchmarks](benchmarks.md#machine):\n\n"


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


def measure(ashlar: str, suite: str) -> list[Measurement]:
    # The writeback of the previous suite would compete for the disk.
    os.sync()
    with tempfile.TemporaryDirectory(prefix="ashlar-bench-") as scratch:
        results = SUITES[suite](Suites(ashlar, Path(scratch)))
    if not results:
        raise RuntimeError(f"{suite} measured nothing; is one of its tools missing?")
    return results


def render(directory: Path) -> dict[str, str]:
    """Returns the generated parts of the pages, by name."""
    paths = {suite: directory / f"{suite}.json" for suite in SUITES}
    results: dict[str, list[Measurement]] = {suite: json.loads(path.read_text()) if path.exists() else [] for suite, path in paths.items()}
    parts = {suite: (tables.comparison if found and "column" in found[0] else tables.measurements)(found) for suite, found in results.items()}
    parts["hdfs-cpu"] = tables.cpu_by_role([found for found in results["hdfs"] if found["case"] == "8 threads"])
    parts["encryption"] = ENCRYPTION_CAPTION + tables.ratios(results["encryption"])
    return parts | {"run": (directory / "run.md").read_text(), "headline": tables.headline(results)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"measure these, even if they have results: {', '.join(SUITES)}; default: all without results")
    named = parser.parse_args().suites
    if unknown := [suite for suite in named if suite not in SUITES]:
        parser.error(f"unknown suites: {' '.join(unknown)}")
    if not os.environ.get("ASHLAR_ISOLATED"):
        sys.exit("the benchmarks need root and a network namespace; run make bench-docs as root")
    os.umask(0o022)
    ashlar = os.environ["ASHLAR"]
    directory = ROOT / "target/bench" / hashlib.sha256(Path(ashlar).read_bytes()).hexdigest()[:12]
    directory.mkdir(parents=True, exist_ok=True)
    description = directory / "run.md"
    if not description.exists():
        description.write_text(describe_run(ashlar))
    failed = []
    try:
        for suite in named or [suite for suite in SUITES if not (directory / f"{suite}.json").exists()]:
            begun = time.monotonic()
            try:
                (directory / f"{suite}.json").write_text(json.dumps(measure(ashlar, suite), indent=1))
            except Exception:
                traceback.print_exc()
                failed.append(suite)
            print(f"{suite}: {'failed after ' if suite in failed else ''}{time.monotonic() - begun:.0f} s", flush=True)
    finally:
        parts = render(directory)
        for page in [ROOT / "README.md", ROOT / "docs/benchmarks.md", ROOT / "docs/encryption.md", *ROOT.glob("docs/benchmarks/*.md")]:
            page.write_text(tables.fill(page.read_text(), parts))
        print(f"updated README.md and docs/; the results are in {directory}")
    if failed:
        sys.exit(f"failed: {' '.join(failed)}")


if __name__ == "__main__":
    main()
