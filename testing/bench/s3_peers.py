#!/usr/bin/env python3
"""Measures PUT and GET of large objects on Ashlar and MinIO in turn. Needs root and a network namespace of its own.

The client is curl. The hash of a signed payload is computed in advance, so only the store hashes during a measurement.
Prints one JSON object per line, and tables of the rates and of the CPU times on standard error."""

import argparse
import hashlib
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import tables
from harness.commands import TOOLS
from harness.results import report
from harness.wait import wait_until
from stores import Stores

OBJECT_MIB = 16
OBJECTS = 16
STREAMS = (1, 8)
UNSIGNED = "UNSIGNED-PAYLOAD"
MINIO_ADDRESS = "127.0.0.1:9100"


@dataclass
class Sample:
    mib_per_second: float
    cpu_s_per_gb: float


@dataclass
class Endpoint:
    url: str
    credentials: str
    directory: Path

    def request(self, path: str, *options: str | Path, payload_hash: str = UNSIGNED) -> bool:
        """Returns whether all requests succeeded. A range in the path, such as [1-3], makes several."""
        signing = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", self.credentials, "--header", f"x-amz-content-sha256: {payload_hash}"]
        command = ["curl", "--silent", "--no-progress-meter", "--fail", "--fail-early", "--noproxy", "*", *signing, *options, self.url + path]
        return subprocess.run(command, check=False, stdout=subprocess.DEVNULL).returncode == 0

    def create_bucket(self) -> "Endpoint":
        wait_until(f"{self.url} creates a bucket", lambda: self.request("/bench", "--request", "PUT"))
        return self

    def cpu_seconds(self) -> float:
        """Returns the CPU time of the store's processes, which all have its directory in their command line."""
        ticks = 0
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(FileNotFoundError, ProcessLookupError):
                if bytes(self.directory) in (process / "cmdline").read_bytes():
                    user, system = (process / "stat").read_text().rpartition(")")[2].split()[11:13]
                    ticks += int(user) + int(system)
        return ticks / os.sysconf("SC_CLK_TCK")

    def transfer(self, prefix: str, streams: int, *options: str | Path, payload_hash: str = UNSIGNED) -> Sample:
        """Transfers all objects."""
        parallel = ["--parallel", "--parallel-immediate", "--parallel-max", str(streams)]
        os.sync()
        cpu_before = self.cpu_seconds()
        begun = time.monotonic()
        if not self.request(f"/bench/{prefix}-[1-{OBJECTS}]", *parallel, *options, payload_hash=payload_hash):
            raise RuntimeError(f"a request to {self.url} failed")
        seconds = time.monotonic() - begun
        mib = OBJECTS * OBJECT_MIB
        return Sample(mib / seconds, (self.cpu_seconds() - cpu_before) * 1e9 / (mib << 20))


def start_ashlar(stores: Stores, binary: str, nodes: int) -> Endpoint:
    own_stores = stores.enter_context(Stores(binary, Path(tempfile.mkdtemp(dir=stores.root))))
    cluster = own_stores.start_ashlar("ashlar", nodes)
    return Endpoint(cluster.start_s3(), ":".join(cluster.access_key(os.getuid())), cluster.root).create_bucket()


def start_minio(stores: Stores) -> Endpoint:
    settings = ["MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_ROOT_USER=bench", "MINIO_ROOT_PASSWORD=benchmark", f"HOME={stores.root}"]
    directory = stores.directory("minio")
    stores.start("minio", "env", *settings, TOOLS / "s3-sources/bin/minio", "server", f"--address={MINIO_ADDRESS}", directory)
    return Endpoint(f"http://{MINIO_ADDRESS}", "bench:benchmark", directory).create_bucket()


def measure(endpoints: dict[str, Endpoint], source: Path, runs: int) -> dict[tuple[str, str], list[Sample]]:
    """Returns the samples by metric and column."""
    payload_hash = hashlib.sha256(source.read_bytes()).hexdigest()
    samples = defaultdict(list)
    for run in range(runs):
        for streams in STREAMS:
            for column, endpoint in endpoints.items():
                prefix = f"{run}-{streams}"
                transfers = {
                    "PUT": endpoint.transfer(prefix, streams, "--upload-file", source),
                    "first GET": endpoint.transfer(prefix, streams),
                    "GET": endpoint.transfer(prefix, streams),
                    "signed PUT": endpoint.transfer(f"signed-{prefix}", streams, "--upload-file", source, payload_hash=payload_hash),
                }
                for operation, sample in transfers.items():
                    samples[f"{operation}, {streams} at a time", column].append(sample)
    return samples


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the binary to measure")
    parser.add_argument("--before", metavar="OLD", action="append", default=[], help="another binary to measure on 1+1; may be repeated")
    parser.add_argument("--nodes", type=int, choices=[1, 3], help="measure only the cluster with this many namenodes and datanodes")
    parser.add_argument("--runs", type=int, default=3, help="the number of samples of each figure")
    arguments = parser.parse_args()
    if not os.environ.get("ASHLAR_ISOLATED"):
        sys.exit("the benchmark needs a network namespace; run it with scripts/isolate.sh as root")

    with tempfile.TemporaryDirectory(prefix="ashlar-bench-") as root, Stores(arguments.ashlar, Path(root)) as stores:
        source = Path(root) / "object"
        source.write_bytes(os.urandom(OBJECT_MIB << 20))
        endpoints = {f"1+1, {binary}": start_ashlar(stores, binary, 1) for binary in arguments.before}
        for nodes in [arguments.nodes] if arguments.nodes else [1, 3]:
            endpoints[f"{nodes}+{nodes}"] = start_ashlar(stores, arguments.ashlar, nodes)
        endpoints["MinIO"] = start_minio(stores)
        results = []
        for (metric, column), samples in measure(endpoints, source, arguments.runs).items():
            cpu = statistics.median(sample.cpu_s_per_gb for sample in samples)
            results.append(report(metric, "MiB/s", [sample.mib_per_second for sample in samples], column=column, cpu_s_per_gb=cpu))
    print(tables.comparison(results), file=sys.stderr)
    print(tables.comparison([found | {"unit": "CPU"} for found in results], tables.cpu), end="", file=sys.stderr)


if __name__ == "__main__":
    main()
