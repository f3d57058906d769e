#!/usr/bin/env python3
"""Measures PUT and GET of large objects on Ashlar and MinIO in turn: s3_peers.py ASHLAR. Needs root and a network namespace of its own.

The client is curl, with unsigned payloads. Prints one JSON object per line, and a table on standard error."""

import os
import re
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

import tables
from results import report
from stores import TOOLS, Stores, wait_until

OBJECT_MIB = 16
OBJECTS = 32
STREAMS = (1, 4)
RUNS = 3
MINIO_ADDRESS = "127.0.0.1:9100"


@dataclass
class Endpoint:
    url: str
    credentials: str

    def request(self, path: str, *options: str | Path) -> bool:
        """Returns whether all requests succeeded. A range in the path, such as [1-3], makes several."""
        signing = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", self.credentials, "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        command = ["curl", "--silent", "--no-progress-meter", "--fail", "--fail-early", "--noproxy", "*", *signing, *options, self.url + path]
        return subprocess.run(command, check=False, stdout=subprocess.DEVNULL).returncode == 0

    def create_bucket(self) -> "Endpoint":
        wait_until(f"{self.url} creates a bucket", lambda: self.request("/bench", "--request", "PUT"))
        return self

    def rate(self, prefix: str, streams: int, *options: str | Path) -> float:
        """Transfers all objects, and returns MiB/s."""
        os.sync()
        begun = time.monotonic()
        if not self.request(f"/bench/{prefix}-[1-{OBJECTS}]", "--parallel", "--parallel-immediate", "--parallel-max", str(streams), *options):
            raise RuntimeError(f"a request to {self.url} failed")
        return OBJECTS * OBJECT_MIB / (time.monotonic() - begun)


def start_ashlar(stores: Stores, nodes: int) -> Endpoint:
    cluster = stores.start_ashlar(f"ashlar{nodes}", nodes, "--s3=127.0.0.1:0")
    settings = dict(re.findall(r"export (\w+)=(.*)", (cluster / "s3.env").read_text()))
    return Endpoint(settings["AWS_ENDPOINT_URL"], f"{settings['AWS_ACCESS_KEY_ID']}:{settings['AWS_SECRET_ACCESS_KEY']}").create_bucket()


def start_minio(stores: Stores) -> Endpoint:
    settings = ["MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_ROOT_USER=bench", "MINIO_ROOT_PASSWORD=benchmark", f"HOME={stores.root}"]
    stores.start("minio", "env", *settings, TOOLS / "minio/bin/minio", "server", f"--address={MINIO_ADDRESS}", stores.directory("minio"))
    return Endpoint(f"http://{MINIO_ADDRESS}", "bench:benchmark").create_bucket()


def main() -> None:
    if not os.environ.get("ASHLAR_ISOLATED"):
        sys.exit("the benchmark needs a network namespace; run it with scripts/isolate.sh as root")
    with tempfile.TemporaryDirectory(prefix="ashlar-bench-") as root, Stores(sys.argv[1], Path(root)) as stores:
        source = Path(root) / "object"
        source.write_bytes(os.urandom(OBJECT_MIB << 20))
        endpoints = {"1+1": start_ashlar(stores, 1), "3+3": start_ashlar(stores, 3), "MinIO": start_minio(stores)}
        samples: dict[tuple[str, str], list[float]] = defaultdict(list)
        for run in range(RUNS):
            for streams in STREAMS:
                for column, endpoint in endpoints.items():
                    prefix = f"{run}-{streams}"
                    samples[f"PUT, {streams} at a time", column].append(endpoint.rate(prefix, streams, "--upload-file", source))
                    for read in ("first GET", "GET"):
                        samples[f"{read}, {streams} at a time", column].append(endpoint.rate(prefix, streams))
        results = [report(metric, "MiB/s", rates, column=column) for (metric, column), rates in samples.items()]
    print(tables.comparison(results), end="", file=sys.stderr)


if __name__ == "__main__":
    main()
