#!/usr/bin/env python3
"""Measures small files that four processes of an ordinary user create, open, write, read and remove, each in a directory of its own.

Needs root, to drop the kernel's caches. Prints one JSON object per line."""

import argparse
import multiprocessing
import os
import random
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from multiprocessing.pool import Pool
from pathlib import Path

from harness.results import report
from users import USER_ID, set_identity

WORKERS = 4
CONTENT = os.urandom(4096)
# Long enough for a mount to commit its changes and return its delegations.
IDLE_SECONDS = 4

Operation = Callable[[str], object]


def create(path: str) -> None:
    os.close(os.open(path, os.O_CREAT | os.O_WRONLY))


def open_only(path: str) -> None:
    os.close(os.open(path, os.O_RDONLY))


def write(path: str) -> None:
    descriptor = os.open(path, os.O_WRONLY)
    os.write(descriptor, CONTENT)
    os.close(descriptor)


def read(path: str) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    if os.read(descriptor, len(CONTENT)) != CONTENT:
        raise RuntimeError(f"{path} has the wrong content")
    os.close(descriptor)


def new_directory(parent: Path) -> str:
    return tempfile.mkdtemp(dir=parent)


def apply(operation: Operation, paths: list[str]) -> None:
    for path in paths:
        operation(path)


def drop_caches() -> None:
    os.sync()
    Path("/proc/sys/vm/drop_caches").write_text("3")


def measure(pool: Pool, directory: Path, count: int) -> dict[str, float]:
    """Runs all phases on new files. Returns the files per second of each."""
    def new_paths() -> list[list[str]]:
        directories = pool.map(new_directory, [directory] * WORKERS)
        return [[f"{own}/{number}" for number in range(count // WORKERS)] for own in directories]

    def rate(operation: Operation, paths: list[list[str]]) -> float:
        begun = time.perf_counter()
        pool.starmap(apply, [(operation, own) for own in paths], chunksize=1)
        return sum(map(len, paths)) / (time.perf_counter() - begun)

    ordered = new_paths()
    shuffled = [random.Random(1).sample(own, len(own)) for own in ordered]
    rates = {"create": rate(create, ordered), "first open": rate(open_only, ordered), "second open": rate(open_only, ordered)}
    rates["rewrite"] = rate(write, ordered)
    for name, paths in [("read in order", ordered), ("read shuffled", shuffled)]:
        drop_caches()
        rates[name] = rate(read, paths)
    removed = new_paths()
    rate(create, removed)
    time.sleep(IDLE_SECONDS)
    return rates | {"unlink": rate(os.unlink, removed)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directories", nargs="+", type=Path, help="mounts or local directories in which all users may write; they take turns")
    parser.add_argument("--files", type=int, default=4000, help="default: %(default)s")
    parser.add_argument("--runs", type=int, default=3, help="default: %(default)s")
    arguments = parser.parse_args()
    samples = defaultdict(list)
    with multiprocessing.get_context("fork").Pool(WORKERS, set_identity, (USER_ID, USER_ID, [USER_ID])) as pool:
        for _ in range(arguments.runs):
            for directory in arguments.directories:
                for name, value in measure(pool, directory, arguments.files).items():
                    samples[name, directory].append(value)
    for (name, directory), values in samples.items():
        report(name, "files/s", values, directory=str(directory))


if __name__ == "__main__":
    main()
