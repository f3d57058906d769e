#!/usr/bin/env python3
"""Runs the scenarios of the simulated fleet with real datanode processes and real data. Needs root, to give each volume a tmpfs.

Prints one JSON object per line, and a table on standard error."""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import tables
from harness.cluster import Cluster
from harness.ports import reserve_ports
from harness.results import Measurement, report
from harness.wait import wait_until

RACK = 10
REPLICAS = 3
DIRECTORIES = 10
FILES_PER_DATANODE = 50
FILE_BYTES = 128 << 10
VOLUME_BYTES = 64 << 20
DEAD_AFTER = 15
IDLE_SECONDS = 10
TIMEOUT = 300
SETTINGS = {"dead_after": f"{DEAD_AFTER}s", "repair_after": f"{DEAD_AFTER}s", "suspect_after": "9s", "hold_down": "0s", "block_size": "1MiB"}


class RealFleet:
    """A namenode with datanodes in racks of ten. The last tenth of them joins in the expansion."""

    def __init__(self, cluster: Cluster, size: int) -> None:
        self.cluster = cluster
        self.names = [f"dn{number + 1}" for number in range(size)]
        self.spares = [f"dn{size + number + 1}" for number in range(size // 10)]
        self.source = cluster.root / "source"
        self.blocks = 0
        self.results: list[Measurement] = []
        # `ashlar init` configures at most 99 datanodes, so all get the top-level settings of its first one.
        shared = (cluster.root / "node-dn1.toml").read_text().partition("[datanode]")[0]
        ports = reserve_ports(2 * len(self.names + self.spares))
        for number, name in enumerate(self.names + self.spares):
            self.prepare(name, shared, rack=number // RACK, port=ports + 2 * number)
        cluster.servers = ["nn1", *self.names]

    def prepare(self, name: str, shared: str, rack: int, port: int) -> None:
        config = self.cluster.root / f"node-{name}.toml"
        volumes = self.volumes(name)
        settings = {"host": name, "listen": f"127.0.0.1:{port}", "volumes": list(map(str, volumes)), "rack": f"/rack{rack}", "reserve": "1MiB"}
        section = "".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items())
        config.write_text(f'{shared}[datanode]\n{section}[http]\nlisten = "127.0.0.1:{port + 1}"\n')
        for volume in volumes:
            volume.mkdir()
            subprocess.run(["mount", "--types=tmpfs", f"--options=size={VOLUME_BYTES}", "tmpfs", volume], check=True)
            self.cluster.callback(unmount, volume)
            self.cluster.run("datanode", "format", volume, ASHLAR_CONFIG=str(config))

    def volumes(self, name: str) -> list[Path]:
        return [self.cluster.root / f"{name}-{disk}" for disk in "ab"]

    def record(self, metric: str, unit: str, value: float) -> None:
        self.results.append(report(metric, unit, [value], column=f"{len(self.names)} datanodes"))

    @contextmanager
    def timed(self, work: str) -> Iterator[None]:
        begun = time.monotonic()
        yield
        self.record(work, "s", time.monotonic() - begun)

    def admin(self, *arguments: str) -> str:
        """Runs a command that may report an unhealthy cluster."""
        command = [self.cluster.ashlar, "admin", *arguments, f"--config={self.cluster.root}/client.toml"]
        return subprocess.run(command, check=False, stdout=subprocess.PIPE, text=True).stdout

    def until(self, what: str, condition: Callable[[], bool]) -> None:
        wait_until(what, lambda: condition() or self.cluster.check(), TIMEOUT, interval=1, describe=lambda: self.admin("doctor") + self.admin("report"))

    def until_settled(self) -> None:
        """Waits until the running datanodes hold exactly the wanted replicas, and the leader agrees."""

        def is_settled() -> bool:
            datanodes = json.loads(self.admin("report", "--json") or "{}").get("datanodes", [])
            alive = [datanode for datanode in datanodes if datanode["state"] == "alive"]
            volumes = [volume for datanode in alive for volume in datanode["volumes"] if not volume["failed"]]
            if len(alive) != len(self.cluster.processes) - 1 or sum(volume["replicas"] for volume in volumes) != REPLICAS * self.blocks:
                return False
            counts = self.cluster.status().get("redundancy")
            return bool(counts) and counts["under_replicated"] + counts["missing"] == 0

        self.until(f"{self.blocks} blocks have their replicas", is_settled)

    def start(self, work: str) -> None:
        with self.timed(work):
            self.cluster.start_servers()
            self.until_settled()

    def fill(self) -> None:
        self.start("first start")
        self.blocks = len(self.names) * FILES_PER_DATANODE
        for number in range(self.blocks):
            directory = self.source / str(number % DIRECTORIES)
            directory.mkdir(parents=True, exist_ok=True)
            (directory / str(number)).write_bytes(os.urandom(FILE_BYTES))
        self.cluster.run("fs", "put", "-r", self.source, "/data")
        self.until_settled()
        before = self.cluster.cpu_seconds("namenode")
        time.sleep(IDLE_SECONDS)
        self.record("idle, namenode CPU", "%", (self.cluster.cpu_seconds("namenode") - before) / IDLE_SECONDS * 100)

    def lose(self, what: str, count: int) -> None:
        with self.timed(f"{what}: repair, with {DEAD_AFTER} s of silence"):
            self.cluster.kill(*self.names[:count])
            self.until_settled()
        for command in (["status"], ["doctor"], ["ok-to-stop", self.names[-1]]):
            with self.timed(f"{what}: {command[0]}"):
                self.record(f"{what}: output of {command[0]}", "lines", len(self.admin(*command).splitlines()))
        self.start(f"{what}: return")

    def fail_massively(self) -> None:
        self.cluster.kill(*self.names[: max(RACK + 1, len(self.names) // 10)])
        self.until("repair is limited", lambda: "silent at once" in self.admin("status"))
        self.until("blocks wait", lambda: self.cluster.status()["redundancy"]["under_replicated"] > 0)
        with self.timed("mass failure: repair after the approval"):
            self.cluster.run("admin", "job", "resume", "repair")
            # Blocks that had all their replicas on these datanodes are missing until the return.
            self.until("the rest is repaired", lambda: self.cluster.status()["redundancy"]["under_replicated"] == 0)
        self.start("mass failure: return")

    def run(self) -> None:
        self.fill()
        self.lose("datanode", 1)
        self.lose("rack", RACK)
        self.fail_massively()
        self.cluster.servers += self.spares
        self.start("expansion")
        with self.timed("balance"):
            self.cluster.run("admin", "balance")
            self.until_settled()
        with self.timed("removal"):
            self.cluster.run("fs", "rm", "--recursive", "--skip-trash", "--yes", "/data/0")
            self.blocks -= self.blocks // DIRECTORIES
            self.until_settled()
        self.cluster.kill(*self.cluster.processes)
        self.start("cold start")
        with self.timed("disk: repair"):
            unmount(self.volumes(self.names[-1])[0])
            self.until("the volume has failed", lambda: self.cluster.status()["health"] == "degraded")
            self.until_settled()
        leaving = self.names[::25]
        with self.timed("drain, with a restart of the namenode"):
            for name in leaving:
                self.cluster.run("admin", "decommission", "--no-wait", "--yes", name)
            self.cluster.kill("nn1")
            self.cluster.start_servers()
            self.until("they are drained", lambda: self.admin("report", "--json").count('"decommissioned"') == len(leaving))
        self.cluster.kill(*leaving)
        self.verify()

    def verify(self) -> None:
        self.cluster.run("admin", "fsck")
        self.cluster.run("fs", "get", "-r", "/data", self.cluster.root / "copy")
        shutil.rmtree(self.source / "0")
        subprocess.run(["diff", "--recursive", "--brief", self.source, self.cluster.root / "copy"], check=True)


def unmount(volume: Path) -> None:
    if volume.is_mount():
        subprocess.run(["umount", "--lazy", volume], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ashlar", help="the binary to measure")
    parser.add_argument("--datanodes", type=int, choices=range(30, 201, RACK), default=100, help="default: %(default)s")
    arguments = parser.parse_args()
    os.environ.update({f"ASHLAR_NAMENODE__{name.upper()}": value for name, value in SETTINGS.items()})
    with (
        tempfile.TemporaryDirectory(prefix="ashlar-fleet-") as scratch,
        Cluster(arguments.ashlar, Path(scratch, "cluster"), 1, datanodes=REPLICAS) as cluster,
    ):
        fleet = RealFleet(cluster, arguments.datanodes)
        fleet.run()
    print(tables.comparison(fleet.results), end="", file=sys.stderr)


if __name__ == "__main__":
    main()
