"""A site with Kerberos: protected connections, swebhdfs://, mapping rules, and the life of tokens and keys."""

import base64
import json
import os
import re
import secrets
import socket
import struct
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import hdfs_native
import pytest
from harness import kdc
from harness.cluster import QUICK_DELETION
from harness.commands import ASHLAR
from harness.hadoop import Hadoop, HdfsCluster
from harness.wait import wait_until
from hdfs_support import JAVA
from recorder import RecordingProxy, recording_proxy
from wire import call_frame, delimited, greeting

PRINCIPAL = f"nn/localhost@{kdc.REALM}"
# An address of the test's own network namespace. The gateways take a client with this source for another host.
OTHER_HOST = "192.0.2.1"
# ProtectionTests.java puts it into names and content.
MARKER = b"confidential-marker"
SETTINGS = f"""superusers = ["hdfs"]
auth_to_local = ["RULE:[2:$1@$0](etl@{kdc.REALM})s/.*/ann/", "RULE:[1:$1](ann|hdfs|yarn)"]
proxy_users = {{ yarn = {{ groups = ["users"], from = ["{OTHER_HOST}"] }} }}
tls = {{ certificate = "../tls.crt", key = "../tls.key" }}
kerberos = {{ keytab = "../kdc/gateway.keytab", principal = "{PRINCIPAL}" }}"""
KEYTABS = {"gateway.keytab": ["nn/localhost", "HTTP/localhost"], "users.keytab": ["hdfs", "yarn", "stranger", "etl/host", "ann"]}

pytestmark = pytest.mark.skipif(not os.environ.get("ASHLAR_ISOLATED"), reason="it needs a network namespace; run it with scripts/isolate.sh")


class Site:
    """The clients of the cluster."""

    def __init__(self, cluster: HdfsCluster, scratch: Path, proxy: RecordingProxy) -> None:
        self.cluster = cluster
        self.scratch = scratch
        self.proxy = proxy
        self.settings: dict[str, str] = {}
        self.port = cluster.ports["hd1"]
        properties = {"hadoop.security.authentication": "kerberos", "dfs.namenode.kerberos.principal": PRINCIPAL, "dfs.replication": "2"}
        properties |= {"test.keytab": f"{scratch}/kdc/users.keytab", "test.webhdfs": f"swebhdfs://localhost:{self.port}"}
        self.hadoop = Hadoop(scratch / "hadoop", cluster.properties() | proxy.properties() | properties)
        self.hadoop.compile(JAVA / "ProtectionTests.java", JAVA / "TamperedClient.java")

    def restart(self, *gateways: str, **settings: str) -> None:
        """Restarts gateways, by default all, with settings that they also keep after a kill."""
        self.settings = settings
        self.cluster.variables = QUICK_DELETION | {f"ASHLAR_HDFS__{name.upper()}": value for name, value in settings.items()}
        self.cluster.kill(*(gateways or self.cluster.ports))
        self.cluster.start()

    def require(self, protection: str) -> None:
        """Restarts the gateways, unless this protection is their only changed setting."""
        if self.settings != {"protection": protection}:
            self.restart(protection=protection)

    def java(self, level: str, *arguments: str) -> list[str]:
        options = [f"-Djava.security.krb5.conf={os.environ['KRB5_CONFIG']}", f"-Dtest.protection={level}", f"-Dtest.password={self.scratch}/password"]
        options += [f"-Djavax.net.ssl.trustStore={self.scratch}/trust.p12", "-Djavax.net.ssl.trustStorePassword=only-a-test"]
        return self.hadoop.command("-XX:TieredStopAtLevel=1", *options, *arguments)

    def visible_secrets(self, level: str, *options: str) -> list[str]:
        """Runs the Java tests, and returns what the proxy could read."""
        self.proxy.streams.clear()
        self.cluster.serve_controls(self.java(level, *options, "org.junit.runner.JUnitCore", "ProtectionTests"))
        assert sum(map(len, self.proxy.streams)) > 4 << 20, "the data has bypassed the proxy"
        secrets_by_name = {"data": MARKER, "block token": b"HDFS_BLOCK_TOKEN", "delegation token": (self.scratch / "password").read_bytes()}
        # The user name of SASL is an identifier in Base64.
        names = [name for stream in self.proxy.streams for name in re.findall(rb'username="([^" ]*)"', stream)]
        readable = [*self.proxy.streams, *map(base64.b64decode, names)]
        return [name for name, secret in secrets_by_name.items() if any(secret in text for text in readable)]

    def run_native_client(self, level: str) -> None:
        os.environ["KRB5CCNAME"] = str(kdc.log_in(self.scratch / "kdc", "users.keytab", "hdfs"))
        properties = {"hadoop.security.authentication": "kerberos", "dfs.data.transfer.protection": level}
        client = hdfs_native.Client(f"hdfs://localhost:{self.port}", properties)
        content = os.urandom(300_001)
        with client.create(f"/native/{secrets.token_hex(4)}-{level}", hdfs_native.WriteOptions()) as file:
            file.write(content)
        (entry,) = client.list_status("/native")
        with client.read(entry.path) as file:
            assert bytes(file.read()) == content
        client.delete("/native", True)

    def curl(self, target: str, *options: str, user: str = "", gateway: str = "hd1", scheme: str = "https") -> Any:
        """Sends a request from another host, with the ticket of `user` if there is one. Returns the JSON of the reply, if any."""
        command = ["curl", "--silent", "--show-error", "--noproxy", "*", "--ipv4", "--interface", OTHER_HOST, "--cacert", f"{self.scratch}/tls.crt", *options]
        environment = dict(os.environ)
        if user:
            command += ["--negotiate", "--user", ":"]
            environment["KRB5CCNAME"] = str(kdc.log_in(self.scratch / "kdc", "users.keytab", user))
        url = target if "://" in target else f"{scheme}://localhost:{self.cluster.ports[gateway]}/webhdfs/v1{target}"
        return json.loads(subprocess.run([*command, url], env=environment, check=True, stdout=subprocess.PIPE).stdout or "null")

    def token(self, gateway: str = "hd1") -> str:
        return str(self.curl("/?op=GETDELEGATIONTOKEN&renewer=yarn", user="ann", gateway=gateway)["Token"]["urlString"])

    def is_valid(self, token: str, gateway: str = "hd2") -> bool:
        reply = self.curl(f"/?op=GETHOMEDIRECTORY&delegation={token}", gateway=gateway)
        assert reply == {"Path": "/user/ann"} or reply["RemoteException"]["exception"] == "InvalidToken", reply
        return "Path" in reply

    def logs(self) -> str:
        return "".join(self.cluster.log(name).read_text() for name in self.cluster.ports)


def create_certificate(scratch: Path) -> None:
    """Writes tls.crt and tls.key for localhost, and trust.p12 for Java."""
    request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "365", "-subj", "/CN=localhost"]
    request += ["-addext", "subjectAltName=DNS:localhost", "-addext", "basicConstraints=CA:FALSE", "-keyout", "tls.key", "-out", "tls.crt"]
    trust = ["keytool", "-importcert", "-noprompt", "-file", "tls.crt", "-keystore", "trust.p12", "-storepass", "only-a-test"]
    for command in (request, trust):
        subprocess.run(command, check=True, cwd=scratch, capture_output=True)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    scratch = tmp_path_factory.mktemp("site")
    create_certificate(scratch)
    with (
        pytest.MonkeyPatch.context() as patch,
        kdc.realm(scratch / "kdc", KEYTABS) as config,
        HdfsCluster(ASHLAR, scratch / "cluster", 1, 2, SETTINGS, datanodes=2) as cluster,
    ):
        patch.setenv("KRB5_CONFIG", str(config))
        patch.setenv("KRB5RCACHEDIR", str(scratch))
        cluster.start()
        cluster.run("admin", "user", "add", "ann", "--uid=5001", "--gid=100")
        cluster.run("admin", "user", "add", "yarn", "--uid=5002")
        yield cluster


@pytest.fixture(scope="module")
def site(cluster):
    subprocess.run(["ip", "address", "replace", f"{OTHER_HOST}/32", "dev", "lo"], check=True)
    with recording_proxy(set(cluster.ports.values()), OTHER_HOST) as proxy:
        yield Site(cluster, cluster.root.parent, proxy)


def test_integrity_signs_but_hides_nothing(site):
    site.require("integrity")
    assert site.visible_secrets("integrity") == ["data", "block token", "delegation token"]
    site.run_native_client("integrity")


def test_altered_repeated_and_downgraded_messages_end_the_connection(cluster, site, tmp_path):
    def at_marker(change: Callable[[bytes], bytes]) -> Callable[[bytearray, bytes], bytes]:
        return lambda _, data: change(data) if MARKER in data else data

    site.require("integrity")
    for user, alter, reason in [
        ("ticket", at_marker(lambda data: data.replace(MARKER, MARKER.upper())), "was altered, repeated or lost"),
        ("ticket", at_marker(lambda data: data * 2), "was altered, repeated or lost"),
        ("token", at_marker(lambda data: data.replace(MARKER, MARKER.upper())), "was altered, repeated or lost"),
        ("token", at_marker(lambda data: data * 2), "was altered, repeated or lost"),
        ("token", lambda _, data: data.replace(b"qop=auth-int", b"qop=auth,a=b"), "accepts only integrity"),
    ]:
        earlier = site.logs().count(reason)
        site.proxy.alter = alter
        try:
            subprocess.run(site.java("integrity", "TamperedClient", user), check=True, cwd=tmp_path)
        finally:
            site.proxy.alter = lambda _, data: data
        wait_until(f"a gateway logs {reason!r}", lambda: site.logs().count(reason) > earlier)
    assert MARKER.upper().decode() not in cluster.run("fs", "ls", "/")


def test_privacy_that_clients_choose_hides_data_and_tokens(site):
    site.require("integrity,privacy")
    assert site.visible_secrets("privacy") == []
    site.run_native_client("privacy")


def test_required_privacy_hides_data_and_tokens(site):
    site.require("privacy")
    assert site.visible_secrets("privacy", "-Dtest.data.protection=") == []
    site.run_native_client("privacy")


def test_other_hosts_are_refused_without_protection(site):
    site.require("privacy")
    for request, reason in [
        (greeting(bytes(16), "root") + call_frame(bytes(16), "getFileInfo", {1: "/"}), b"SIMPLE authentication is not enabled"),
        (struct.pack(">HB", 28, 81) + delimited({2: 0, 3: 1}), b"requires protected data connections"),
    ]:
        with socket.create_connection(("127.0.0.1", site.port), timeout=30, source_address=(OTHER_HOST, 0)) as connection:
            connection.sendall(request)
            assert reason in connection.makefile("rb").read(), reason
    assert "use swebhdfs://" in site.curl("/?op=LISTSTATUS", user="ann", scheme="http")["RemoteException"]["message"]


def test_rules_map_principals(site):
    site.require("privacy")
    assert site.curl("/?op=GETHOMEDIRECTORY", user="etl/host") == {"Path": "/user/ann"}
    assert "matches no rule" in site.curl("/?op=GETHOMEDIRECTORY", user="stranger")["RemoteException"]["message"]
    assert "matches no rule" in site.logs()


def test_proxy_is_limited_by_group_and_host(site):
    site.require("privacy")
    assert site.curl("/?op=GETHOMEDIRECTORY&doas=ann", user="yarn") == {"Path": "/user/ann"}
    assert "not allowed to impersonate" in site.curl("/?op=GETHOMEDIRECTORY&doas=nobody", user="yarn")["RemoteException"]["message"]
    local = site.curl("/?op=GETHOMEDIRECTORY&doas=ann", "--interface", "127.0.0.1", user="yarn")
    assert "from IP 127.0.0.1" in local["RemoteException"]["message"]


def test_target_of_a_redirect_needs_no_ticket(site):
    site.require("privacy")
    location = site.curl("/redirected?op=CREATE&noredirect=true", "--request", "PUT", user="hdfs")["Location"]
    assert location.startswith("https://")
    assert site.curl(location, "--request", "PUT", "--data-binary", "[1]") is None
    assert site.curl(site.curl("/redirected?op=OPEN&noredirect=true", user="ann")["Location"]) == [1]


def test_key_is_replaced_without_losing_tokens(cluster, site):
    """Follows docs/hdfs-security.md."""
    old, new = cluster.root / "hdfs.key", cluster.root / "new.key"
    subprocess.run(["sh", "-c", f"(umask 077; openssl rand -hex 32 >{new})"], check=True)
    earlier = site.token()
    site.restart(accepted_key_files=str(new))
    site.restart("hd1", key_file=str(new), accepted_key_files=str(old))
    later = site.token("hd1")
    assert all(site.is_valid(token, gateway) for token in (earlier, later) for gateway in ("hd1", "hd2"))
    site.restart(key_file=str(new))
    assert site.is_valid(later) and not site.is_valid(earlier)


def test_token_expires_unless_it_is_renewed(site):
    site.restart(token_renew_interval="15s")
    renewed, neglected = site.token(), site.token()

    def has_expired() -> bool:
        assert "long" in site.curl(f"/?op=RENEWDELEGATIONTOKEN&token={renewed}", "--request", "PUT", user="yarn")
        return not site.is_valid(neglected)

    wait_until("the token that is not renewed has expired", has_expired)
    assert site.is_valid(renewed)
    assert "RemoteException" in site.curl(f"/?op=RENEWDELEGATIONTOKEN&token={neglected}", "--request", "PUT", user="yarn")
    assert re.search("refused.*not renewed in time", site.logs())
    wait_until("the renewed token has expired too", lambda: not site.is_valid(renewed))
