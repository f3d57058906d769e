"""Measures sequential rates through NFS and SMB, with those of the exported mount as their limits."""

import argparse
import os
import re
import statistics
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from file_server import ANN, EXPORT, FileServer, start_file_server
from harness.results import report
from libnfs import NfsClient
from smb_client import LOCAL_FILE, SmbClient


def measure(server: FileServer, nfs: NfsClient, size: int, runs: int) -> dict[tuple[str, str], list[float]]:
    """Returns the rates in MB/s, by interface and direction. The interfaces take turns."""
    data = os.urandom(size)
    server.path(LOCAL_FILE).write_bytes(data)
    os.chown(server.path(EXPORT), ANN.uid, ANN.uid)

    # Each returns the seconds of a transfer, without the start of a program and its sign-in.
    def dd(operands: str) -> float:
        return float(re.findall(r"copied, (\S+) s", server.shell(f"runuser -u {ANN.name} -- dd bs=1M {operands}"))[0])

    def smbclient(command: str) -> float:
        return size / 1024 / float(re.findall(r"\(average ([\d.]+) ", SmbClient(server, ANN).run(command))[0])

    def timed(transfer: Callable[[], object]) -> float:
        begun = time.monotonic()
        transfer()
        return time.monotonic() - begun

    def read_with_nfs() -> None:
        assert sum(map(len, nfs.read_parts("file"))) == size

    transfers = {
        "mount": (lambda: dd(f"if={LOCAL_FILE} of={EXPORT}/file conv=fsync"), lambda: dd(f"if={EXPORT}/file of=/dev/null")),
        "nfs": (lambda: timed(lambda: nfs.write("file", data)), lambda: timed(read_with_nfs)),
        "smb": (lambda: smbclient(f"put {LOCAL_FILE} file"), lambda: smbclient("get file /dev/null")),
    }
    rates = defaultdict(list)
    for _ in range(runs):
        for interface, (write, read) in transfers.items():
            rates[interface, "write"].append(size / 1e6 / write())
            dd(f"if={EXPORT}/file iflag=nocache count=0")
            rates[interface, "read"].append(size / 1e6 / read())
            server.shell(f"cmp {LOCAL_FILE} {EXPORT}/file")
            nfs.remove("file")
    return rates


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="an empty directory for the cluster and the file server")
    parser.add_argument("--mib", type=int, default=256, help="the size of the file")
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    with start_file_server(options.directory) as server, closing(NfsClient(3, ANN)) as nfs:
        rates = measure(server, nfs, options.mib << 20, options.runs)
    for (interface, direction), samples in rates.items():
        if interface != "mount":
            report(f"{interface}.{direction}", "MB/s", samples, limit=statistics.median(rates["mount", direction]), limit_metric=f"mount.{direction}")


if __name__ == "__main__":
    main()
