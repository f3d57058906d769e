"""The workloads of round_trips.py on a mount. Each runs in a directory of its own, which the mount has never seen."""

import fcntl
import os
import sqlite3
import subprocess
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from costs import Meter, sync

PAGE = os.urandom(4096)
# Too long to be stored inline.
BLOCK = os.urandom(32768)
FILES_PER_DIRECTORY = 16
# Unmeasured repetitions, in which the mount connects, and obtains journals and delegations.
WARM_UP = 8


@dataclass
class Job:
    directory: Path
    # A local directory with the tree of the workload.
    source: Path
    count: int
    meter: Meter

    def repeat(self, operation: Callable[[int], object]) -> None:
        for number in range(WARM_UP):
            operation(number)
        with self.meter(self.count):
            for number in range(self.count):
                operation(WARM_UP + number)


def write_tree(root: Path, files: int) -> None:
    for number in range(files):
        parent = root / "tree" / str(number // FILES_PER_DIRECTORY)
        parent.mkdir(parents=True, exist_ok=True)
        (parent / str(number)).write_bytes(PAGE if number % 8 else BLOCK)


def write_logs(root: Path, count: int) -> None:
    for number in range(WARM_UP + count):
        (root / str(number)).write_bytes(BLOCK)


def query(job: Job) -> None:
    """Reads the value of an extended attribute, which the mount does not cache."""
    with (job.directory / "file").open("wb") as file:
        os.setxattr(file.fileno(), "user.name", b"value")
        os.fsync(file)
        job.repeat(lambda _: os.getxattr(file.fileno(), "user.name"))


def commit(job: Job) -> None:
    with (job.directory / "file").open("wb") as file:

        def change_mode(number: int) -> None:
            os.fchmod(file.fileno(), 0o600 | number % 2)
            os.fsync(file)

        job.repeat(change_mode)


def synced_write(descriptor: int, content: bytes) -> None:
    os.write(descriptor, content)
    os.fsync(descriptor)


def append_journal(job: Job) -> None:
    with (job.directory / "log").open("ab") as file:
        synced_write(file.fileno(), BLOCK)
        job.repeat(lambda _: synced_write(file.fileno(), PAGE))


def append_once(job: Job) -> None:
    """Syncs each file only once, so that none gets a journal."""
    with ExitStack() as stack:
        files = [stack.enter_context(path.open("ab")) for path in job.directory.iterdir()]
        job.repeat(lambda number: synced_write(files[number].fileno(), PAGE))


def lock(job: Job) -> None:
    with (job.directory / "file").open("wb") as file:

        def lock_and_unlock(_: int) -> None:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            fcntl.lockf(file, fcntl.LOCK_UN)

        job.repeat(lock_and_unlock)


def write_database(root: Path, _: int) -> None:
    with closing(sqlite3.connect(root / "db", isolation_level=None)) as database:
        database.execute("pragma journal_mode=wal")
        database.execute("create table log (id integer primary key, content)")


def sqlite(statement: str, job: Job) -> None:
    with closing(sqlite3.connect(job.directory / "db", isolation_level=None)) as database:
        database.execute("pragma synchronous=full")
        # The log gets its journal only after it has outgrown its inode.
        for _ in range(WARM_UP):
            database.execute(statement).fetchall()
        job.repeat(lambda _: database.execute(statement).fetchall())


def program(command: str, files_per_operation: int, job: Job) -> None:
    with job.meter(job.count // files_per_operation):
        subprocess.run(command.split(), cwd=job.directory, check=True, stdout=subprocess.DEVNULL)
        sync(job.directory)


def tar_x(job: Job) -> None:
    write_tree(job.source, job.count)
    archive = subprocess.check_output(["tar", "-c", "tree"], cwd=job.source)
    with job.meter(job.count):
        subprocess.run(["tar", "-x"], input=archive, cwd=job.directory, check=True)
        sync(job.directory)


@dataclass
class Workload:
    # What one operation is.
    unit: str
    run: Callable[[Job], None]
    # The number of repetitions or files, in each durability mode. Rows with a journal last long enough to include a checkpoint.
    count_fsync: int
    count_close: int
    # Writes the old files for a count into a local directory. Another client uploads them before the mount starts.
    prepare: Callable[[Path, int], None] | None = None


WORKLOADS = {
    "query": Workload("getxattr", query, 30, 30),
    "commit": Workload("synced chmod", commit, 20, 20),
    "append-journal": Workload("synced append", append_journal, 60, 60),
    "append-once": Workload("synced append", append_once, 8, 8, write_logs),
    "lock": Workload("lock and unlock", lock, 20, 20),
    "sqlite-query": Workload("query", partial(sqlite, "select count(*) from log"), 20, 20, write_database),
    "sqlite-wal": Workload("transaction", partial(sqlite, "insert into log (content) values (randomblob(100))"), 60, 60, write_database),
    "cat-old": Workload("file", partial(program, "find tree -type f -exec cat {} +", 1), 256, 256, write_tree),
    "find-old": Workload("16 files", partial(program, "find tree", FILES_PER_DIRECTORY), 256, 256, write_tree),
    "chmod-old": Workload("16 files", partial(program, "chmod -R g+w tree", FILES_PER_DIRECTORY), 256, 64, write_tree),
    "remove-old": Workload("16 files", partial(program, "rm -r tree", FILES_PER_DIRECTORY), 256, 64, write_tree),
    "tar-x": Workload("file", tar_x, 512, 16),
}
