"""The clusters of Ashlar and HDFS that hdfs_benchmark.py compares."""

import os
import re
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from harness.cluster import role_of
from harness.hadoop import HdfsCluster, real_hdfs

REPLICAS = 3
# The digit is the number of synced copies of the metadata log.
STORES = ["ashlar-1", "hdfs-1", "ashlar-3", "hdfs-3", "hdfs-default"]
# In "ashlar-N" the namenodes serve RPC and a separate gateway the data. In "gateway-N" that gateway serves both.
ALL_STORES = [*STORES, "gateway-1", "gateway-3"]
# The clock of a process's CPU time; see clock_getcpuclockid(3).
CPU_CLOCK = 2


@dataclass
class HdfsStore:
    name: str
    find_url: Callable[[], str]
    # Contains the directories `dn*` of the datanodes.
    directory: Path
    # The role of each server, by process id.
    roles: dict[int, str]
    cluster: HdfsCluster | None = None

    @property
    def url(self) -> str:
        return self.find_url()

    def cpu_seconds(self) -> dict[str, float]:
        """Returns the sum for each role."""
        seconds: dict[str, float] = defaultdict(float)
        for pid, role in self.roles.items():
            seconds[role] += time.clock_gettime(~pid << 3 | CPU_CLOCK)
        return seconds

    def disk_read_bytes(self) -> int:
        return sum(int(re.findall(r"read_bytes: (\d+)", Path(f"/proc/{pid}/io").read_text())[0]) for pid in self.roles)

    def visit_replicas(self, visit: Callable[[int], None]) -> None:
        """Calls `visit` with a descriptor of each file of the datanodes."""
        for volume in self.directory.glob("dn*"):
            for parent, _, names in os.walk(volume):
                for path in filter(Path.is_file, (Path(parent, name) for name in names)):
                    # The replicas of an earlier workload are deleted in the background.
                    with suppress(FileNotFoundError), path.open("rb") as file:
                        visit(file.fileno())

    def evict_replicas(self) -> None:
        # The kernel evicts only clean pages.
        os.sync()
        self.visit_replicas(lambda descriptor: os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED))

    def cache_replicas(self) -> None:
        """Reads all replicas: a client would load only one of each block, and may choose another the next time."""

        def read(descriptor: int) -> None:
            while os.read(descriptor, 1 << 20):
                pass

        self.visit_replicas(read)


def start_store(stack: ExitStack, name: str, ashlar: str, directory: Path) -> HdfsStore:
    """Starts one of `ALL_STORES`, which stops when the stack ends."""
    system, variant = name.split("-")
    if system != "hdfs":
        # The client has one address, so a redirect after an election would end the run.
        cluster = HdfsCluster(ashlar, directory, nodes=int(variant), gateways=1, datanodes=REPLICAS, in_namenodes=system == "ashlar", redirects=False)
        stack.enter_context(cluster)
        cluster.start()
        roles = {process.pid: role_of(server) for server, process in cluster.processes.items()}
        return HdfsStore(name, lambda: f"hdfs://{cluster.rpc_address()}", directory, roles, cluster)
    hdfs = real_hdfs(directory, datanodes=REPLICAS, journalnodes=3 if variant == "3" else 0, sync_on_close=variant != "default")
    client, roles = stack.enter_context(hdfs)
    return HdfsStore(name, lambda: client["fs.defaultFS"], directory, roles)
