"""racer.py DIRECTORY REFERENCE SEED: a program that shares the files of a directory with one on another mount.

It runs the method that each line of its input names, and then repeats the line. It is a process of its own, because a page fault holds Python's global
lock, and because a process with a file on a paused mount cannot start others.
"""

import ctypes
import fcntl
import mmap
import os
import random
import sys
from contextlib import suppress
from pathlib import Path

# The initial and the greatest length of `table`, and the length of `source`.
LENGTH = 300_000
LINE = b"sold one\n"
ROUNDS = 25
ALLOCATE, KEEP_SIZE, PUNCH_HOLE = 0, 1, 3
EDITS = ("write", "allocate", "reserve", "punch", "truncate", "clone")
_LIBC = ctypes.CDLL(None, use_errno=True)


def fallocate(descriptor: int, mode: int, offset: int, size: int) -> None:
    if _LIBC.fallocate(descriptor, mode, ctypes.c_int64(offset), ctypes.c_int64(size)) != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


class Table:
    """The file that is changed under a lock. Its descriptor and its mapping stay open, so that only a lock refreshes them."""

    def __init__(self, directory: str) -> None:
        self.descriptor = os.open(f"{directory}/table", os.O_RDWR)
        self.source = os.open(f"{directory}/source", os.O_RDONLY)
        self.mapping = mmap.mmap(self.descriptor, LENGTH)

    def read(self, is_mapped: bool) -> bytes:
        return self.mapping[: self.mapping.size()] if is_mapped else os.pread(self.descriptor, LENGTH + 1, 0)

    def edit(self, kind: str, offset: int, data: bytes) -> None:
        end = offset + len(data)
        match kind:
            case "write":
                os.pwrite(self.descriptor, data, offset)
            case "truncate":
                os.ftruncate(self.descriptor, offset)
            case "clone":
                while offset < end:
                    offset += os.copy_file_range(self.source, self.descriptor, end - offset, offset, offset)
            case "map":
                fallocate(self.descriptor, ALLOCATE, 0, end)
                self.mapping[offset:end] = data
                self.mapping.flush()
            case _:
                fallocate(self.descriptor, {"allocate": ALLOCATE, "reserve": KEEP_SIZE, "punch": PUNCH_HOLE}[kind], offset, len(data))


class Racer:
    """Repeats its edits on the reference, which the lock in the cluster protects too."""

    def __init__(self, directory: str, reference: str, seed: str) -> None:
        self.table = Table(directory)
        self.reference = Table(reference)
        self.log = os.open(f"{directory}/log", os.O_WRONLY | os.O_APPEND)
        self.dice = random.Random(seed)
        self.seed = seed
        self.history = Path(reference, "history")
        self.history.touch()

    def draw_edit(self, kinds: tuple[str, ...]) -> tuple[str, int, bytes]:
        size = self.dice.choice((1, 100, 4096, 20_000, 150_000))
        kind, offset = self.dice.choice(kinds), self.dice.choice((0, 4096, self.dice.randrange(LENGTH - size)))
        with self.history.open("a") as history:
            print(f"{self.seed}: {kind} {size} at {offset}", file=history)
        return kind, offset, self.dice.randbytes(size)

    def lock(self, kind: int = fcntl.LOCK_EX) -> None:
        """Takes or converts the lock, and compares the table with the reference."""
        fcntl.lockf(self.table.descriptor, kind)
        is_mapped = self.dice.random() < 0.5
        actual, expected = self.table.read(is_mapped), self.reference.read(False)
        if actual != expected:
            if len(actual) != len(expected) and self.table.read(is_mapped) == expected:
                sys.exit("the first read under the lock has used an outdated length")
            offset = len(os.path.commonprefix([actual, expected]))
            view = "mapping" if is_mapped else "table"
            edits = self.history.read_text().splitlines()[-6:]
            sys.exit(f"the {view} differs at {offset}, with {len(actual)} bytes of {len(expected)}, after {edits}")

    def update(self) -> None:
        self.lock()
        for _ in range(self.dice.randint(1, 3)):
            edit = self.draw_edit((*EDITS, "map"))
            self.table.edit(*edit)
            self.reference.edit(*edit)
        if self.dice.random() < 0.5:
            self.lock(fcntl.LOCK_SH)
            # The other program can read meanwhile.
            self.allocate_log()
        fcntl.lockf(self.table.descriptor, fcntl.LOCK_UN)

    def verify(self) -> None:
        self.lock(fcntl.LOCK_SH)
        fcntl.lockf(self.table.descriptor, fcntl.LOCK_UN)

    def allocate_log(self) -> None:
        fallocate(self.log, self.dice.choice((ALLOCATE, KEEP_SIZE)), os.fstat(self.log).st_size, self.dice.choice((1, 2000)))

    def race(self) -> None:
        """Appends one line to the log in each round, without a lock."""
        for _ in range(ROUNDS):
            self.dice.choice((self.update, self.update, self.verify, self.allocate_log))()
            os.write(self.log, LINE)
            os.fsync(self.log)

    def edit_without_lock(self) -> None:
        """Tries each edit after the lock was lost. A mapping would end the process with SIGBUS."""
        for kind in self.dice.sample(EDITS, len(EDITS)):
            with suppress(OSError):
                self.table.edit(*self.draw_edit((kind,)))
        with suppress(OSError):
            os.fsync(self.table.descriptor)
            sys.exit("fsync has succeeded without the lock")


if __name__ == "__main__":
    racer = Racer(*sys.argv[1:])
    for line in sys.stdin:
        getattr(racer, line.strip())()
        print(line, end="", flush=True)
