"""Checks that PostgreSQL on a mount keeps every acknowledged transaction when the mount, a datanode or the leader is killed under pgbench.

Needs root. ASHLAR names the binary, and ASHLAR_MOUNT_DURABILITY the mode of the mount."""

import os
import random
import shutil
import subprocess
import tempfile
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import pytest
from harness import postgres
from harness.cluster import MOUNT, Cluster
from harness.seeds import SEED
from harness.wait import wait_until

CLIENTS = 4
PROGRESS_TIMEOUT = 300
# Small buffers and log segments make evictions, checkpoints and the reuse of segments frequent.
SETTINGS = ["shared_buffers=1MB", "min_wal_size=4MB", "max_wal_size=8MB", "checkpoint_warning=0"]
# The transaction of pgbench, with a row that identifies it. A variable keeps its value between the transactions of a client.
TRANSACTION = r"""
\set serial :serial + 1
\set aid random(1, 100000)
\set tid random(1, 10)
\set delta random(-5000, 5000)
begin;
update pgbench_accounts set abalance = abalance + :delta where aid = :aid;
insert into ledger values (:round, :client_id, :serial, :delta);
update pgbench_tellers set tbalance = tbalance + :delta where tid = :tid;
update pgbench_branches set bbalance = bbalance + :delta where bid = 1;
end;
"""
BALANCES = """select (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers),
    (select sum(bbalance) from pgbench_branches), (select sum(delta) from ledger)"""


@dataclass(frozen=True)
class Fault:
    """The servers to kill. Each round ends by killing the mount, so that the check reads from the cluster and not from a cache."""

    # Killed first; pgbench must continue without an error.
    before: str | None = None
    # Killed together with the mount.
    together: str | None = None


FAULTS = {
    "mount": Fault(),
    "datanode": Fault(before="datanode"),
    "leader": Fault(before="leader"),
    "mount+datanode": Fault(together="datanode"),
    "mount+leader": Fault(together="leader"),
    "all": Fault(together="all"),
}


class FaultTest:
    """One database that passes through all rounds."""

    def __init__(self, cluster: Cluster, database: postgres.Postgres, seed: int) -> None:
        self.cluster = cluster
        self.database = database
        self.random = random.Random(seed)
        self.script = database.runtime / "transaction.sql"
        # The number of transactions by round and client, as of the last recovery.
        self.recovered: dict[tuple[int, int], int] = {}

    def create_database(self) -> None:
        self.database.create(1, "--wal-segsize=1")
        self.database.query("create table ledger (round int, client int, serial int, delta int, primary key (round, client, serial))")
        self.database.query("create extension amcheck")
        self.script.write_text(TRANSACTION)

    def servers(self, victim: str | None) -> list[str]:
        if victim == "datanode":
            return [self.random.choice([name for name in self.cluster.servers if name.startswith("dn")])]
        if victim == "leader":
            return [self.cluster.leader()]
        return self.cluster.servers if victim == "all" else []

    def await_transactions(self, pgbench: subprocess.Popen[str], number: int) -> None:
        """Waits until a random number of further transactions has committed."""

        def committed() -> int:
            self.cluster.check()
            if pgbench.poll() is not None:
                raise AssertionError(f"pgbench failed while the mount was running:\n{pgbench.communicate()[0]}")
            return self.database.query(f"select count(*) from ledger where round = {number}")[0][0]

        goal = committed() + self.random.randrange(100, 600)
        wait_until(f"{goal} transactions have committed", lambda: committed() >= goal, timeout=PROGRESS_TIMEOUT)

    def run_until_crash(self, number: int, fault: Fault) -> Counter[int]:
        """Returns the number of acknowledged transactions of each client, from the log of pgbench."""
        options = ["--no-vacuum", f"--client={CLIENTS}", "--time=86400", f"--file={self.script}", f"--define=round={number}", "--define=serial=0"]
        with self.database.spawn("pgbench", *options, "--log", f"--log-prefix=round{number}", stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as pgbench:
            try:
                self.await_transactions(pgbench, number)
                if fault.before:
                    self.cluster.kill(*self.servers(fault.before))
                    self.await_transactions(pgbench, number)
                self.cluster.kill(MOUNT, *self.servers(fault.together))
            finally:
                # pgbench then loses its connections, completes its log and ends.
                self.database.abort()
                pgbench.communicate()
        lines = (self.database.runtime / f"round{number}.{pgbench.pid}").read_text().splitlines()
        return Counter(int(line.split()[0]) for line in lines)

    def verify(self, number: int, acknowledged: Counter[int]) -> None:
        rows = self.database.query("select round, client, count(*), max(serial) from ledger group by round, client")
        assert all(count == last for _, _, count, last in rows), f"transactions are missing between others: {rows}"
        found = {(round_, client): count for round_, client, count, _ in rows}
        assert acknowledged, "pgbench has logged no transaction"
        for client in range(CLIENTS):
            count = found.get((number, client), 0)
            # A client may have missed the reply to its last commit.
            assert count - acknowledged[client] in (0, 1), f"client {client}: {acknowledged[client]} transactions were acknowledged, and {count} exist"
        earlier = {key: count for key, count in found.items() if key[0] != number}
        assert earlier == self.recovered, f"the transactions of earlier rounds have changed from {self.recovered} to {earlier}"
        self.recovered = found
        [balances] = self.database.query(BALANCES)
        assert len(set(balances)) == 1, f"the balances differ: {balances}"

    def run_round(self, number: int, name: str) -> None:
        begun, fault = time.monotonic(), FAULTS[name]
        acknowledged = self.run_until_crash(number, fault)
        # A single killed server stays down during the recovery.
        if fault.together == "all":
            self.cluster.start_servers()
        self.cluster.mount()
        self.database.start()
        self.verify(number, acknowledged)
        self.cluster.start()
        print(f"ok      {name}: {acknowledged.total()} acknowledged transactions ({time.monotonic() - begun:.0f}s)", flush=True)

    def verify_files(self) -> None:
        """Checks all tables, indexes and page checksums."""
        self.database.run("pg_amcheck", "--heapallindexed")
        self.database.stop()
        self.cluster.kill(MOUNT)
        self.cluster.mount()
        self.database.run("pg_checksums", "--check")
        print("ok      tables, indexes and checksums")


def test_postgres_keeps_acknowledged_transactions(pytestconfig):
    if os.geteuid() != 0 or not Path("/dev/fuse").exists() or not postgres.programs():
        pytest.skip("it needs root, /dev/fuse and scripts/tools.sh mount")
    arguments = pytestconfig.option
    faults = arguments.faults or list(FAULTS)
    assert set(faults) <= FAULTS.keys(), f"--faults accepts {list(FAULTS)}"

    os.umask(0o022)
    root = Path(tempfile.mkdtemp(prefix="ashlar-test-postgres-", dir=arguments.data_parent))
    root.chmod(0o755)
    print(f"after a failure, the logs and the data stay in {root}", flush=True)
    with Cluster(os.environ["ASHLAR"], root / "cluster", 3, os.environ.get("ASHLAR_MOUNT_DURABILITY", "close")) as cluster:
        cluster.start()
        database = postgres.Postgres(cluster.mount() / "data", root / "postgres", SETTINGS + arguments.set)
        cluster.callback(database.abort)
        test = FaultTest(cluster, database, SEED)
        test.create_database()
        deadline, number = time.monotonic() + arguments.seconds, 0
        while number < len(faults) or time.monotonic() < deadline:
            test.run_round(number, faults[number % len(faults)])
            number += 1
        test.verify_files()
    shutil.rmtree(root)
