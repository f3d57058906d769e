"""Measures the data loader and the checkpoint of a training job, through the mount, Python and S3, beside MooseFS and the local disk.

It needs root, and the Python of `scripts/tools.sh interfaces` with the wheel of `make wheel`: run `interfaces.sh training`.
Prints one JSON object per line, and a table on standard error."""

import argparse
import mmap
import multiprocessing
import os
import random
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import fsspec
import tables
from harness.results import report
from small_files import drop_caches
from stores import Stores

MIB = 1 << 20
SAMPLE_BYTES = 100 << 10
SAMPLES_PER_DIRECTORY = 1000
WORKERS = 8
# An epoch through S3 would take many minutes. Its beginning is also the part with the coldest caches.
LOADER_SECONDS = 5
PIECE = os.urandom(8 * MIB)
WRITER_THREADS = 16


@dataclass(frozen=True)
class Interface:
    """A directory, and the file system of fsspec that reaches it. A worker creates its own instance."""

    root: str
    protocol: str = "file"
    options: dict[str, Any] = field(default_factory=dict)

    def file_system(self) -> Any:
        return fsspec.filesystem(self.protocol, **self.options)


def sample_name(number: int) -> str:
    return f"samples/{number // SAMPLES_PER_DIRECTORY}/{number}"


def store_samples(root: Path, count: int) -> None:
    def store_directory(first: int) -> None:
        directory = (root / sample_name(first)).parent
        directory.mkdir(parents=True)
        for number in range(first, min(first + SAMPLES_PER_DIRECTORY, count)):
            (root / sample_name(number)).write_bytes(PIECE[:SAMPLE_BYTES])
        descriptor = os.open(directory, os.O_RDONLY)
        os.fsync(descriptor)
        os.close(descriptor)

    with ThreadPoolExecutor(WRITER_THREADS) as pool:
        list(pool.map(store_directory, range(0, count, SAMPLES_PER_DIRECTORY)))


def load_samples(interface: Interface, numbers: list[int]) -> float:
    """Reads samples until the time is up, and returns the rate of this worker. The first sample pays for the connection, and is not counted."""
    read: Callable[[str], bytes] = (lambda path: Path(path).read_bytes()) if interface.protocol == "file" else interface.file_system().cat_file
    read(f"{interface.root}/{sample_name(numbers[0])}")
    begun = time.perf_counter()
    count = 0
    for number in numbers[1:]:
        if len(read(f"{interface.root}/{sample_name(number)}")) != SAMPLE_BYTES:
            raise RuntimeError(f"sample {number} has the wrong length")
        count += 1
        if time.perf_counter() - begun > LOADER_SECONDS:
            break
    return count / (time.perf_counter() - begun)


def loader_rate(interface: Interface, order: list[int]) -> float:
    drop_caches()
    with ProcessPoolExecutor(WORKERS, multiprocessing.get_context("forkserver")) as pool:
        return sum(pool.map(load_samples, [interface] * WORKERS, [order[worker::WORKERS] for worker in range(WORKERS)]))


def save_checkpoint(interface: Interface, path: str, pieces: int) -> None:
    with interface.file_system().open(path, "wb") as file:
        for _ in range(pieces):
            file.write(PIECE)
        if interface.protocol == "file":
            file.flush()
            os.fsync(file.fileno())


def load_checkpoint(interface: Interface, path: str, pieces: int) -> None:
    """Maps the file if it has a local path, as safetensors does, and reads it otherwise."""
    with interface.file_system().open(path, "rb") as file:
        source = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) if interface.protocol == "file" else file
        with source:
            if any(source.read(len(PIECE)) != PIECE for _ in range(pieces)):
                raise RuntimeError(f"{path} has the wrong content")


def checkpoint_rates(interface: Interface, mib: int) -> dict[str, float]:
    path = f"{interface.root}/checkpoint"
    rates = {}
    for metric, transfer in [("save a checkpoint", save_checkpoint), ("load it", load_checkpoint)]:
        drop_caches()
        begun = time.perf_counter()
        transfer(interface, path, mib * MIB // len(PIECE))
        rates[metric] = mib / (time.perf_counter() - begun)
    interface.file_system().rm_file(path)
    return rates


def start_ashlar(stores: Stores) -> dict[str, Interface]:
    cluster = stores.start_ashlar("ashlar", 1)
    key, secret = cluster.access_key("root")
    s3 = Interface("bench", "s3", {"endpoint_url": cluster.start_s3(), "key": key, "secret": secret, "use_listings_cache": False})
    s3.file_system().mkdir(s3.root)
    directory = f"/s3/{s3.root}"
    return {
        "mount": Interface(f"{cluster.mount()}{directory}"),
        "Python": Interface(directory, "ashlar", {"config": cluster.client_config}),
        "S3 (s3fs)": s3,
    }


# Each starts a store, and returns its interfaces by column. The first one has a local path.
STORES: list[Callable[[Stores], dict[str, Interface]]] = [
    start_ashlar,
    lambda stores: {"MooseFS": Interface(str(stores.mount_moosefs()))},
    lambda stores: {"local disk": Interface(str(stores.directory("local")))},
]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the binary to measure")
    parser.add_argument("--samples", type=int, default=100_000, help="the files of the data set; default: %(default)s")
    parser.add_argument("--checkpoint-mib", type=int, default=2048, help="default: %(default)s")
    parser.add_argument("--runs", type=int, default=3, help="default: %(default)s")
    arguments = parser.parse_args()
    samples = defaultdict(list)
    # One store at a time, because each needs the data set, and keeps removed checkpoints for a while.
    for start in STORES:
        with tempfile.TemporaryDirectory(prefix="ashlar-bench-") as scratch, Stores(arguments.ashlar, Path(scratch)) as stores:
            interfaces = start(stores)
            store_samples(Path(next(iter(interfaces.values())).root), arguments.samples)
            for run in range(arguments.runs):
                for column, interface in interfaces.items():
                    order = random.Random(f"{run} {column}").sample(range(arguments.samples), arguments.samples)
                    samples["data loader", "files/s", column].append(loader_rate(interface, order))
                    for metric, rate in checkpoint_rates(interface, arguments.checkpoint_mib).items():
                        samples[metric, "MiB/s", column].append(rate)
    print(tables.comparison([report(metric, unit, values, column=column) for (metric, unit, column), values in samples.items()]), end="", file=sys.stderr)


if __name__ == "__main__":
    main()
