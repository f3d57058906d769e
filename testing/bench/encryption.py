#!/usr/bin/env python3
"""Measures encryption at rest as ratios to plaintext. Two temporary clusters take turns: one without a master key, and one with a key on `/`.

Needs root for the mounts. With TMPDIR on a tmpfs, the processor is the limit instead of the disk.
"""

import argparse
import os
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.cluster import Cluster
from harness.results import parse, report
from harness.wait import wait_until

NODES = 3
MIB = 1 << 20
# The arguments of `ashlar bench`, and the goal for the ratio of each metric that is taken from its output.
WORKLOADS = {
    "read": ("read --size={large}MiB --count={many}", {"read.sequential": 0.7, "read.local": 0.7, "read.random_4k": 0.9, "read.local_random_4k": 0.9}),
    "write": ("write --size={large}MiB", {"write.memory": 0.8, "write.close": 0.8}),
    "blocks": ("small --size=64KiB --count={few}", {"small.put": 0.9, "small.get": 0.9}),
    "inline": ("small --size=4KiB --count={many}", {"small.put": 0.9, "small.get": 0.9}),
    "mount": ("compare --only=create,unpack,append-fsync --files={few} {point}", {"create": 0.9, "unpack": 0.9, "append-fsync": 0.9}),
}
SIZES = {"large": 1024, "many": 20_000, "few": 4000}


@contextmanager
def start_cluster(ashlar: str, is_encrypted: bool) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as root, Cluster(ashlar, Path(root, "cluster"), NODES) as cluster:
        if is_encrypted:
            cluster.use_master_key()
        cluster.start()
        if is_encrypted:
            cluster.create_encryption_key("bench")
            cluster.create_encrypted_directory("/", "bench")
        cluster.mount()
        yield cluster


def replica_space(cluster: Cluster, content: bytes, is_encrypted: bool) -> int:
    """Stores the first file of a cluster, and returns the allocated bytes of its replicas."""
    source = cluster.root / "source"
    source.write_bytes(content)
    cluster.run("fs", "put", source, "/space")
    wait_until("all replicas are complete", lambda: not any(cluster.root.glob("dn*/writing/*")))
    replicas = list(cluster.root.glob("dn*/final/*/*/*"))
    if any(content[:32] in replica.read_bytes() for replica in replicas) == is_encrypted:
        raise RuntimeError(f"the replicas of {cluster.root} are not stored as expected")
    os.sync()
    return sum(replica.stat().st_blocks * 512 for replica in replicas)


def compare(workload: str, plain: Cluster, encrypted: Cluster, rounds: int, scale: float) -> None:
    command, goals = WORKLOADS[workload]
    sizes = {name: max(1, round(size * scale)) for name, size in SIZES.items()}
    rates = defaultdict(list)
    units = {}
    for number in range(rounds):
        for cluster in (encrypted, plain) if number % 2 else (plain, encrypted):
            arguments = [word.format(point=cluster.point, **sizes) for word in command.split()]
            for found in parse(cluster.run("bench", *arguments, "--runs=1", "--json", f"--config={cluster.root}/client.toml")):
                rates[found["metric"], cluster].append(found["value"])
                units[found["metric"]] = found["unit"]
            # Deletions would otherwise run during the turn of the other cluster.
            cluster.run("admin", "reclaim", "--yes")
    for metric, goal in goals.items():
        report(metric, units[metric], rates[metric, plain], case=workload, column="plaintext")
        report(metric, units[metric], rates[metric, encrypted], case=workload, column="encrypted")
        ratios = [rate / baseline for rate, baseline in zip(rates[metric, encrypted], rates[metric, plain], strict=True)]
        report(metric, "ratio", ratios, case=workload, column="ratio", goal=goal)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the program to measure")
    parser.add_argument("--only", nargs="+", choices=WORKLOADS, help="run only these workloads")
    parser.add_argument("--short", action="store_true", help="three rounds of a quarter of the size, instead of seven")
    parser.add_argument("--scale", type=float, default=1, help="a factor for all sizes and counts")
    arguments = parser.parse_args()
    rounds = 3 if arguments.short else 7
    scale = arguments.scale / (4 if arguments.short else 1)
    with start_cluster(arguments.ashlar, is_encrypted=False) as plain, start_cluster(arguments.ashlar, is_encrypted=True) as encrypted:
        content = os.urandom(16 * MIB + 1)
        space = replica_space(encrypted, content, is_encrypted=True) / replica_space(plain, content, is_encrypted=False)
        report("space", "ratio", [space], case="replicas", column="ratio", goal=1)
        for workload in arguments.only or WORKLOADS:
            compare(workload, plain, encrypted, rounds, scale)


if __name__ == "__main__":
    main()
