#!/usr/bin/env python3
"""Does the same work at two sizes on a mount, and prints the time for each item: growth.py DIR. Needs root, to drop the kernel's caches."""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

PAGE = b"x" * 4096
TIB = 1 << 40


@contextmanager
def timed(work: str, count: int) -> Iterator[None]:
    Path("/proc/sys/vm/drop_caches").write_text("3")
    begun = time.monotonic()
    yield
    print(f"{work:<20}{count:>10,}{(time.monotonic() - begun) / count * 1e6:>8.0f} us", flush=True)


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


def extents(path: Path, count: int) -> None:
    offsets = [number * (TIB // count // len(PAGE)) * len(PAGE) for number in range(count)]
    with timed("write extents", count), path.open("wb") as written:
        written.truncate(TIB)
        for offset in offsets:
            os.pwrite(written.fileno(), PAGE, offset)
        os.fsync(written)
    with timed("read extents", count), path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        assert all(os.pread(file.fileno(), len(PAGE), offset) == PAGE for offset in offsets)
    sample = offsets[:1000]
    with timed(f"seek in {count:,}", len(sample)), path.open("rb") as file:
        assert all(os.lseek(file.fileno(), offset, os.SEEK_HOLE) == offset + len(PAGE) for offset in sample)
    with timed("truncate extents", count):
        os.truncate(path, 0)


with tempfile.TemporaryDirectory(dir=sys.argv[1]) as root:
    for factor in [1, 10]:
        extents(Path(root, "sparse"), factor * 10_000)
        entries(Path(root, "directory"), factor * 100_000)
