"""Starts and mounts the stores that the benchmarks compare. Needs root and a network namespace of its own."""

import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

from harness.cluster import Cluster
from harness.commands import TOOLS
from harness.wait import wait_until

MOOSEFS = TOOLS / "moosefs"
# MooseFS refuses loopback addresses. This one exists only in the benchmark's namespace.
MOOSEFS_ADDRESS = "10.77.1.1"


class Stores(ExitStack):
    """Servers and mounts with their data in one directory. They stop at the end of the `with` block."""

    def __init__(self, ashlar: str, root: Path) -> None:
        super().__init__()
        self.ashlar = ashlar
        self.root = root

    def directory(self, name: str) -> Path:
        path = self.root / name
        path.mkdir()
        return path

    def start(self, name: str, *command: str | Path) -> Path:
        """Starts a server, and returns the path of its log."""
        log = self.root / f"{name}.log"
        with log.open("w") as output:
            process = self.enter_context(subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT))
        self.callback(process.terminate)
        return log

    def mounted(self, point: Path) -> Path:
        wait_until(f"{point} is mounted", lambda: os.path.ismount(point))
        self.callback(lambda: subprocess.run(["umount", point], check=True))
        return point

    def start_ashlar(self, name: str, nodes: int, durability: str = "fsync") -> Cluster:
        """Starts a cluster with `nodes` namenodes, as many datanodes, and default settings."""
        cluster = self.enter_context(Cluster(self.ashlar, self.root / name, nodes, durability, variables={}))
        cluster.start()
        return cluster

    def mount_ashlar(self, name: str, nodes: int, durability: str) -> Path:
        return self.start_ashlar(name, nodes, durability).mount()

    def mount_moosefs(self) -> Path:
        """Starts a master and a chunk server with default settings, and mounts them."""
        subprocess.run(["ip", "address", "replace", f"{MOOSEFS_ADDRESS}/32", "dev", "lo"], check=True)
        master, chunks, disk, point = map(self.directory, ["moosefs-master", "moosefs-chunks", "moosefs-disk", "moosefs"])
        (master / "metadata.mfs").write_text("MFSM NEW")
        (master / "exports").write_text("* / rw,alldirs,admin,maproot=0:0\n")
        (chunks / "disks").write_text(f"{disk}\n")

        def start_server(program: str, data: Path, **settings: object) -> None:
            settings |= {"WORKING_USER": "root", "WORKING_GROUP": "root", "DATA_PATH": data, "NICE_LEVEL": 0}
            (data / "config").write_text("".join(f"{key} = {value}\n" for key, value in settings.items()))
            log = self.start(program, MOOSEFS / "usr/sbin" / program, "-f", "-c", data / "config")
            wait_until(f"{program} is ready", lambda: "daemon initialized properly" in log.read_text())

        start_server("mfsmaster", master, EXPORTS_FILENAME=master / "exports")
        start_server("mfschunkserver", chunks, HDD_CONF_FILENAME=chunks / "disks", MASTER_HOST=MOOSEFS_ADDRESS)
        self.start("mfsmount", MOOSEFS / "usr/bin/mfsmount", "-f", "-H", MOOSEFS_ADDRESS, "-o", "mfsnice=0", point)
        self.mounted(point)
        wait_until("the chunk server has registered", lambda: os.statvfs(point).f_bavail > 0)
        return point
