#!/usr/bin/env python3
"""snapshots.py ASHLAR [FILES..]: measures snapshots, differences and mirror rounds of trees of several sizes, in temporary clusters.

It also compares changes with and without snapshots, and listings of objects and of versions. The times include the start of the command, which the row `no operation` shows.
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
GATEWAY = "127.0.0.1:29410"
SNAPSHOTS = 24
SMALL_FILES = 2000


def milliseconds(*arguments: str) -> float:
    begun = time.monotonic()
    subprocess.run([ASHLAR, *arguments], check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    return (time.monotonic() - begun) * 1000


@contextmanager
def cluster() -> Iterator[str]:
    """Runs one namenode and one datanode, and returns the configuration of their clients."""
    with tempfile.TemporaryDirectory() as root:
        command = [ASHLAR, "quickstart", "--dir", f"{root}/cluster", "--namenodes", "1", "--datanodes", "1", "--ports", PORTS]
        command += ["--s3", GATEWAY]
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


def changes(config: str) -> None:
    """Creates, overwrites and deletes files in two directories in turn. Each step in the second follows a new snapshot."""
    local = Path(config).parent / "tree"
    local.mkdir()
    for number in range(SMALL_FILES):
        (local / str(number)).write_bytes(b"x" * 1000)
    milliseconds("fs", "mkdir", "/plain", "/kept")
    milliseconds("fs", "snapshot", "allow", "/kept")
    for number in range(SNAPSHOTS):
        milliseconds("fs", "snapshot", "create", "/kept", str(number))
    rates: dict[tuple[str, str], list[float]] = {}
    for _ in range(RUNS):
        for directory, column in [("/plain", "no snapshots"), ("/kept", f"{SNAPSHOTS} snapshots or more")]:
            put = ("fs", "put", "-r", "-f", str(local), directory)
            for work, command in [("create", put), ("overwrite", put), ("delete", ("fs", "rm", "--skip-trash", "--yes", f"{directory}/tree/*"))]:
                milliseconds("fs", "snapshot", "create", "/kept")
                rates.setdefault((work, column), []).append(SMALL_FILES / milliseconds(*command) * 1000)
    for (work, column), values in rates.items():
        report(work, "files/s", values, column=column)


def listings(config: str) -> None:
    """Lists one page of 1,000 objects, and one of 1,000 versions, half of which are noncurrent."""
    def request(path: str, *options: str) -> float:
        script = '. "$0"; exec curl -sSf --aws-sigv4 aws:amz:us-east-1:s3 -u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" "$@"'
        command = ["sh", "-c", script, str(Path(config).with_name("s3.env")), "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", *options]
        output = subprocess.run([*command, "-w", "\\n%{time_total}", f"http://{GATEWAY}/{path}"], check=True, stdout=subprocess.PIPE).stdout
        return float(output.split()[-1]) * 1000

    request("listed", "-X", "PUT")
    request("listed?versioning=", "-X", "PUT", "-d", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
    for _ in range(2):
        request("listed/[1-1000]", "-X", "PUT", "-d", "content")
    for work, query in [("list 1,000 objects", "list-type=2"), ("list 1,000 versions", "versions=")]:
        report(work, "ms", [request(f"listed?{query}") for _ in range(4 * RUNS)])


with cluster() as client_config:
    changes(client_config)
    listings(client_config)
for size in [int(size) for size in sys.argv[2:]] or [10_000, 1_000_000]:
    with cluster() as client_config:
        measure(size, client_config)
