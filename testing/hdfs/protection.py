"""Claims about a site with Kerberos: protected connections, swebhdfs://, mapping rules, and the life of tokens and keys."""

import base64
import json
import os
import re
import secrets
import socket
import struct
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import claims
import hdfs_native
import kdc
from hadoop import Hadoop, HdfsCluster
from recorder import RecordingProxy, recording_proxy
from stores import wait_until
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


class ProtectionClaims:
    def __init__(self, cluster: HdfsCluster, scratch: Path, proxy: RecordingProxy) -> None:
        self.cluster = cluster
        self.scratch = scratch
        self.proxy = proxy
        self.port = cluster.ports["hd1"]
        properties = {"hadoop.security.authentication": "kerberos", "dfs.namenode.kerberos.principal": PRINCIPAL, "dfs.replication": "2"}
        properties |= {"test.keytab": f"{scratch}/kdc/users.keytab", "test.webhdfs": f"swebhdfs://localhost:{self.port}"}
        self.hadoop = Hadoop(scratch / "hadoop", cluster.properties() | proxy.properties() | properties)
        self.hadoop.compile("ProtectionTests", "TamperedClient")

    def all(self) -> list[Callable[[], None]]:
        return [getattr(self, name) for name in vars(ProtectionClaims) if name.startswith("claim_")]

    def restart(self, *gateways: str, **settings: str) -> None:
        """Restarts gateways, by default all, with settings that they also keep after a kill."""
        for name in [name for name in os.environ if name.startswith("ASHLAR_HDFS__")]:
            del os.environ[name]
        os.environ |= {f"ASHLAR_HDFS__{name.upper()}": value for name, value in settings.items()}
        self.cluster.kill(*(gateways or self.cluster.ports))
        self.cluster.start()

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

    def claim_integrity_signs_but_hides_nothing(self) -> None:
        self.restart(protection="integrity")
        assert self.visible_secrets("integrity") == ["data", "block token", "delegation token"]
        self.run_native_client("integrity")

    def claim_altered_repeated_and_downgraded_messages_end_the_connection(self) -> None:
        def at_marker(change: Callable[[bytes], bytes]) -> Callable[[bytearray, bytes], bytes]:
            return lambda _, data: change(data) if MARKER in data else data

        for user, alter, reason in [
            ("ticket", at_marker(lambda data: data.replace(MARKER, MARKER.upper())), "was altered, repeated or lost"),
            ("ticket", at_marker(lambda data: data * 2), "was altered, repeated or lost"),
            ("token", at_marker(lambda data: data.replace(MARKER, MARKER.upper())), "was altered, repeated or lost"),
            ("token", at_marker(lambda data: data * 2), "was altered, repeated or lost"),
            ("token", lambda _, data: data.replace(b"qop=auth-int", b"qop=auth,a=b"), "accepts only integrity"),
        ]:
            earlier = self.logs().count(reason)
            self.proxy.alter = alter
            try:
                subprocess.run(self.java("integrity", "TamperedClient", user), check=True, cwd=self.scratch)
            finally:
                self.proxy.alter = lambda _, data: data
            wait_until(f"a gateway logs {reason!r}", lambda: self.logs().count(reason) > earlier)
        assert MARKER.upper().decode() not in self.cluster.run("fs", "ls", "/")

    def claim_privacy_that_clients_choose_hides_data_and_tokens(self) -> None:
        self.restart(protection="integrity,privacy")
        assert self.visible_secrets("privacy") == []
        self.run_native_client("privacy")

    def claim_required_privacy_hides_data_and_tokens(self) -> None:
        self.restart(protection="privacy")
        assert self.visible_secrets("privacy", "-Dtest.data.protection=") == []
        self.run_native_client("privacy")

    def claim_other_hosts_are_refused_without_protection(self) -> None:
        for request, reason in [
            (greeting(bytes(16), "root") + call_frame(bytes(16), "getFileInfo", {1: "/"}), b"SIMPLE authentication is not enabled"),
            (struct.pack(">HB", 28, 81) + delimited({2: 0, 3: 1}), b"requires protected data connections"),
        ]:
            with socket.create_connection(("127.0.0.1", self.port), timeout=30, source_address=(OTHER_HOST, 0)) as connection:
                connection.sendall(request)
                assert reason in connection.makefile("rb").read(), reason
        assert "use swebhdfs://" in self.curl("/?op=LISTSTATUS", user="ann", scheme="http")["RemoteException"]["message"]

    def claim_rules_map_principals(self) -> None:
        assert self.curl("/?op=GETHOMEDIRECTORY", user="etl/host") == {"Path": "/user/ann"}
        assert "matches no rule" in self.curl("/?op=GETHOMEDIRECTORY", user="stranger")["RemoteException"]["message"]
        assert "matches no rule" in self.logs()

    def claim_proxy_is_limited_by_group_and_host(self) -> None:
        assert self.curl("/?op=GETHOMEDIRECTORY&doas=ann", user="yarn") == {"Path": "/user/ann"}
        assert "not allowed to impersonate" in self.curl("/?op=GETHOMEDIRECTORY&doas=nobody", user="yarn")["RemoteException"]["message"]
        local = self.curl("/?op=GETHOMEDIRECTORY&doas=ann", "--interface", "127.0.0.1", user="yarn")
        assert "from IP 127.0.0.1" in local["RemoteException"]["message"]

    def claim_target_of_a_redirect_needs_no_ticket(self) -> None:
        location = self.curl("/redirected?op=CREATE&noredirect=true", "--request", "PUT", user="hdfs")["Location"]
        assert location.startswith("https://")
        assert self.curl(location, "--request", "PUT", "--data-binary", "[1]") is None
        assert self.curl(self.curl("/redirected?op=OPEN&noredirect=true", user="ann")["Location"]) == [1]

    def claim_key_is_replaced_without_losing_tokens(self) -> None:
        """Follows docs/hdfs-security.md."""
        old, new = self.cluster.root / "hdfs.key", self.cluster.root / "new.key"
        subprocess.run(["sh", "-c", f"(umask 077; openssl rand -hex 32 >{new})"], check=True)
        earlier = self.token()
        self.restart(accepted_key_files=str(new))
        self.restart("hd1", key_file=str(new), accepted_key_files=str(old))
        later = self.token("hd1")
        assert all(self.is_valid(token, gateway) for token in (earlier, later) for gateway in ("hd1", "hd2"))
        self.restart(key_file=str(new))
        assert self.is_valid(later) and not self.is_valid(earlier)

    def claim_token_expires_unless_it_is_renewed(self) -> None:
        self.restart(token_renew_interval="15s")
        renewed, neglected = self.token(), self.token()

        def has_expired() -> bool:
            assert "long" in self.curl(f"/?op=RENEWDELEGATIONTOKEN&token={renewed}", "--request", "PUT", user="yarn")
            return not self.is_valid(neglected)

        wait_until("the token that is not renewed has expired", has_expired)
        assert self.is_valid(renewed)
        assert "RemoteException" in self.curl(f"/?op=RENEWDELEGATIONTOKEN&token={neglected}", "--request", "PUT", user="yarn")
        assert re.search("refused.*not renewed in time", self.logs())
        wait_until("the renewed token has expired too", lambda: not self.is_valid(renewed))


def create_certificate(scratch: Path) -> None:
    """Writes tls.crt and tls.key for localhost, and trust.p12 for Java."""
    request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "365", "-subj", "/CN=localhost"]
    request += ["-addext", "subjectAltName=DNS:localhost", "-addext", "basicConstraints=CA:FALSE", "-keyout", "tls.key", "-out", "tls.crt"]
    trust = ["keytool", "-importcert", "-noprompt", "-file", "tls.crt", "-keystore", "trust.p12", "-storepass", "only-a-test"]
    for command in (request, trust):
        subprocess.run(command, check=True, cwd=scratch, capture_output=True)


def protection(ashlar: str, scratch: Path, *selected: str) -> None:
    """Checks all claims, or those whose names contain one of `selected`."""
    if not os.environ.get("ASHLAR_ISOLATED"):
        print("SKIPPED: HDFS suite protection: it needs a network namespace; run it with scripts/isolate.sh")
        sys.exit(0)
    subprocess.run(["ip", "address", "add", f"{OTHER_HOST}/32", "dev", "lo"], check=True)
    create_certificate(scratch)
    with kdc.realm(scratch / "kdc", KEYTABS) as config, HdfsCluster(ashlar, scratch / "cluster", 1, 2, SETTINGS, datanodes=2) as cluster:
        os.environ |= {"KRB5_CONFIG": str(config), "KRB5RCACHEDIR": str(scratch)}
        cluster.start()
        cluster.run("admin", "user", "add", "ann", "--uid=5001", "--gid=100")
        cluster.run("admin", "user", "add", "yarn", "--uid=5002")
        with recording_proxy(set(cluster.ports.values()), OTHER_HOST) as proxy:
            every = ProtectionClaims(cluster, scratch, proxy).all()
            claims.run([claim for claim in every if not selected or any(word in claim.__name__ for word in selected)])
