"""QEMU and libnbd against the server."""

import json
import os
import random
import re
import signal
import subprocess
from pathlib import Path

import nbd
import pytest
from harness.commands import run
from harness.nbd_servers import NbdServer
from harness.seeds import seed

MIB = 1 << 20


def connect(uri, structured=True):
    handle = nbd.NBD()
    handle.set_request_structured_replies(structured)
    handle.connect_uri(uri)
    return handle


def test_features_are_advertised(cluster, disk):
    info = json.loads(run("nbdinfo", "--json", NbdServer(cluster, disk).uri()))
    export = info["exports"][0]
    assert (info["protocol"], export["export-size"], export["contexts"]) == ("newstyle-fixed", 64 * MIB, ["base:allocation"])
    assert all(export[f"can_{feature}"] for feature in ("flush", "fua", "trim", "zero", "fast_zero", "multi_conn", "df"))


def test_image_is_copied_in_and_out_with_its_holes(cluster, disk, tmp_path):
    source = tmp_path / "source"
    with source.open("wb") as file:
        file.truncate(64 * MIB)
        for offset in (0, 40 * MIB):
            os.pwrite(file.fileno(), random.Random(offset).randbytes(8 * MIB), offset)
    uri = NbdServer(cluster, disk).uri()
    run("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", source, uri)
    run("qemu-img", "compare", "-f", "raw", "-F", "raw", source, uri)
    extents = json.loads(run("nbdinfo", "--map", "--json", uri))
    assert [(extent["offset"] // MIB, extent["type"]) for extent in extents] == [(0, 0), (8, 3), (40, 0), (48, 3)]
    run("nbdcopy", "--connections=4", uri, tmp_path / "copy")
    cluster.run("fs", "get", disk, tmp_path / "stored")
    assert (tmp_path / "copy").read_bytes() == source.read_bytes() == (tmp_path / "stored").read_bytes()


def test_qcow2_image_is_consistent(cluster, disk):
    uri = NbdServer(cluster, disk).uri()
    run("qemu-img", "create", "-f", "qcow2", uri, "32M")
    run("qemu-io", "-f", "qcow2", uri, "-c", "write -P 7 1M 3M", "-c", "write -z 2M 4k", "-c", "read -P 7 1M 1M", "-c", "read -P 0 2M 4k")
    run("qemu-img", "check", "-f", "qcow2", uri)


@pytest.mark.parametrize("structured", [True, False])
def test_random_requests_on_two_connections_match_a_model(cluster, disk, tmp_path, structured):
    server = NbdServer(cluster, disk)
    handles = [connect(server.uri(), structured) for _ in range(2)]
    model, dice = bytearray(64 * MIB), random.Random(seed(structured))
    for _ in range(500):
        handle, length = dice.choice(handles), dice.choice([1, 512, 4096, 70_001, MIB + 1])
        offset = dice.randrange(4 * MIB)
        span, flags = slice(offset, offset + length), dice.choice([0, nbd.CMD_FLAG_FUA])
        match dice.choices(["read", "write", "trim", "zero", "flush"], [8, 8, 1, 1, 2])[0]:
            case "read":
                assert handle.pread(length, offset) == model[span]
            case "write":
                model[span] = data = dice.randbytes(length)
                handle.pwrite(data, offset, flags)
            case "trim":
                model[span] = bytes(length)
                handle.trim(length, offset, flags)
            case "zero":
                model[span] = bytes(length)
                handle.zero(length, offset, flags | dice.choice([0, nbd.CMD_FLAG_NO_HOLE]))
            case "flush":
                handle.flush()
    assert server.stop() == 0
    cluster.run("fs", "get", disk, tmp_path / "stored")
    assert (tmp_path / "stored").read_bytes() == model


def test_directory_exports_only_its_regular_files(cluster, directory, disk):
    cluster.run("fs", "mkdir", f"{directory}/sub")
    cluster.run("fs", "ln", "-s", disk, f"{directory}/link")
    server = NbdServer(cluster, directory)
    assert [export["export-name"] for export in json.loads(run("nbdinfo", "--list", "--json", server.uri()))["exports"]] == ["vm"]
    for name in ("", "sub", "link", "missing", "..", "sub/../vm"):
        with pytest.raises(nbd.Error):
            connect(server.uri(name))


def test_new_connection_sees_the_new_size(cluster, disk):
    uri = NbdServer(cluster, disk).uri()
    first = connect(uri)
    assert first.pread(1, 0) == b"\0"
    cluster.run("fs", "truncate", "--size=128MiB", disk)
    assert connect(uri).pread(4, 128 * MIB - 4) == bytes(4)


def test_snapshot_and_clone_keep_the_flushed_content(cluster, directory, disk):
    live = connect(NbdServer(cluster, disk).uri())
    # Enough flushes to open a journal.
    for number in range(50):
        live.pwrite(b"old%d" % number, 0, nbd.CMD_FLAG_FUA)
    cluster.run("fs", "snapshot", "allow", directory)
    cluster.run("fs", "snapshot", "create", directory, "before")
    cluster.run("fs", "cp", disk, f"{directory}/clone")
    live.pwrite(b"newer", 0, nbd.CMD_FLAG_FUA)
    snapshot = connect(NbdServer(cluster, f"{directory}/.snapshot/before").uri("vm"))
    clone = connect(NbdServer(cluster, f"{directory}/clone").uri())
    assert (snapshot.pread(5, 0), snapshot.is_read_only()) == (b"old49", True)
    assert (clone.pread(5, 0), clone.is_read_only()) == (b"old49", False)


def test_only_readers_share_a_disk(cluster, disk):
    readers = [NbdServer(cluster, disk, "--read-only") for _ in range(2)]
    assert all(connect(reader.uri()).is_read_only() for reader in readers)
    code, output = NbdServer(cluster, disk).failure()
    assert code == 1 and "is in use" in output
    waiting = NbdServer(cluster, disk, "--wait")
    assert [reader.stop() for reader in readers] == [0, 0]
    assert not connect(waiting.uri()).is_read_only()


def test_file_of_a_directory_is_locked_while_it_is_connected(cluster, directory, disk):
    first, second = NbdServer(cluster, directory), NbdServer(cluster, directory)
    handle = connect(first.uri("vm"))
    handle.pwrite(b"unflushed", 0)
    with pytest.raises(nbd.Error, match="policy"):
        connect(second.uri("vm"))
    handle.shutdown()
    assert connect(second.uri("vm")).pread(9, 0) == b"unflushed"


@pytest.mark.parametrize("command", ["read", "write", "flush"])
def test_server_that_lost_its_lease_acknowledges_nothing(cluster, disk, command):
    old = NbdServer(cluster, disk)
    stale = connect(old.uri())
    for _ in range(50):
        stale.pwrite(b"first", 0, nbd.CMD_FLAG_FUA)
    stale.pwrite(b"dirty", 0)
    old.process.send_signal(signal.SIGSTOP)
    advice = re.findall(r"`ashlar (.*)`", NbdServer(cluster, disk).failure()[1])[0]
    cluster.run(*advice.split(), "--yes")
    successor = NbdServer(cluster, disk)
    connect(successor.uri()).pwrite(b"newer", 0, nbd.CMD_FLAG_FUA)
    old.process.send_signal(signal.SIGCONT)
    with pytest.raises(nbd.Error):
        {"read": lambda: stale.pread(5, 0), "write": lambda: stale.pwrite(b"stale", 0), "flush": stale.flush}[command]()
    code, output = old.failure()
    assert code == 1 and "the session has ended" in output
    assert successor.stop() == 0
    assert cluster.run("fs", "cat", disk)[:5] == "newer"


def test_lost_write_fails_the_flush_of_every_connection(cluster, disk, monkeypatch):
    cluster.run("fs", "chmod", "666", disk)
    with monkeypatch.context() as environment:
        environment.setenv("ASHLAR_CLIENT__USER__UID", "4242")
        environment.setenv("ASHLAR_CLIENT__USER__GID", "4242")
        server = NbdServer(cluster, disk)
    handles = [connect(server.uri()) for _ in range(2)]
    cluster.run("fs", "chmod", "644", disk)
    handles[0].pwrite(b"x" * MIB, 0)
    for handle in handles * 2:
        with pytest.raises(nbd.Error) as failure:
            handle.flush()
        assert failure.value.errno == "EIO"
    for handle in handles:
        handle.shutdown()
    cluster.run("fs", "chmod", "666", disk)
    connect(server.uri()).pwrite(b"x" * MIB, 0, nbd.CMD_FLAG_FUA)
    assert server.stop() == 1


def test_other_addresses_need_client_certificates(cluster, disk):
    code, output = NbdServer(cluster, disk, listen="192.0.2.1:0").failure()
    assert code == 2 and "--tls-client-ca" in output


@pytest.mark.skipif(os.geteuid() != 0, reason="acts as another user")
def test_other_local_user_is_refused(cluster, disk):
    command = ["nbdinfo", "--size", NbdServer(cluster, disk, listen="127.0.0.1:0").uri()]
    assert run(*command) == f"{64 * MIB}\n"
    assert "policy" in subprocess.run(command, user=65534, check=False, capture_output=True, text=True).stderr


def issue(directory: Path, name: str, *signer):
    files = ["-keyout", directory / f"{name}-key.pem", "-out", directory / f"{name}-cert.pem"]
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}", *files, *signer)


def test_tls_admits_only_clients_of_the_authority(cluster, disk, tmp_path):
    issue(tmp_path, "ca")
    leaf = ["-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1"]
    signer = ["-CA", tmp_path / "ca-cert.pem", "-CAkey", tmp_path / "ca-key.pem", *leaf]
    issue(tmp_path, "server", *signer)
    files = [f"--tls-cert={tmp_path}/server-cert.pem", f"--tls-key={tmp_path}/server-key.pem", f"--tls-client-ca={tmp_path}/ca-cert.pem"]
    address = NbdServer(cluster, disk, *files, listen="127.0.0.1:0").address()
    secure = f"nbds://{address}/?tls-certificates={tmp_path}"
    with pytest.raises(RuntimeError, match="TLS"):
        run("nbdinfo", "--size", f"nbd://{address}")
    with pytest.raises(RuntimeError):
        run("nbdinfo", "--size", secure)
    issue(tmp_path, "client", *leaf)
    with pytest.raises(RuntimeError):
        run("nbdinfo", "--size", secure)
    issue(tmp_path, "client", *signer)
    (tmp_path / "data").write_bytes(data := random.Random(1).randbytes(3 * MIB))
    run("nbdcopy", "--flush", tmp_path / "data", secure)
    run("nbdcopy", secure, tmp_path / "copy")
    assert (tmp_path / "copy").read_bytes()[: 3 * MIB] == data
