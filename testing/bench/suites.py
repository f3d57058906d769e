"""The measurements behind the tables of docs/benchmarks/. Each suite is one table."""

import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from cluster import DURABILITY_MODES
from results import Measurement, parse
from stores import Stores
from users import as_user

HERE = Path(__file__).parent
# The columns of the comparison: the number of namenodes and of datanodes, and the durability of the mount.
ASHLAR_MOUNTS = {"1+1 fsync": (1, "fsync"), "3+3 fsync": (3, "fsync"), "1+1 close": (1, "close"), "3+3 close": (3, "close")}
# The workloads of `bench compare` that drop the kernel's caches, and therefore run as root.
COLD_WORKLOADS = "stat-cold,stat-old,read-old,chmod-old,rewrite-old,rename-old,remove-old,mixed-old"


def run(*command: str | Path) -> list[Measurement]:
    return parse(subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout)


def in_both_modes(measure: Callable[[str], list[Measurement]]) -> list[Measurement]:
    return [found | {"case": mode} for mode in DURABILITY_MODES for found in measure(mode)]


class Suites:
    """Runs `ashlar` with its files in `scratch`, an empty directory on the disk to measure."""

    def __init__(self, ashlar: str, scratch: Path) -> None:
        self.ashlar = ashlar
        self.scratch = scratch

    def bench(self, arguments: str) -> list[Measurement]:
        return run(self.ashlar, "bench", *arguments.split(), "--json", f"--dir={self.scratch}")

    def script(self, name: str, *arguments: str | Path) -> list[Measurement]:
        return run(sys.executable, HERE / name, *arguments)

    def start(self) -> list[Measurement]:
        meta = [self.ashlar, "bench", "meta", "--json", f"--cluster-dir={self.scratch}/cluster"]
        return run(*meta, "--populate=1000000") + run(*meta, "--start")

    def s3_without_md5(self) -> list[Measurement]:
        return [found for found in self.bench("s3 --without-md5 --count=1 --keys=1") if found["metric"] == "s3.put"]

    def open_to_users(self, *directories: Path) -> None:
        self.scratch.chmod(0o755)
        for directory in directories:
            directory.chmod(0o777)

    def compare(self) -> list[Measurement]:
        with Stores(self.ashlar, self.scratch) as stores:
            columns = {stores.mount_ashlar(f"ashlar{at}", *shape): name for at, (name, shape) in enumerate(ASHLAR_MOUNTS.items())}
            columns |= {stores.mount_moosefs(): "MooseFS", stores.directory("local"): "local disk"}
            self.open_to_users(*columns)
            # The program may be in a directory that only root can enter.
            command = [shutil.copy(self.ashlar, self.scratch / "driver"), "bench", "compare", "--json", "--files=1000", "--size=256MiB", *columns]
            with as_user():
                found = run(*command)
            found += [measurement | {"case": "as root"} for measurement in run(*command, f"--only={COLD_WORKLOADS}")]
        return [measurement | {"column": columns[Path(measurement["directory"])]} for measurement in found]

    def growth(self, *sizes: str, durability: str = "fsync") -> list[Measurement]:
        with Stores(self.ashlar, self.scratch) as stores:
            point = stores.mount_ashlar(durability, 1, durability)
            self.open_to_users(point)
            return self.script("growth.py", point, *sizes)

    def costs(self, nodes: int) -> list[Measurement]:
        return in_both_modes(lambda mode: self.script("costs.py", self.ashlar, f"--nodes={nodes}", f"--durability={mode}"))

    def lost_hosts(self) -> list[Measurement]:
        benchmarks = ["lost-leader", "lost-in-read", "lost-in-write"]
        return [found for benchmark in benchmarks for found in self.script("network.py", benchmark, "--runs=10")]


SUITES: dict[str, Callable[[Suites], list[Measurement]]] = {
    "limits": lambda suites: suites.bench("limits"),
    "meta": lambda suites: suites.bench("meta --kills=0"),
    "failover": lambda suites: suites.bench("meta --failover --kills=20"),
    "start": Suites.start,
    "large-files": lambda suites: suites.bench("write") + suites.bench("read"),
    "small-files": lambda suites: suites.bench("small"),
    "repair": lambda suites: suites.bench("repair --size=4GiB --files=32"),
    "erasure-coding": lambda suites: suites.script("erasure_coding.py", suites.ashlar),
    "s3": lambda suites: suites.bench("s3"),
    "s3-without-md5": Suites.s3_without_md5,
    "s3-peers": lambda suites: suites.script("s3_peers.py", suites.ashlar),
    "s3-memory": lambda suites: suites.script("s3_memory.py"),
    "mount": lambda suites: suites.bench("mount"),
    "compare": Suites.compare,
    "programs": lambda suites: suites.script("programs.py", suites.ashlar),
    "costs-1": lambda suites: suites.costs(1),
    "costs-3": lambda suites: suites.costs(3),
    "hdfs": lambda suites: run(Path(__file__).parent / "../hdfs/run.sh", "benchmark"),
    "interfaces": lambda suites: run(HERE / "interfaces.sh", "overview"),
    "python": lambda suites: run(HERE / "interfaces.sh", "python"),
    "nbd": lambda suites: run(HERE / "interfaces.sh", "nbd"),
    "growth": lambda suites: in_both_modes(lambda mode: suites.growth(durability=mode)),
    "round-trips": lambda suites: suites.script("round_trips.py", suites.ashlar, "--scale=4"),
    "tls": lambda suites: suites.script("network.py", "throughput"),
    "lost-hosts": Suites.lost_hosts,
    "slow-links": lambda suites: suites.script("network.py", "slow-links", "--runs=1"),
}
