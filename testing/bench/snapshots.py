#!/usr/bin/env python3
"""snapshots.py ASHLAR [FILES..]: measures snapshots, differences and mirror rounds of trees of several sizes, in a temporary cluster.

The times include the start of the command, which the row `no operation` shows.
"""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from results import report

ASHLAR = sys.argv[1]
CHANGES = 100
RUNS = 5
PORTS = "29400"


def milliseconds(*arguments: str) -> float:
    begun = time.monotonic()
    subprocess.run([ASHLAR, *arguments], check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    return (time.monotonic() - begun) * 1000


@contextmanager
def cluster() -> Iterator[str]:
    """Runs one namenode and one datanode, and returns the configuration of their clients."""
    with tempfile.TemporaryDirectory() as root:
        command = [ASHLAR, "quickstart", "--dir", f"{root}/cluster", "--namenodes", "1", "--datanodes", "1", "--ports", PORTS]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert process.stdout and "ashlar is ready\n" in process.stdout
                os.environ["ASHLAR_CONFIG"] = config = str(Path(root, "cluster", "client.toml"))
                yield config
            finally:
                process.terminate()


def measure(files: int, config: str) -> None:
    milliseconds("bench", "meta", "--populate", str(files))
    mirror = ("mirror", "/populated", "--to", f"{config}:/copy")
    times: dict[str, list[float]] = {"first mirror round": [milliseconds(*mirror)]}
    for run in map(str, range(RUNS)):
        measured = {"no operation": milliseconds("fs", "stat", "/")}
        measured["take a snapshot"] = milliseconds("fs", "snapshot", "create", "/populated", run)
        milliseconds("fs", "touch", *(f"/populated/changed-{run}-{number}" for number in range(CHANGES)))
        measured[f"difference of {CHANGES} changes"] = milliseconds("fs", "snapshot", "diff", "/populated", run)
        measured[f"mirror round of {CHANGES} changes"] = milliseconds(*mirror)
        for work, value in measured.items():
            times.setdefault(work, []).append(value)
    for work, values in times.items():
        report(work, "ms", values, column=f"{files:,} files")


for size in [int(size) for size in sys.argv[2:]] or [10_000, 1_000_000]:
    with cluster() as client_config:
        measure(size, client_config)
