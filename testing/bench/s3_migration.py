#!/usr/bin/env python3
"""Measures `ashlar import s3` against `mc mirror`, and what the policy of a user adds to a request. Needs root and a network namespace of its own.

Both programs copy the same bucket of MinIO into 1+1. Prints one JSON object per line, and a table on standard error."""

import argparse
import asyncio
import json
import os
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

import tables
from harness.cluster import Cluster
from harness.commands import TOOLS, run
from harness.results import Measurement, report
from s3_load import Workload, run_clients
from s3_peers import MINIO_ADDRESS, start_minio
from stores import Stores

MINIO_KEY = ("bench", "benchmark")
# The number of objects and their KiB, by bucket.
BUCKETS = {"small": (10_000, 4), "large": (32, 32 << 10)}
# The difference is smaller than the noise of one sample, so there are many short ones, in turn.
POLICY_REQUESTS = 4000
POLICY_SAMPLES = 25


def send(address: str, key: tuple[str, str], workload: Workload, count: int) -> None:
    outcomes = asyncio.run(run_clients(address, key, workload, min(count, 16), lambda started: started < count))
    if len(outcomes.latencies) != count:
        raise RuntimeError(f"requests to {address} failed: {outcomes.failures[:3]}")


def fill(bucket: str, count: int, kib: int) -> None:
    content = os.urandom(kib << 10)
    send(MINIO_ADDRESS, MINIO_KEY, lambda connection, _: connection.request("PUT", f"/{bucket}"), 1)
    send(MINIO_ADDRESS, MINIO_KEY, lambda connection, number: connection.request("PUT", f"/{bucket}/{number % 100}/{number}", content), count)


def copy_seconds(ashlar: str, root: Path, program: str, bucket: str) -> float:
    """Copies a bucket into a new cluster."""
    with tempfile.TemporaryDirectory(dir=root) as directory, Stores(ashlar, Path(directory)) as stores:
        cluster = stores.start_ashlar("ashlar", 1)
        target = cluster.start_s3().replace("//", f"//{':'.join(cluster.access_key(0))}@")
        variables = {"ASHLAR_CONFIG": str(cluster.client_config), "AWS_ACCESS_KEY_ID": MINIO_KEY[0], "AWS_SECRET_ACCESS_KEY": MINIO_KEY[1],
                     "MC_HOST_old": f"http://{':'.join(MINIO_KEY)}@{MINIO_ADDRESS}", "MC_HOST_new": target}
        mc = ["env", *(f"{name}={value}" for name, value in variables.items()), str(TOOLS / "s3-sources/bin/mc"), f"--config-dir={directory}/mc"]
        commands = {"mc mirror": [*mc, "mirror", "--quiet", f"old/{bucket}", f"new/{bucket}"],
                    "import": [ashlar, "import", "s3", f"http://{MINIO_ADDRESS}", f"--bucket={bucket}"]}
        run(*mc, "mb", f"new/{bucket}")
        os.sync()
        begun = time.monotonic()
        subprocess.run(commands[program], env=os.environ | variables, check=True, stdout=subprocess.DEVNULL)
        return time.monotonic() - begun


def measure_copies(ashlar: str, root: Path, runs: int) -> list[Measurement]:
    results = []
    for bucket, (count, kib) in BUCKETS.items():
        fill(bucket, count, kib)
        unit, amount = ("objects/s", count) if bucket == "small" else ("MiB/s", count * kib >> 10)
        rates = defaultdict(list)
        for program in ["import", "mc mirror"] * runs:
            rates[program].append(amount / copy_seconds(ashlar, root, program, bucket))
        results += [report(f"{bucket} objects", unit, samples, column=program) for program, samples in rates.items()]
    return results


def measure_policy(cluster: Cluster) -> list[Measurement]:
    """Reads one object as its owner, and as a user whose policy has ten statements, of which the last applies."""
    statements = [{"Effect": "Allow", "Action": ["s3:PutObject", "s3:GetObject"], "Resource": f"arn:aws:s3:::team-{number}/*"} for number in range(10)]
    (file := cluster.root / "team.json").write_text(json.dumps({"Statement": statements}))
    cluster.run("admin", "s3-policy", "put", "team", file)
    for uid, name in enumerate(["owner", "member"], 5000):
        cluster.run("admin", "user", "add", name, f"--uid={uid}")
    cluster.run("admin", "user", "set", "member", "--policies=team", "--s3-only=true")
    address = cluster.start_s3().removeprefix("http://")
    keys = {"without a policy": cluster.access_key("owner"), "with a policy": cluster.access_key("member")}
    send(address, keys["without a policy"], lambda connection, _: connection.request("PUT", "/team-9"), 1)
    send(address, keys["without a policy"], lambda connection, _: connection.request("PUT", "/team-9/key", bytes(4096)), 1)
    costs = defaultdict(list)
    for column, key in list(keys.items()) * POLICY_SAMPLES:
        before = cluster.cpu_seconds()
        send(address, key, lambda connection, _: connection.request("GET", "/team-9/key"), POLICY_REQUESTS)
        costs[column].append((cluster.cpu_seconds() - before) * 1e6 / POLICY_REQUESTS)
    return [report("CPU of a small GET", "us", samples, column=column) for column, samples in costs.items()]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the binary to measure")
    parser.add_argument("--runs", type=int, default=3, help="the number of samples of each copy")
    arguments = parser.parse_args()
    if not os.environ.get("ASHLAR_ISOLATED"):
        sys.exit("the benchmark needs a network namespace; run it with scripts/isolate.sh as root")

    with tempfile.TemporaryDirectory(prefix="ashlar-bench-") as root, Stores(arguments.ashlar, Path(root)) as stores:
        start_minio(stores)
        copies = measure_copies(arguments.ashlar, Path(root), arguments.runs)
        costs = measure_policy(stores.start_ashlar("policies", 1))
    print(tables.comparison(copies), tables.comparison(costs), sep="\n", end="", file=sys.stderr)


if __name__ == "__main__":
    main()
