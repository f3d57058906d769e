"""Clients that are not Hadoop's, malformed input, and the set-up of a gateway."""

import json
import os
import socket
import struct
import subprocess

import fsspec
import hdfs
import hdfs_native
import pytest
from harness.cluster import Cluster
from harness.commands import ASHLAR, TOOLS
from harness.hadoop import JARS, HdfsCluster
from harness.ports import reserve_ports
from harness.wait import wait_until
from hdfs_support import NOBODY
from wire import delimited

CONTENT = os.urandom(3_000_001)


@pytest.fixture
def native(cluster):
    return hdfs_native.Client(f"hdfs://{cluster.address}")


def read(native: hdfs_native.Client, path: str) -> bytes:
    with native.read(path) as file:
        return bytes(file.read())


def exchange(cluster: HdfsCluster, request: bytes) -> bytes:
    """Sends bytes, and returns all that the gateway sends until it closes the connection."""
    with socket.create_connection(("127.0.0.1", cluster.ports["hd1"]), timeout=30) as connection:
        connection.sendall(request)
        return connection.makefile("rb").read()


def curl(cluster: HdfsCluster, path: str, *options: str, user: int = 0) -> dict[str, dict[str, str]]:
    command = ["curl", "--silent", "--noproxy", "*", *options, f"http://{cluster.address}/webhdfs/v1{path}"]
    return dict(json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE, user=user).stdout))


def test_hdfs_native_writes_appends_and_lists(native):
    with native.create("/native/file", hdfs_native.WriteOptions(block_size=1 << 20)) as file:
        file.write(CONTENT)
    with native.append("/native/file") as file:
        file.write(b"tail")
    native.rename("/native/file", "/native/moved", False)
    assert [(entry.path, entry.length) for entry in native.list_status("/native")] == [("/native/moved", len(CONTENT) + 4)]
    assert read(native, "/native/moved") == CONTENT + b"tail"
    assert native.delete("/native", True)


def test_go_client_puts_and_gets(cluster, tmp_path):
    (tmp_path / "go").write_bytes(CONTENT)
    environment = {"HADOOP_NAMENODE": cluster.address, "HADOOP_USER_NAME": "root"}
    go = TOOLS / "hdfs-debian/usr/bin/hdfs"
    subprocess.run([go, "put", tmp_path / "go", "/go"], env=environment, check=True)
    assert subprocess.run([go, "cat", "/go"], env=environment, check=True, stdout=subprocess.PIPE).stdout == CONTENT


def test_hdfscli_uses_webhdfs(cluster):
    client = hdfs.InsecureClient(f"http://{cluster.address}", user="root")
    client.write("/cli/a b", CONTENT)
    client.write("/cli/a b", b"tail", append=True)
    with client.read("/cli/a b", offset=len(CONTENT) - 1, length=3) as part:
        assert part.read() == CONTENT[-1:] + b"ta"
    client.set_permission("/cli/a b", "600")
    assert client.list("/cli", status=True)[0][1]["permission"] == "600"
    assert client.status("/cli/missing", strict=False) is None
    assert client.delete("/cli", recursive=True)


def test_redirect_encodes_letters_beyond_ascii(cluster):
    reply = exchange(cluster, "PUT /webhdfs/v1/é?op=CREATE HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
    assert b"http://localhost/webhdfs/v1/%C3%A9?data=true" in reply, reply


def test_fsspec_uses_both_protocols(cluster):
    web = fsspec.filesystem("webhdfs", host="127.0.0.1", port=cluster.ports["hd1"], user="root")
    web.pipe("/fsspec/file", CONTENT)
    with fsspec.open(f"hdfs://{cluster.address}/fsspec/file") as file:
        assert file.read() == CONTENT == web.cat("/fsspec/file")


def test_holes_and_links_of_other_interfaces_are_readable(cluster, native, tmp_path):
    (tmp_path / "short").write_bytes(CONTENT[:100_001])
    cluster.run("fs", "put", tmp_path / "short", "/sparse")
    cluster.run("fs", "truncate", "--size=3000000", "/sparse")
    cluster.run("fs", "ln", "-s", "/sparse", "/link")
    assert read(native, "/link") == CONTENT[:100_001].ljust(3_000_000, b"\0")


def test_local_users_have_only_their_own_names(cluster):
    assert curl(cluster, "/?op=GETHOMEDIRECTORY", user=NOBODY) == {"Path": "/user/nobody"}
    assert curl(cluster, "/?op=GETHOMEDIRECTORY&user.name=root", user=NOBODY)["RemoteException"]["exception"] == "AuthorizationException"
    assert "is unknown" in curl(cluster, "/?op=LISTSTATUS&user.name=stranger")["RemoteException"]["message"]
    for header in ("Origin: http://example.test", "Host: example.test", "X-Forwarded-For: 192.0.2.1"):
        assert curl(cluster, "/?op=LISTSTATUS&user.name=root", "--header", header)["RemoteException"]["exception"] == "AccessControlException"


def test_malformed_input_is_refused_with_a_reason(cluster):
    read = {1: {1: {1: {1: "BP-2", 2: 0, 3: 1}}}, 2: 0, 3: 1}
    for request, reason in [
        (b"hrpc\x04\x00\x00", b"cannot communicate with client version 4"),
        (b"hrpc\x09\x00\x00" + struct.pack(">I", 1 << 30), b"exceeds the limit"),
        (b"hrpc\x09\x00\x00\x00\x00\x00\x02\xff\xff", b"malformed message"),
        (b"hrpc\x09\x00\x00\x00\x00\x01\x00cut off", b"timed out"),
        (b"\x00\x1b\x51\x00", b"version 27 is not supported"),
        (b"\x00\x1c\x51" + delimited(read), b"block token is invalid"),
        (b"\x00\x1c\x57\x00", b"operation 87 is not supported"),
        (b"GET / HTTP/1.0\r\n\r\n", b"HDFS gateway"),
    ]:
        assert reason in exchange(cluster, request), request
    assert exchange(cluster, b"") == b"", "a silent connection is closed"


def test_quickstart_configures_hadoop(tmp_path):
    command = [ASHLAR, "quickstart", f"--dir={tmp_path}/quick", "--namenodes=1", "--datanodes=1", "--hdfs=127.0.0.1:0"]
    command.append(f"--ports={reserve_ports(4)}")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            directory = next(line for line in process.stdout if "HADOOP_CONF_DIR=" in line).split("=")[1].strip()
            shell = ["java", "-cp", f"{directory}:{JARS}", "org.apache.hadoop.fs.FsShell", "-put", __file__, "/script"]
            subprocess.run(shell, check=True, stderr=subprocess.DEVNULL)
        finally:
            process.terminate()


def test_gateway_runs_with_a_key_of_its_own(tmp_path):
    """Follows docs/hdfs.md, in a cluster with keys."""
    with HdfsCluster(ASHLAR, tmp_path / "keys", nodes=1, gateways=1, keys=True) as cluster:
        Cluster.start(cluster)
        config = cluster.root / "node-hd1.toml"
        config.unlink()
        cluster.run("admin", "key", "create", "--user", "0", "--acts-for", "all", "--client-file", config)
        config.write_text(f'{config.read_text()}\n[hdfs]\nlisten = "{cluster.address}"\nkey_file = "hdfs.key"\n')
        cluster.start()
        hdfs.InsecureClient(f"http://{cluster.address}", user="root").makedirs("/shared", "777")
        client = hdfs.InsecureClient(f"http://{cluster.address}", user="nobody")
        client.write("/shared/file", CONTENT)
        assert client.status("/shared/file")["owner"] == "nobody"


def test_doctor_reports_a_peer_with_another_key(cluster):
    """Stays the last test, because it replaces the key."""
    (cluster.root / "hdfs.key").write_text("another key of more than thirty-two characters")
    cluster.kill("hd2")
    cluster.spawn("hd2", "hdfs", f"--config={cluster.root}/node-hd2.toml")
    doctor = [cluster.ashlar, "admin", "doctor", f"--config={cluster.root}/client.toml"]
    wait_until("doctor reports it", lambda: b"has another hdfs.key" in subprocess.run(doctor, check=False, capture_output=True).stdout)
