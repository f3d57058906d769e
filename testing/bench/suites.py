"""The measurements behind the tables of docs/benchmarks/. Each suite is one table.

The sizes give samples of about a second. On two cores, all suites take about an hour."""

import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from harness.cluster import Cluster
from harness.results import Measurement, parse
from stores import Stores
from users import USER_ID

HERE = Path(__file__).parent
# In seconds.
COMMAND_TIMEOUT = 300
LONG_TIMEOUT = 720
TRAINING_TIMEOUT = 1800
CLEANUP_TIMEOUT = 20
# The columns of the comparison: the number of namenodes and of datanodes, and the durability of the mount.
ASHLAR_MOUNTS = {"1+1 fsync": (1, "fsync"), "3+3 fsync": (3, "fsync"), "3+3 close": (3, "close")}
ONE_COPY = ["1+1 fsync", "MooseFS", "local disk"]
DEFERRING = [*ONE_COPY, "3+3 fsync"]
# The columns that take turns, and the options of `bench compare`. A mount that commits each change gets fewer files.
COMPARISONS = [
    (DEFERRING, "--only=create --files=8000"),
    (DEFERRING, "--only=unpack --files=2000"),
    ([*DEFERRING, "3+3 close"], "--only=append-fsync --files=2000"),
    (ONE_COPY, "--only=overwrite-fsync --files=1500 --size=32MiB"),
    (ONE_COPY, "--only=write-large,read-first --size=512MiB"),
    (DEFERRING, "--only=read-old,mixed-old --files=1000"),
    (["3+3 close"], "--only=create --files=1000"),
    (["3+3 close"], "--only=unpack,read-old,mixed-old --files=256"),
]
LIMITS = ["tcp", "disk_write", "fdatasync", "sync_chain", "sync_chain3"]
# The benchmarks that run without and with TLS, and their rows in the README.
META = "meta --kills=0 --count=16000"
FAILOVER = "meta --failover --kills=5"
S3 = "s3 --objects=8 --count=8000 --keys=50000"
HEADLINE_METRICS = ["meta.create", "meta.stat", "s3.small_put", "s3.small_get", "meta.failover"]
SELF_SIGNED = "-x509 -newkey ed25519 -nodes -subj /CN=bench -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"


def run(*command: str | Path, timeout: float = COMMAND_TIMEOUT) -> list[Measurement]:
    """Returns the measurements that a command prints. Its process group ends with it, also after a failure."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
        try:
            output, _ = process.communicate(timeout=timeout)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGINT)
                with suppress(subprocess.TimeoutExpired):
                    process.wait(CLEANUP_TIMEOUT)
                os.killpg(process.pid, signal.SIGKILL)
    if process.returncode != 0:
        raise subprocess.CalledProcessError(process.returncode, command)
    return parse(output)


def with_columns(results: list[Measurement], points: dict[str, Path]) -> list[Measurement]:
    """Names the column of each measurement after its directory."""
    return [found | {"column": name} for name, point in points.items() for found in results if found["directory"] == str(point)]


class Suites:
    """Runs `ashlar` with its files in `scratch`, an empty directory on the disk to measure."""

    def __init__(self, ashlar: str, scratch: Path) -> None:
        self.ashlar = ashlar
        self.scratch = scratch

    def bench(self, arguments: str) -> list[Measurement]:
        return run(self.ashlar, "bench", *arguments.split(), "--json", f"--dir={self.scratch}")

    def script(self, name: str, options: str = "") -> list[Measurement]:
        """Runs a script whose first argument is the program."""
        return run(sys.executable, HERE / name, self.ashlar, *options.split())

    def open_to_users(self, *directories: Path) -> None:
        self.scratch.chmod(0o755)
        for directory in directories:
            directory.chmod(0o777)

    def mount(self) -> list[Measurement]:
        self.open_to_users()
        # Reads are the same in both modes.
        modes = {"close": "--files=2000", "fsync": "--files=6000 --only=mount.write --only=mount.create"}
        return [found | {"case": mode} for mode, options in modes.items() for found in self.bench(f"mount --uid={USER_ID} --durability={mode} {options}")]

    def compare(self) -> list[Measurement]:
        with Stores(self.ashlar, self.scratch) as stores:
            points = {name: stores.mount_ashlar(f"ashlar{at}", *shape) for at, (name, shape) in enumerate(ASHLAR_MOUNTS.items())}
            points |= {"MooseFS": stores.mount_moosefs(), "local disk": stores.directory("local")}
            self.open_to_users(*points.values())
            results = []
            for columns, options in COMPARISONS:
                os.sync()
                results += run(self.ashlar, "bench", "compare", "--json", f"--uid={USER_ID}", *options.split(), *(points[name] for name in columns))
        return with_columns(results, points)

    def several_processes(self) -> list[Measurement]:
        with Stores(self.ashlar, self.scratch) as stores:
            points = {f"1+1 {mode}": stores.mount_ashlar(mode, 1, mode) for mode in ("fsync", "close")}
            points |= {"MooseFS": stores.mount_moosefs(), "local disk": stores.directory("local")}
            self.open_to_users(*points.values())
            return with_columns(run(sys.executable, HERE / "small_files.py", *points.values()), points)

    def with_keys(self) -> list[Measurement]:
        """Repeats the metadata, S3 and failover rows of the README on clusters whose connections all use TLS."""
        certificate, key = self.scratch / "certificate.pem", self.scratch / "key.pem"
        subprocess.run(["openssl", "req", *SELF_SIGNED.split(), "-out", certificate, "-keyout", key], check=True, capture_output=True)
        results = []
        for name, namenodes, datanodes, arguments in [("meta", 3, 1, META), ("s3", 1, 3, f"{S3} --tls-certificate={certificate} --tls-key={key}")]:
            with Cluster(self.ashlar, self.scratch / name, namenodes, keys=True, datanodes=datanodes, variables={}) as cluster:
                cluster.start()
                results += self.bench(f"{arguments} --config={cluster.client_config}")
        with Cluster(self.ashlar, self.scratch / "failover", 3, keys=True, datanodes=1) as cluster:
            results += self.bench(f"{FAILOVER} --cluster-dir={cluster.root}")
        return [found for found in results if found["metric"] in HEADLINE_METRICS]

    def encryption(self) -> list[Measurement]:
        """Runs on a tmpfs, because the disk would hide the cost of the cipher."""
        with tempfile.TemporaryDirectory(prefix="ashlar-bench-", dir="/dev/shm") as memory:
            return run("env", f"TMPDIR={memory}", sys.executable, HERE / "encryption.py", self.ashlar, "--short", timeout=LONG_TIMEOUT)

    def sqlite(self) -> list[Measurement]:
        rates = self.script("programs.py", "--seconds=4 --only sqlite-wal")
        commits = {"metric": "commits", "unit": "per transaction"}
        return rates + [commits | {"column": found["column"], "value": found["commits_per_op"]} for found in rates if "commits_per_op" in found]


# The comparisons with other systems come first, and the suites that need the wheel of the Python package last.
SUITES: dict[str, Callable[[Suites], list[Measurement]]] = {
    "round-trips": lambda suites: suites.script("round_trips.py"),
    "sqlite": Suites.sqlite,
    "compare": Suites.compare,
    "processes": Suites.several_processes,
    "s3-peers": lambda suites: suites.script("s3_peers.py"),
    "namenode-cpu": lambda suites: suites.script("namenode_cpu.py"),
    "hdfs": lambda _: run(HERE.parent / "hdfs/run.sh", "benchmark", "--short", timeout=LONG_TIMEOUT),
    "costs": lambda suites: suites.script("costs.py", "--only round-trip append-fsync tar-x mixed-old"),
    "limits": lambda suites: suites.bench("limits --runs=3 " + " ".join(f"--only=limit.{name}" for name in LIMITS)),
    "meta": lambda suites: suites.bench(META),
    "failover": lambda suites: suites.bench(FAILOVER),
    "large-files": lambda suites: suites.bench("write --level=close --size=512MiB") + suites.bench("read --count=30000"),
    "tls": lambda _: run(sys.executable, HERE / "network.py", "durable-throughput"),
    "keys": Suites.with_keys,
    "s3": lambda suites: suites.bench(S3),
    "small-files": lambda suites: suites.bench("small"),
    "encryption": Suites.encryption,
    "feeds": lambda suites: suites.script("feeds.py"),
    "mount": Suites.mount,
    "programs": lambda suites: suites.script("programs.py", "--seconds=3 --durability fsync --only git-clone tar-x pgbench"),
    "repair": lambda suites: suites.bench("repair"),
    "exports": lambda _: run(HERE.parent / "exports/run.sh", "benchmark"),
    "nbd": lambda _: run(HERE / "interfaces.sh", "nbd"),
    "interfaces": lambda _: run(HERE / "interfaces.sh", "overview"),
    "python": lambda _: run(HERE / "interfaces.sh", "python"),
    "training": lambda _: run(HERE / "interfaces.sh", "training", timeout=TRAINING_TIMEOUT),
}
