"""Measures the interfaces on one namenode and one datanode: interfaces.py ASHLAR overview|python|nbd|nbd-aging

It needs root, and the Python of `scripts/tools.sh interfaces` with the wheel of `make wheel`; interfaces.sh provides that.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any

import fsspec
import hdfs_native
import numpy
import pyarrow
import pyarrow.dataset
import tables
from fio_jobs import FIO_JOBS, drop_caches, fio
from harness.cluster import Cluster
from harness.commands import run
from harness.hadoop import HdfsCluster
from harness.nbd_servers import NbdServer
from harness.results import report
from harness.wait import wait_until

MIB = 1 << 20
ROUNDS = 3
LARGE_MIB = 256
SMALL_FILES = 500
# The files of one call, by column.
BATCH_FILES = {"Python": 3000, "S3 (s3fs)": 300, "local disk": 3000}
SMALL_CONTENT = os.urandom(4096)
AGING_SECONDS = int(os.environ.get("ASHLAR_AGING_SECONDS", "600"))

# The values by metric, unit and column.
Samples = dict[tuple[str, str, str], list[float]]


def seconds(work: Callable[[], object]) -> float:
    drop_caches()
    begun = time.perf_counter()
    work()
    return time.perf_counter() - begun


def file_systems(cluster: Cluster) -> dict[str, tuple[Any, str]]:
    """Returns the package and s3fs, each with a directory."""
    key = json.loads(cluster.run("admin", "key", "create", "--user=root", "--json"))
    s3 = fsspec.filesystem("s3", endpoint_url=cluster.start_s3(), key=key["access_key"], secret=key["secret_key"], use_listings_cache=False)
    s3.mkdir("bench")
    return {"Python": (fsspec.filesystem("ashlar", config=cluster.root / "client.toml"), "/bench"), "S3 (s3fs)": (s3, "bench")}


def overview(cluster: HdfsCluster, samples: Samples) -> None:
    piece = os.urandom(8 * MIB)
    (source := cluster.root / "source").write_bytes(piece * (LARGE_MIB // 8))
    hdfs, mount = hdfs_native.Client(f"hdfs://{cluster.address}"), cluster.mount()
    openers: dict[str, Callable[[str, str], Any]] = {"mount": lambda name, mode: (mount / name).open(mode)}
    openers |= {column: lambda name, mode, fs=fs, root=root: fs.open(f"{root}/{name}", mode) for column, (fs, root) in file_systems(cluster).items()}  # type: ignore[misc]
    openers["hdfs:// (hdfs-native)"] = lambda name, mode: hdfs.create(f"/h{name}") if mode == "wb" else hdfs.read(f"/h{name}")
    command = [cluster.ashlar, "fs", f"--config={cluster.root}/client.toml"]

    def write(column: str, name: str, data: bytes, count: int = 1) -> None:
        with openers[column](name, "wb") as file:
            for _ in range(count):
                file.write(data)
            if column == "mount":
                file.flush()
                os.fsync(file.fileno())

    def read(column: str, name: str) -> None:
        with openers[column](name, "rb") as file:
            while len(file.read(len(piece))) == len(piece):
                pass

    def each(work: Callable[[int], None]) -> Callable[[], object]:
        return lambda: [work(number) for number in range(SMALL_FILES)]

    for turn in range(ROUNDS):
        cluster.run("fs", "truncate", f"--size={LARGE_MIB}MiB", f"/disk{turn}")
        uri = NbdServer(cluster, f"/disk{turn}").uri()
        large: dict[str, tuple[Callable[[], object], Callable[[], object]]] = {
            column: (lambda column=column: write(column, f"{turn}", piece, LARGE_MIB // 8), lambda column=column: read(column, f"{turn}"))  # type: ignore[misc]
            for column in openers
        }
        large["Rust (ashlar fs)"] = (
            lambda: subprocess.run([*command, "put", "-", f"/r{turn}"], stdin=source.open("rb"), check=True),
            lambda: subprocess.run([*command, "cat", f"/r{turn}"], stdout=subprocess.DEVNULL, check=True),
        )
        large["NBD (nbdcopy)"] = (lambda: run("nbdcopy", "--flush", source, uri), lambda: run("nbdcopy", uri, "null:"))
        for column, (put, get) in large.items():
            samples["write a large file", "MiB/s", column].append(LARGE_MIB / seconds(put))
            samples["read it", "MiB/s", column].append(LARGE_MIB / seconds(get))
        for column in openers:
            samples["write files of 4 KiB", "files/s", column].append(SMALL_FILES / seconds(each(lambda n: write(column, f"{turn}-{n}", SMALL_CONTENT))))
            samples["read them", "files/s", column].append(SMALL_FILES / seconds(each(lambda n: read(column, f"{turn}-{n}"))))


def python(cluster: Cluster, samples: Samples) -> None:
    dice = numpy.random.default_rng(1)
    table = pyarrow.table({f"c{number}": dice.random(4_000_000) for number in range(16)})
    systems = file_systems(cluster) | {"local disk": (fsspec.filesystem("file", auto_mkdir=True), f"{cluster.root}/local")}
    for fs, root in systems.values():
        pyarrow.dataset.write_dataset(table, f"{root}/t", format="parquet", filesystem=fs, max_rows_per_file=500_000, max_rows_per_group=125_000)
    for turn in range(ROUNDS):
        for column, (fs, root) in systems.items():
            for metric, columns in (("parquet scan, all 16 columns", None), ("parquet scan, 2 columns", ["c3", "c9"])):
                scan = seconds(lambda: pyarrow.dataset.dataset(f"{root}/t", filesystem=fs).to_table(columns=columns))
                samples[metric, "Mrows/s", column].append(len(table) / scan / 1e6)
            for size, content in (("4 KiB", SMALL_CONTENT), ("64 KiB", SMALL_CONTENT * 16)):
                files = {f"{root}/{turn}-{len(content)}/{number}": content for number in range(BATCH_FILES[column])}
                samples[f"pipe, files of {size}", "files/s", column].append(len(files) / seconds(lambda: fs.pipe(files)))
                samples[f"cat, files of {size}", "files/s", column].append(len(files) / seconds(lambda: fs.cat(list(files))))


def nbd(cluster: Cluster, samples: Samples) -> None:
    image, socket = cluster.root / "image", cluster.root / "qemu.sock"
    for turn in range(ROUNDS):
        image.unlink(missing_ok=True)
        run("truncate", "--size=1G", image)
        cluster.run("fs", "truncate", "--size=1GiB", f"/disk{turn}")
        server = NbdServer(cluster, f"/disk{turn}")
        with subprocess.Popen(["qemu-nbd", "--format=raw", "--persistent", f"--socket={socket}", image]) as qemu:
            wait_until("qemu-nbd listens", socket.exists)
            for metric, (unit, options) in FIO_JOBS.items():
                for column, uri in (("Ashlar", server.uri()), ("qemu-nbd", f"nbd+unix:///?socket={socket}")):
                    samples[metric, unit, column].append(fio(uri, unit, options))
            qemu.terminate()


def nbd_aging(cluster: Cluster, samples: Samples) -> None:
    """Measures sequential reads of a disk that random writes have fragmented."""
    cluster.run("fs", "truncate", "--size=1GiB", "/disk")
    server = NbdServer(cluster, "/disk")
    fio(server.uri(), *FIO_JOBS["sequential write, 1 MiB"])
    aging = f"--rw=randwrite --bs=4k --iodepth=16 --fsync=64 --time_based --runtime={AGING_SECONDS}"
    samples["random write, a flush after 64", "ops/s", "Ashlar"].append(fio(server.uri(), "ops/s", aging))
    end = time.monotonic()
    for delay in (0, 60):
        time.sleep(max(0, end + delay - time.monotonic()))
        speed = fio(server.uri(), "MiB/s", FIO_JOBS["sequential read, 1 MiB"][1] + " --runtime=15")
        samples[f"sequential read, {delay} s after that", "MiB/s", "Ashlar"].append(speed)


def main() -> None:
    ashlar, part = sys.argv[1:]
    samples: Samples = defaultdict(list)
    with tempfile.TemporaryDirectory() as scratch, HdfsCluster(ashlar, Path(scratch) / "c", nodes=1, gateways=1) as cluster:
        cluster.start()
        {"overview": overview, "python": python, "nbd": nbd, "nbd-aging": nbd_aging}[part](cluster, samples)
        results = [report(metric, unit, values, column=column) for (metric, unit, column), values in samples.items()]
    print(tables.comparison(results), end="", file=sys.stderr)


if __name__ == "__main__":
    main()
