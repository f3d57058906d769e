"""No position of a key stream encrypts two plaintexts on a real cluster. All tests share one ledger, which key_streams.py explains."""

import gc
import multiprocessing
import os
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import fsspec
import hdfs_native
import pytest
from harness.hadoop import HdfsCluster
from harness.key_streams import KeyStreamLedger
from harness.wait import wait_until

# Above the inline limit, and ends inside a checksum chunk and a unit of the cipher.
PIECE = 70_001
DIRECTORY = "/secret"
SETTINGS = {
    "BLOCK_SIZE": "1MiB",
    # Replaced blocks stay on the disks for the ledger.
    "DELETE_GRACE": "1h",
    "HOLD_DOWN": "0s",
    "COMPACTION_INTERVAL": "1s",
    "SCAN_INTERVAL": "500ms",
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    root = tmp_path_factory.mktemp("key-streams") / "cluster"
    with HdfsCluster(os.environ["ASHLAR"], root, nodes=1, gateways=1, datanodes=3) as started:
        for name, value in SETTINGS.items():
            started.variables[f"ASHLAR_NAMENODE__{name}"] = value
        started.use_master_key()
        started.start()
        started.create_encryption_key("first")
        started.create_encrypted_directory(DIRECTORY, "first")
        yield started
        # A file system ends its session when it is collected.
        gc.collect()


@pytest.fixture(scope="module")
def ledger():
    return KeyStreamLedger()


class TrackedFile:
    """A file with blocks, and its expected content."""

    def __init__(self, cluster, ledger, path):
        self.cluster = cluster
        self.ledger = ledger
        self.path = path
        self.content = bytearray()
        self.known_before = self.observe()
        self.command("put", "-", path, data=self.next_piece())

    def command(self, *arguments, data=b""):
        command = [self.cluster.ashlar, "fs", *arguments, f"--config={self.cluster.root}/client.toml"]
        return subprocess.run(command, input=data, stdout=subprocess.PIPE, check=True).stdout

    def connect(self):
        return fsspec.filesystem("ashlar", config=f"{self.cluster.root}/client.toml", skip_instance_cache=True)

    def next_piece(self, length=PIECE):
        piece = self.ledger.plaintext(length)
        self.content += piece
        return piece

    def append(self):
        self.command("append", "-", self.path, data=self.next_piece())

    def flush_piece(self, writer, length=PIECE):
        writer.write(self.next_piece(length))
        writer.flush()

    def observe(self):
        return self.ledger.observe(self.cluster.root)

    def recover_and_continue(self):
        """Recovers the file, cuts it inside the recovered block, and writes other data at the offsets that the block had."""
        self.observe()
        self.command("recover", "--force", self.path)
        recovered = self.command("cat", self.path)
        assert self.content.startswith(recovered) and len(recovered) > PIECE + 1000
        del self.content[len(recovered) :]
        self.append()
        self.check()
        del self.content[PIECE + 1000 :]
        self.command("truncate", f"--size={len(self.content)}", self.path)
        self.append()

    def check(self):
        assert self.command("cat", self.path) == self.content
        assert self.observe() - self.known_before > 0.95 * len(self.content), "the ledger has missed replicas"


@pytest.fixture
def file(cluster, ledger, request):
    return TrackedFile(cluster, ledger, f"{DIRECTORY}/{request.node.name}")


@pytest.mark.parametrize(("block", "fill", "message"), [((1, 0), 2, "two plaintexts"), ((1, 1), 1, "reuses"), ((2, 0), 2, "reuses")])
def test_ledger_detects_reuse(block, fill, message):
    stream = os.urandom(100)
    ledger = KeyStreamLedger()
    ledger.record((1, 0), bytes(byte ^ 1 for byte in stream))
    with pytest.raises(AssertionError, match=message):
        ledger.record(block, bytes(byte ^ fill for byte in stream))


def test_ledger_detects_plaintext():
    ledger = KeyStreamLedger()
    with pytest.raises(AssertionError, match="has plaintext"):
        ledger.record((1, 0), ledger.plaintext(100))


def test_flushes_inside_chunks_and_across_blocks(file):
    with file.connect().open(file.path, "ab") as writer:
        for length in (1, 15, 17, 100, 3963, 4097, 1 << 20, 33, PIECE):
            file.flush_piece(writer, length)
            file.observe()
    file.check()


def test_lost_hops(cluster, file):
    fs = file.connect()
    for datanode in ("dn1", "dn2", "dn3"):
        with fs.open(file.path, "ab") as writer, ThreadPoolExecutor(1) as pool:
            file.flush_piece(writer)
            # The hops before this one store data that is never acknowledged, and is cut and sent again.
            cluster.processes[datanode].send_signal(signal.SIGSTOP)
            flush = pool.submit(file.flush_piece, writer)
            file.observe()
            cluster.kill(datanode)
            flush.result()
            file.flush_piece(writer)
            file.observe()
        cluster.start()
    file.check()


def run_forked(target):
    process = multiprocessing.get_context("fork").Process(target=target, daemon=True)
    process.start()
    process.join(120)
    return process.exitcode


def test_killed_writer(file):
    flushed = file.next_piece()
    unflushed = file.next_piece(600_000)

    def write_and_die():
        writer = file.connect().open(file.path, "ab")
        writer.write(flushed)
        writer.flush()
        writer.write(unflushed)
        os.kill(os.getpid(), signal.SIGKILL)

    assert run_forked(write_and_die) == -signal.SIGKILL
    file.recover_and_continue()
    file.check()


def test_forked_process_uses_neither_the_writer_nor_the_spare_blocks_of_its_parent(file, ledger):
    fs = file.connect()
    groups = {owner: {f"{file.path}-{owner}-{number}": ledger.plaintext(PIECE) for number in range(6)} for owner in ("before", "child", "after")}
    other_data = ledger.plaintext(PIECE)
    fs.pipe(groups["before"])
    with fs.open(file.path, "ab") as writer:
        file.flush_piece(writer)

        def child():
            fs.pipe(groups["child"])
            with pytest.raises(OSError, match="parent process"):
                writer.write(other_data)

        assert run_forked(child) == 0
        file.observe()
        file.flush_piece(writer)
    fs.pipe(groups["after"])
    assert all(fs.cat(list(group)) == group for group in groups.values())
    file.check()


def test_killed_gateway(cluster, file):
    known = file.observe()
    # A writer works only while its client exists.
    lost_client, next_client = (hdfs_native.Client(f"hdfs://{cluster.address}") for _ in range(2))
    writer = lost_client.append(file.path)
    # The client has no flush, and the gateway buffers the start of a block.
    writer.write(file.next_piece(2_000_000))
    wait_until("the datanodes have received data", lambda: file.observe() > known + 900_000)
    cluster.kill("hd1")
    cluster.start()
    file.recover_and_continue()
    with next_client.append(file.path) as successor:
        successor.write(file.next_piece())
    file.check()


def test_replayed_journal(cluster, file, ledger):
    def overwrite_synced(descriptor):
        for offset in range(0, 5000, 500):
            file.content[offset : offset + 1001] = data = ledger.plaintext(1001)
            os.pwrite(descriptor, data, offset)
            os.fdatasync(descriptor)
        file.observe()
        return len(ledger.journals)

    for is_killed in (True, False):
        descriptor = os.open(f"{cluster.mount()}{file.path}", os.O_RDWR)
        journals = len(ledger.journals)
        wait_until("the file has a new journal", lambda: overwrite_synced(descriptor) > journals)
        overwrite_synced(descriptor)
        if is_killed:
            cluster.kill("mount")
        with suppress(OSError):
            os.close(descriptor)
        file.check()
    cluster.kill("mount")


def test_rewrite_under_another_key_and_back(cluster, ledger):
    cluster.create_encryption_key("second")
    cluster.create_encrypted_directory("/rewritten", "first")
    file = TrackedFile(cluster, ledger, "/rewritten/file")
    for key in ("second", "first"):
        file.append()
        file.known_before = file.observe()
        cluster.run("admin", "policy", "set", "key", key, "--path=/rewritten")
        file.command("encrypt", file.path)
        file.check()


def test_two_restores_of_one_backup(cluster, file):
    """Each history gives the next block of the file the same id."""
    backup = cluster.root / "backup"
    cluster.kill("hd1")
    cluster.run("admin", "backup", backup)
    file.append()
    for _ in range(2):
        known = file.observe()
        cluster.kill("nn1")
        shutil.rmtree(cluster.root / "nn1")
        cluster.run("restore", "-c", cluster.root / "node-nn1.toml", backup)
        cluster.start_servers()
        wait_until("the datanodes have registered", lambda: (cluster.status().get("datanodes") or {}).get("alive") == 3)
        cluster.run("admin", "safemode", "leave")
        del file.content[PIECE:]
        file.append()
        file.check()
        assert file.observe() - known > 0.95 * PIECE
