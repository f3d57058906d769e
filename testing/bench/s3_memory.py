#!/usr/bin/env python3
"""The memory of a gateway while many clients put and get large objects at a time. ASHLAR names the binary. Prints the peak of
the gateway's resident memory as JSON. Clients and bytes: s3_memory.py [CLIENTS [MIB_EACH]]."""

import os
import socket
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.cluster import Cluster
from harness.results import report

ASHLAR = os.environ["ASHLAR"]
CLIENTS, MIB = (int(argument) for argument in (sys.argv[1:] + ["200", "16"][len(sys.argv) - 1:])[:2])
PIECE = bytes(1 << 20)
CONNECTIONS = 300


def move(host, target, method, bytes_):
    """One request whose body, or whose answer, has so many bytes."""
    name, port = host.split(":")
    with socket.create_connection((name, int(port)), timeout=300) as connection:
        length = bytes_ if method == "PUT" else 0
        connection.sendall(f"{method} {target} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n".encode())
        while length > 0:
            connection.sendall(PIECE[:length])
            length -= min(length, len(PIECE))
        head, received = b"", 0
        while piece := connection.recv(1 << 18):
            if b"\r\n\r\n" not in head:
                head += piece
                received = len(head.partition(b"\r\n\r\n")[2])
            else:
                received += len(piece)
        assert head.startswith(b"HTTP/1.1 200"), head[:500]
        assert method == "PUT" or received == bytes_, f"{received} of {bytes_} bytes came"


def measure(cluster: Cluster) -> None:
    def report_peak(case: str) -> None:
        report("s3.peak_memory", "MiB", [cluster.memory_mib("VmHWM")["gateway"]], case=case)

    url = cluster.start_s3({"s3": {"connections_per_address": CONNECTIONS + CLIENTS}})
    access, secret = cluster.access_key(0)
    variables = {"AWS_ENDPOINT_URL": url, "AWS_ACCESS_KEY_ID": access, "AWS_SECRET_ACCESS_KEY": secret}
    cluster.run("object", "mb", "memory")
    report_peak("idle")
    for method in ["PUT", "GET"]:
        targets = [cluster.run("object", "presign", "--method", method, f"memory/{at}", **variables).strip().removeprefix(url) for at in range(CLIENTS)]
        with ThreadPoolExecutor(CLIENTS) as clients:
            list(clients.map(lambda target: move(url.removeprefix("http://"), target, method, MIB << 20), targets))
        report_peak(f"after {CLIENTS} concurrent {method}s of {MIB} MiB")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory, Cluster(ASHLAR, Path(directory, "c"), 3, variables={}) as started:
        started.act_as_superuser()
        started.start()
        measure(started)
