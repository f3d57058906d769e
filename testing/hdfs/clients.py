"""Claims about the gateway with clients that are not Hadoop's, and with malformed input."""

import json
import os
import socket
import struct
import subprocess
from collections.abc import Callable
from pathlib import Path

import fsspec
import hdfs
import hdfs_native
from cluster import Cluster
from hadoop import JARS, TOOLS, HdfsCluster
from ports import reserve_ports
from stores import wait_until
from wire import delimited

CONTENT = os.urandom(3_000_001)
NOBODY = 65534


class Claims:
    def __init__(self, cluster: HdfsCluster, scratch: Path) -> None:
        self.cluster = cluster
        self.scratch = scratch
        self.native = hdfs_native.Client(f"hdfs://{cluster.address}")

    def all(self) -> list[Callable[[], None]]:
        return [getattr(self, name) for name in vars(Claims) if name.startswith("claim_")]

    def read(self, path: str) -> bytes:
        with self.native.read(path) as file:
            return bytes(file.read())

    def exchange(self, request: bytes) -> bytes:
        """Sends bytes, and returns all that the gateway sends until it closes the connection."""
        with socket.create_connection(("127.0.0.1", self.cluster.ports["hd1"]), timeout=30) as connection:
            connection.sendall(request)
            return connection.makefile("rb").read()

    def curl(self, path: str, *options: str, user: int = 0) -> dict[str, dict[str, str]]:
        command = ["curl", "--silent", "--noproxy", "*", *options, f"http://{self.cluster.address}/webhdfs/v1{path}"]
        return dict(json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE, user=user).stdout))

    def claim_hdfs_native_writes_appends_and_lists(self) -> None:
        with self.native.create("/native/file", hdfs_native.WriteOptions(block_size=1 << 20)) as file:
            file.write(CONTENT)
        with self.native.append("/native/file") as file:
            file.write(b"tail")
        self.native.rename("/native/file", "/native/moved", False)
        assert [(entry.path, entry.length) for entry in self.native.list_status("/native")] == [("/native/moved", len(CONTENT) + 4)]
        assert self.read("/native/moved") == CONTENT + b"tail"
        assert self.native.delete("/native", True)

    def claim_go_client_puts_and_gets(self) -> None:
        (self.scratch / "go").write_bytes(CONTENT)
        environment = {"HADOOP_NAMENODE": self.cluster.address, "HADOOP_USER_NAME": "root"}
        go = TOOLS / "hdfs-debian/usr/bin/hdfs"
        subprocess.run([go, "put", self.scratch / "go", "/go"], env=environment, check=True)
        assert subprocess.run([go, "cat", "/go"], env=environment, check=True, stdout=subprocess.PIPE).stdout == CONTENT

    def claim_hdfscli_uses_webhdfs(self) -> None:
        client = hdfs.InsecureClient(f"http://{self.cluster.address}", user="root")
        client.write("/cli/a b", CONTENT)
        client.write("/cli/a b", b"tail", append=True)
        with client.read("/cli/a b", offset=len(CONTENT) - 1, length=3) as part:
            assert part.read() == CONTENT[-1:] + b"ta"
        client.set_permission("/cli/a b", "600")
        assert client.list("/cli", status=True)[0][1]["permission"] == "600"
        assert client.status("/cli/missing", strict=False) is None
        assert client.delete("/cli", recursive=True)

    def claim_redirect_encodes_letters_beyond_ascii(self) -> None:
        reply = self.exchange("PUT /webhdfs/v1/é?op=CREATE HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
        assert b"http://localhost/webhdfs/v1/%C3%A9?data=true" in reply, reply

    def claim_fsspec_uses_both_protocols(self) -> None:
        web = fsspec.filesystem("webhdfs", host="127.0.0.1", port=self.cluster.ports["hd1"], user="root")
        web.pipe("/fsspec/file", CONTENT)
        with fsspec.open(f"hdfs://{self.cluster.address}/fsspec/file") as file:
            assert file.read() == CONTENT == web.cat("/fsspec/file")

    def claim_holes_and_links_of_other_interfaces_are_readable(self) -> None:
        (self.scratch / "short").write_bytes(CONTENT[:100_001])
        self.cluster.run("fs", "put", self.scratch / "short", "/sparse")
        self.cluster.run("fs", "truncate", "--size=3000000", "/sparse")
        self.cluster.run("fs", "ln", "-s", "/sparse", "/link")
        assert self.read("/link") == CONTENT[:100_001].ljust(3_000_000, b"\0")

    def claim_local_users_have_only_their_own_names(self) -> None:
        assert self.curl("/?op=GETHOMEDIRECTORY", user=NOBODY) == {"Path": "/user/nobody"}
        assert self.curl("/?op=GETHOMEDIRECTORY&user.name=root", user=NOBODY)["RemoteException"]["exception"] == "AuthorizationException"
        assert "is unknown" in self.curl("/?op=LISTSTATUS&user.name=stranger")["RemoteException"]["message"]
        for header in ("Origin: http://example.test", "Host: example.test", "X-Forwarded-For: 192.0.2.1"):
            assert self.curl("/?op=LISTSTATUS&user.name=root", "--header", header)["RemoteException"]["exception"] == "AccessControlException"

    def claim_malformed_input_is_refused_with_a_reason(self) -> None:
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
            assert reason in self.exchange(request), request
        assert self.exchange(b"") == b"", "a silent connection is closed"

    def claim_quickstart_configures_hadoop(self) -> None:
        command = [self.cluster.ashlar, "quickstart", f"--dir={self.scratch}/quick", "--namenodes=1", "--datanodes=1", "--hdfs=127.0.0.1:0"]
        command.append(f"--ports={reserve_ports(4)}")
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                directory = next(line for line in process.stdout if "HADOOP_CONF_DIR=" in line).split("=")[1].strip()
                shell = ["java", "-cp", f"{directory}:{JARS}", "org.apache.hadoop.fs.FsShell", "-put", __file__, "/script"]
                subprocess.run(shell, check=True, stderr=subprocess.DEVNULL)
            finally:
                process.terminate()

    def claim_gateway_runs_with_a_key_of_its_own(self) -> None:
        """Follows docs/hdfs.md, in a cluster with keys."""
        with HdfsCluster(self.cluster.ashlar, self.scratch / "keys", nodes=1, gateways=1, keys=True) as cluster:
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

    def claim_doctor_reports_a_peer_with_another_key(self) -> None:
        (self.cluster.root / "hdfs.key").write_text("another key of more than thirty-two characters")
        self.cluster.kill("hd2")
        self.cluster.spawn("hd2", "hdfs", f"--config={self.cluster.root}/node-hd2.toml")
        doctor = [self.cluster.ashlar, "admin", "doctor", f"--config={self.cluster.root}/client.toml"]
        wait_until("doctor reports it", lambda: b"has another hdfs.key" in subprocess.run(doctor, check=False, capture_output=True).stdout)
