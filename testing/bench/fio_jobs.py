"""Runs fio against an NBD export of at least 1 GiB."""

import json
import os
from pathlib import Path

from harness.commands import run

MIB = 1 << 20
FIO_SECONDS = 1
# The unit and the options of each job of fio.
FIO_JOBS = {
    "sequential write, 1 MiB": ("MiB/s", "--rw=write --bs=1M --iodepth=8 --end_fsync=1"),
    "sequential read, 1 MiB": ("MiB/s", "--rw=read --bs=1M --iodepth=8"),
    "random read, 4 KiB": ("ops/s", f"--rw=randread --bs=4k --iodepth=16 --runtime={FIO_SECONDS}"),
    "random write and flush, 4 KiB": ("ops/s", f"--rw=randwrite --bs=4k --fsync=1 --runtime={FIO_SECONDS}"),
}


def drop_caches() -> None:
    os.sync()
    Path("/proc/sys/vm/drop_caches").write_text("1")


def fio(uri: str, unit: str, options: str) -> float:
    drop_caches()
    command = ["fio", "--name=job", "--ioengine=nbd", f"--uri={uri}", "--size=1G", "--randrepeat=0", "--output-format=json", *options.split()]
    output = run(*command)
    job = json.loads(output[output.index("{") :])["jobs"][0]
    # The run time of the job includes its last flush.
    amount = sum(job[side]["io_bytes"] / MIB if unit == "MiB/s" else job[side]["total_ios"] for side in ("read", "write"))
    return amount / job["job_runtime"] * 1000
