#!/usr/bin/env python3
"""Measures the space and the rewriting that random overwrites and trims of one file cause.

docs/operations/scale.md has the results. It needs root for the mount.
"""

import argparse
import ctypes
import os
import random
import re
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from harness.cluster import Cluster, role_of
from harness.results import report

PAGE = 4096
MIB = 1 << 20
DATANODES = 7
REPLICATION = 3
# The stage of the class, and the raw bytes that it needs for each live byte.
CLASSES = {"replicated": ("any", float(REPLICATION)), "coded": ("any:4+2", 1.5)}
TRIM_SHARE = 0.1
# FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE
PUNCH_HOLE = 3


class Disk:
    """A file that is used like a virtual disk. It knows which of its pages hold data."""

    def __init__(self, path: Path, length: int) -> None:
        self.descriptor = os.open(path, os.O_CREAT | os.O_WRONLY)
        self.is_live = bytearray(length // PAGE)
        self.written = 0

    def write(self, page: int, count: int) -> None:
        self.written += os.pwrite(self.descriptor, os.urandom(count * PAGE), page * PAGE)
        self.is_live[page : page + count] = b"\1" * count

    def trim(self, page: int, count: int) -> None:
        if ctypes.CDLL(None, use_errno=True).fallocate(self.descriptor, PUNCH_HOLE, ctypes.c_long(page * PAGE), ctypes.c_long(count * PAGE)):
            raise OSError(ctypes.get_errno(), "fallocate")
        self.is_live[page : page + count] = bytes(count)

    def change(self, rng: random.Random) -> None:
        """Overwrites or trims a range of 4 KiB to 1 MiB. Each power of two is equally likely."""
        count = 1 << rng.randint(0, 8)
        action = self.trim if rng.random() < TRIM_SHARE else self.write
        action(rng.randrange(len(self.is_live) - count), count)

    def live_bytes(self) -> int:
        return self.is_live.count(1) * PAGE


def raw_bytes(cluster: Cluster) -> int:
    total = 0
    for path in cluster.root.glob("dn*/**/*"):
        with suppress(FileNotFoundError):
            total += path.lstat().st_blocks * 512
    return total


def stored_bytes(cluster: Cluster) -> int:
    """Returns the bytes that the datanodes have written to their disks."""
    counters = [Path(f"/proc/{process.pid}/io").read_text() for name, process in cluster.processes.items() if role_of(name) == "datanode"]
    return sum(int(re.findall(r"(?m)^write_bytes: (\d+)", text)[0]) for text in counters)


def measure(cluster: Cluster, kind: str, arguments: argparse.Namespace) -> None:
    stage, need = CLASSES[kind]
    cluster.run("admin", "class", "set", "STANDARD", stage)
    disk = Disk(cluster.mount() / "disk", arguments.mib * MIB)
    for page in range(0, len(disk.is_live), MIB // PAGE):
        disk.write(page, MIB // PAGE)
    os.fsync(disk.descriptor)
    disk.written = 0
    stored_before = stored_bytes(cluster)
    rng = random.Random(arguments.seed)
    start = time.monotonic()
    ratios = []
    for second in range(1, arguments.seconds + 1):
        while disk.written < second * arguments.rate * MIB:
            disk.change(rng)
        os.fsync(disk.descriptor)
        if second % 10 == 0 and 2 * second > arguments.seconds:
            ratios.append(raw_bytes(cluster) / (need * disk.live_bytes()))
        time.sleep(max(0, start + second - time.monotonic()))
    os.close(disk.descriptor)
    report(f"overwrites.{kind}.space.busy", "ratio", ratios)
    time.sleep(arguments.rest)
    report(f"overwrites.{kind}.space.at_rest", "ratio", [raw_bytes(cluster) / (need * disk.live_bytes())])
    report(f"overwrites.{kind}.rewritten", "ratio", [(stored_bytes(cluster) - stored_before) / (REPLICATION * disk.written) - 1])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the program to measure")
    parser.add_argument("kind", choices=CLASSES)
    parser.add_argument("--mib", type=int, default=512, help="the length of the file")
    parser.add_argument("--rate", type=float, default=1, help="MiB that are written each second")
    parser.add_argument("--seconds", type=int, default=3600, help="the duration of the writes")
    parser.add_argument("--rest", type=int, default=300, help="seconds between the last write and the last measurement")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as root, Cluster(arguments.ashlar, Path(root, "cluster"), 1, datanodes=DATANODES) as cluster:
        cluster.start()
        measure(cluster, arguments.kind, arguments)


if __name__ == "__main__":
    main()
