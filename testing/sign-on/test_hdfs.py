"""Bearer tokens on swebhdfs://, and the delegation tokens with which Hadoop then uses hdfs:// without Kerberos."""

import base64
import hmac
import http.client
import json
import os
import shutil
import ssl
import subprocess
import time
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from harness.commands import TOOLS
from harness.hadoop import Hadoop
from harness.issuer import next_second
from harness.signing import SigningKey, write_certificates
from harness.wait import wait_until

TIMEOUT = 120
HOME = "/?op=GETHOMEDIRECTORY"
SIGN_IN_BURST = 200


class Gateway:
    def __init__(self, cluster, name, **settings):
        (directory := cluster.directory / name).mkdir()
        authority, certificate = write_certificates(directory)
        self.authority = authority
        self.context = ssl.create_default_context(cafile=authority)
        defaults = {"sign_on": True, "tls": {"certificate": certificate, "key": certificate}, "superusers": ["hdfs"]}
        self.address = cluster.start_hdfs({"hdfs": defaults | settings}, name)

    def request(self, target, bearer=None, method="GET", body=None, tls=True):
        """Returns the response, with its JSON in `value`."""
        options = {"context": self.context} if tls else {}
        connection = (http.client.HTTPSConnection if tls else http.client.HTTPConnection)(self.address, timeout=TIMEOUT, **options)
        with closing(connection):
            connection.request(method, f"/webhdfs/v1{target}", body, {} if bearer is None else {"Authorization": f"Bearer {bearer}"})
            response = connection.getresponse()
            response.value = json.loads(response.read() or "null")
        return response

    def refusal(self, target, bearer=None, **options):
        return self.request(target, bearer, **options).value["RemoteException"]["message"]

    def token(self, bearer, service=None):
        target = f"/?op=GETDELEGATIONTOKEN&kind=HDFS_DELEGATION_TOKEN&service={service or self.address}"
        return self.request(target, bearer).value["Token"]["urlString"]

    def accepts(self, token):
        value = self.request(f"{HOME}&delegation={token}").value
        assert "Path" in value or value["RemoteException"]["exception"] in ("InvalidToken", "AccessControlException"), value
        return "Path" in value


@pytest.fixture(scope="module")
def gateway(cluster):
    cluster.shared_directory("/shared")
    return Gateway(cluster, "hdfs", proxy_users={"yarn": ["*"]})


@pytest.fixture(scope="module")
def private_gateway(cluster):
    return Gateway(cluster, "private", protection=["privacy"])


@pytest.fixture
def hadoop(tmp_path):
    """Returns a context manager that runs Hadoop's client with a token, and yields a function that sends it a command."""
    if not (TOOLS / "hadoop/jars").exists() or not shutil.which("javac"):
        pytest.skip("Hadoop is missing; run scripts/tools.sh hdfs")

    @contextmanager
    def start(gateway, token, properties=None):
        # The connection stays open, and a refused read is not repeated for long.
        timing = {"ipc.client.connection.maxidletime": "3600000", "dfs.client.retry.window.base": "1"}
        client = Hadoop(tmp_path / "hadoop", {"fs.defaultFS": f"hdfs://{gateway.address}", "dfs.replication": "1"} | timing | (properties or {}))
        client.compile(Path(__file__).parent / "java/TokenClient.java")
        environment = os.environ | {"HADOOP_TOKEN": token}
        command = client.command("-XX:TieredStopAtLevel=1", "TokenClient")
        with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as process:

            def send(line):
                process.stdin.write(f"{line}\n")
                return process.stdout.readline().strip()

            try:
                yield send
            finally:
                process.kill()

    return start


def test_login_serves_hadoop(cluster, issuer, gateway, hadoop, name):
    person = cluster.person().login(issuer, name)
    command = ["credentials", "--format=hadoop", f"--endpoint=https://{gateway.address}", f"--service={gateway.address}"]
    assert "name its authority with --ca-file" in person.attempt(*command).stderr
    with hadoop(gateway, person.run(*command, f"--ca-file={gateway.authority}").strip()) as send:
        assert [send(f"{action} /shared/{name}") for action in ("write", "owner")] == ["ok", name]


def test_hadoop_uses_a_token_until_its_user_is_signed_out(cluster, issuer, gateway, hadoop, name):
    path = f"/shared/{name}"
    with hadoop(gateway, gateway.token(issuer.token(name))) as send:
        assert [send(line) for line in (f"write {path}", f"open {path}", "read 1000000", f"owner {path}")] == ["ok", "ok", "ok", name]
        assert "Permission denied" in send("write /forbidden")

        cluster.run("admin", "user", "logout", name)
        wait_until("the open connection is refused", lambda: "was signed out" in send(f"owner {path}"), TIMEOUT)
        wait_until("the block token of the open file is refused", lambda: send("read 10").startswith("failed"), TIMEOUT)

        next_second()
        assert send(f"token {gateway.token(issuer.token(name))}") == "ok"
        assert [send(f"owner {path}"), send(f"open {path}"), send("read 10")] == [name, "ok", "ok"]


def test_token_of_one_gateway_encrypts_the_traffic_of_another(issuer, gateway, private_gateway, hadoop, name):
    path = f"/shared/{name}"
    properties = {"hadoop.rpc.protection": "privacy", "dfs.encrypt.data.transfer.cipher.suites": "AES/CTR/NoPadding"}
    with hadoop(private_gateway, gateway.token(issuer.token(name), private_gateway.address), properties) as send:
        assert [send(line) for line in (f"write {path}", f"open {path}", "read 1000000", f"owner {path}")] == ["ok", "ok", "ok", name]


def test_client_with_a_token_of_another_service_falls_back_to_its_name(cluster, issuer, gateway, hadoop, name):
    if os.geteuid() != 0:
        pytest.skip("the client claims the name of root")
    with hadoop(gateway, gateway.token(issuer.token(name), "127.0.0.1:1")) as send:
        assert [send("write /only-root"), send("owner /only-root")] == ["ok", "root"]
    assert cluster.run("fs", "cat", "/only-root").startswith("0123456789")


def test_redirect_carries_a_token_that_ends_with_its_user(cluster, issuer, gateway, name):
    location = gateway.request(f"/shared/{name}?op=CREATE", issuer.token(name), "PUT").headers["Location"]
    target = location.removeprefix(f"https://{gateway.address}/webhdfs/v1")
    assert gateway.request(target, method="PUT", body="content").status == 201
    assert gateway.request(f"/shared/{name}?op=GETFILESTATUS&user.name=hdfs").value["FileStatus"]["owner"] == name
    cluster.run("admin", "user", "logout", name)
    wait_until("the token has ended", lambda: not gateway.accepts(target.partition("&delegation=")[2]), TIMEOUT)


@pytest.mark.parametrize("commands", [["logout"], ["disable"], ["disable", "enable"], ["rm"]], ids="-".join)
def test_revocation_ends_the_tokens_of_one_user_at_all_gateways(cluster, issuer, gateway, private_gateway, name, commands):
    token, other = gateway.token(issuer.token(name)), gateway.token(issuer.token(f"{name}-other"))
    assert gateway.accepts(token) and private_gateway.accepts(token)
    for command in commands:
        cluster.run("admin", "user", command, name)
    # Other users are cached for 30 seconds.
    wait_until("the token has ended", lambda: not gateway.accepts(token) and not private_gateway.accepts(token), 20)
    assert gateway.accepts(other)


def test_token_does_not_pass_to_a_new_user_of_the_same_name(cluster, issuer, gateway, name):
    old = gateway.token(issuer.token(name))
    cluster.run("admin", "user", "rm", name)
    new = gateway.token(issuer.token(name, sub="successor"))
    assert gateway.accepts(new) and not gateway.accepts(old)


def test_token_is_renewed_and_cancelled_with_a_bearer_token_but_begets_no_other(issuer, gateway, name):
    bearer = issuer.token(name)
    token = gateway.token(bearer)
    assert "can be issued only" in gateway.refusal(f"/?op=GETDELEGATIONTOKEN&delegation={token}")
    assert gateway.request(f"/?op=RENEWDELEGATIONTOKEN&token={token}", bearer, "PUT").value["long"] > time.time() * 1000
    assert "not authorized" in gateway.refusal(f"/?op=CANCELDELEGATIONTOKEN&token={token}", issuer.token(f"{name}-other"), method="PUT")
    assert gateway.request(f"/?op=CANCELDELEGATIONTOKEN&token={token}", bearer, "PUT").status == 200
    assert not gateway.accepts(token)


def token_without_epoch(key, owner):
    """Returns a token as gateways of version 0.3.0 issue it."""

    def text(content):
        return bytes([len(content)]) + content

    now = int(time.time() * 1000)
    times = b"".join(b"\x8a" + value.to_bytes(6) for value in (now, now + 3_600_000))
    identifier = b"\0" + text(owner.encode()) + text(b"") + text(b"") + times + b"\x07\0"
    password = hmac.digest(key, b"delegation\0" + identifier, "sha256")
    return base64.urlsafe_b64encode(text(identifier) + text(password) + text(b"") + text(b"")).decode().rstrip("=")


def test_token_of_an_older_gateway_is_valid_until_a_sign_out(cluster, gateway, name):
    cluster.run("admin", "user", "add", name, "--uid=7001")
    token = token_without_epoch((cluster.root / "hdfs.key").read_bytes().strip(), name)
    assert gateway.accepts(token)
    cluster.run("admin", "user", "logout", name)
    wait_until("the token has ended", lambda: not gateway.accepts(token), TIMEOUT)


def test_wrong_bearer_tokens_are_refused_without_being_repeated(cluster, issuer, gateway, name):
    wrong = [issuer.token(name, aud="other"), issuer.token(name, iss="https://other.example"), issuer.token(name, lifetime=-3600)]
    wrong += [issuer.token(name, key=SigningKey("ES256")), issuer.token(name, header={"alg": "none"}), "rubbish" * 9, "x" * 20_000, "\xff" * 30, ""]
    for token in wrong:
        # The name would be accepted from this host.
        response = gateway.request(f"{HOME}&user.name=root", token)
        message = response.value["RemoteException"]["message"]
        assert (response.status, response.headers["WWW-Authenticate"]) == (401, 'Bearer error="invalid_token"'), message
        assert message.startswith("the bearer token is refused: ")
        assert not any(part in message + cluster.log("hdfs").read_text() for part in token.split(".") if part)
    assert gateway.request(HOME, issuer.token(name)).value == {"Path": f"/user/{name}"}


def test_bearer_token_needs_tls_and_the_setting(cluster, issuer, gateway, name):
    assert "needs TLS" in gateway.refusal(HOME, issuer.token(name), tls=False)
    without = Gateway(cluster, "without", sign_on=False)
    assert without.request(f"{HOME}&user.name=hdfs", issuer.token(name)).value == {"Path": "/user/hdfs"}
    assert cluster.attempt("admin", "user", "show", name).returncode != 0


def test_name_at_the_provider_grants_no_rights_of_the_settings(issuer, gateway, name):
    gateway.token(issuer.token(name))
    assert "reserved by superusers" in gateway.refusal(HOME, issuer.token("hdfs"))
    assert "not allowed to impersonate" in gateway.refusal(f"{HOME}&doas={name}", issuer.token("yarn"))


def test_attempts_of_an_address_are_limited(cluster):
    limited = Gateway(cluster, "limited")
    messages = []
    with closing(http.client.HTTPSConnection(limited.address, timeout=TIMEOUT, context=limited.context)) as connection:
        for _ in range(5 * SIGN_IN_BURST):
            connection.request("GET", f"/webhdfs/v1{HOME}", headers={"Authorization": "Bearer"})
            messages.append(json.load(connection.getresponse())["RemoteException"]["message"])
    admitted = sum(message.startswith("the bearer token is refused") for message in messages)
    assert SIGN_IN_BURST <= admitted < len(messages)
    assert admitted + sum(message.startswith("too many bearer tokens") for message in messages) == len(messages)


def test_groups_of_the_cluster_are_shown_and_accepted(issuer, gateway, name):
    path, bearer = f"/shared/{name}", issuer.token(name, groups=["hdfs-analysts"])
    gateway.token(issuer.token(f"{name}-other", groups=["hdfs-auditors"]))
    acl = f"user:{name}-other:r-x,group:hdfs-auditors:r--"
    for operation in ("MKDIRS", "SETOWNER&group=hdfs-analysts", f"MODIFYACLENTRIES&aclspec={acl}"):
        assert gateway.request(f"{path}?op={operation}", bearer, "PUT").status == 200, operation
    status = gateway.request(f"{path}?op=GETACLSTATUS&user.name=hdfs").value["AclStatus"]
    assert (status["owner"], status["group"]) == (name, "hdfs-analysts")
    assert set(acl.split(",")) <= set(status["entries"])
    assert "is unknown" in gateway.refusal(f"{path}?op=SETOWNER&group=missing", bearer, method="PUT")
