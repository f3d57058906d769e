"""Measures the first read of new files over TCP, once, on one namenode and one datanode: first_read.py ASHLAR SCRATCH

releases.py runs it. It uses only commands that every release has."""

import os
import subprocess
import sys
import time
from pathlib import Path

from harness.cluster import Cluster
from harness.results import report

FILES = 32
FILE_MIB = 16


def main() -> None:
    ashlar, scratch = sys.argv[1:]
    source = Path(scratch, "source")
    source.write_bytes(os.urandom(FILE_MIB << 20))
    paths = [f"/{number}" for number in range(FILES)]
    with Cluster(ashlar, Path(scratch, "first-read"), 1) as cluster:
        cluster.start()
        for path in paths:
            cluster.run("fs", "put", source, path)
        os.sync()
        command = [ashlar, "fs", "cat", f"--config={cluster.root}/client.toml", *paths]
        begun = time.monotonic()
        subprocess.run(command, env=os.environ | {"ASHLAR_CLIENT__LOCAL_READS": "false"}, check=True, stdout=subprocess.DEVNULL)
        report("first fs cat 1+1", "MiB/s", [FILES * FILE_MIB / (time.monotonic() - begun)])


if __name__ == "__main__":
    main()
