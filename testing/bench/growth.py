#!/usr/bin/env python3
"""growth.py DIR [ITEMS..]: does the same work at several sizes as an ordinary user, and prints the time for each item.

DIR must be writable for all users. Needs root, to drop the kernel's caches."""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.results import report
from users import as_root, as_user

PAGE = b"x" * 4096
TIB = 1 << 40


@contextmanager
def timed(work: str, count: int, items: int | None = None) -> Iterator[None]:
    """Reports the time for each item of work on a structure of `count` items. The work touches `items` of them, by default all."""
    with as_root():
        Path("/proc/sys/vm/drop_caches").write_text("3")
    begun = time.monotonic()
    yield
    report(work, "us", [(time.monotonic() - begun) / (items or count) * 1e6], column=f"{count:,} items")


def entries(directory: Path, count: int) -> None:
    directory.mkdir()
    with timed("create entries", count):
        for number in range(count):
            os.close(os.open(f"{directory}/{number}", os.O_CREAT | os.O_WRONLY))
        subprocess.run(["sync", directory], check=True)
    with timed("ls -l", count):
        subprocess.run(["ls", "-l", directory], check=True, stdout=subprocess.DEVNULL)
    with timed("rm -r", count):
        subprocess.run(["rm", "-r", directory], check=True)


def write_pages(path: Path, offsets: list[int]) -> None:
    with path.open("wb") as file:
        file.truncate(TIB)
        for offset in offsets:
            os.pwrite(file.fileno(), PAGE, offset)
        os.fsync(file)


def extents(path: Path, count: int) -> None:
    offsets = [number * (TIB // count // len(PAGE)) * len(PAGE) for number in range(count)]
    with timed("write extents", count):
        write_pages(path, offsets)
    with timed("read extents", count), path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        assert all(os.pread(file.fileno(), len(PAGE), offset) == PAGE for offset in offsets)
    sample = offsets[:1000]
    with timed("SEEK_HOLE", count, len(sample)), path.open("rb") as file:
        assert all(os.lseek(file.fileno(), offset, os.SEEK_HOLE) == offset + len(PAGE) for offset in sample)
    with timed("truncate extents", count):
        os.truncate(path, 0)
    with timed("rewrite extents", count):
        write_pages(path, offsets)
    path.unlink()


with as_user(), tempfile.TemporaryDirectory(dir=sys.argv[1]) as root:
    for size in [int(size) for size in sys.argv[2:]] or [10_000, 100_000]:
        extents(Path(root, "sparse"), size)
        entries(Path(root, "directory"), size)
