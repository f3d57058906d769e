"""`ashlar login` and `token_file`, with commands, mounts, NBD servers, gateways, mirrors and Python programs."""

import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import boto3
import nbd
import pytest
from harness import settings
from harness.deployment import Deployment
from harness.issuer import Reply, next_second
from harness.person import Person
from harness.wait import TIMEOUT, wait_until

ADVICE = "run ashlar login"
# Sessions must outlast the outages of a test on a slow machine.
SHORT_LOGINS = '[namenode]\nlogin_lifetime = "3s"\nsession_timeout = "5m"\n'
INTERPRETER = """
import sys
for line in sys.stdin:
    exec(eval(line))
    print("done", flush=True)
"""


@pytest.fixture(scope="module")
def cluster(start_cluster, issuer):
    started = start_cluster('[namenode]\nsession_timeout = "5m"\n' + issuer.provider())
    started.shared_directory("/home")
    return started


@pytest.fixture(scope="module")
def short(start_cluster, issuer):
    """Three namenodes, whose logins last for seconds."""
    started = start_cluster(SHORT_LOGINS + issuer.provider(), namenodes=3)
    started.shared_directory("/home")
    return started


class Program:
    """A Python process of a person. It keeps files of a mount out of this process, whose children would flush them."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        assert process.stdin
        assert process.stdout
        self.stdin = process.stdin
        self.stdout = process.stdout

    def start(self, code: str) -> None:
        print(repr(code), file=self.stdin, flush=True)

    def finish(self) -> None:
        assert self.stdout.readline() == "done\n"

    def run(self, code: str) -> None:
        self.start(code)
        self.finish()


@contextmanager
def program(person: Person) -> Iterator[Program]:
    process = subprocess.Popen([sys.executable, "-c", INTERPRETER], env=person.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    watchdog = threading.Timer(2 * TIMEOUT, process.kill)
    watchdog.start()
    try:
        yield Program(process)
    finally:
        watchdog.cancel()
        process.kill()


def login_file(person: Person) -> Path:
    [path] = person.state.glob("*.json")
    return path


def stored(person: Person) -> dict[str, Any]:
    return json.loads(login_file(person).read_text())


def wait_for_renewals(person: Person) -> None:
    """Waits until a login has been extended beyond its current end, and then once more."""
    for _ in range(2):
        end = stored(person)["expires_at_ms"]
        wait_until("the login is renewed", lambda end=end: stored(person)["renew_at_ms"] >= end and stored(person)["expires_at_ms"] > end, TIMEOUT)


def failure(person: Person, *arguments: str, status: int = 1) -> str:
    done = person.attempt(*arguments)
    assert done.returncode == status, done.stderr
    return done.stderr


def wait_for_log(cluster: Deployment, process: str, text: str) -> None:
    wait_until(f"{process} logs {text!r}", lambda: cluster.check() or text in cluster.log(process).read_text(), TIMEOUT)


def audit_entries(cluster: Deployment, **fields: str) -> list[dict[str, Any]]:
    lines = [line for log in cluster.root.glob("**/audit.log") for line in log.read_text().split("\n")[:-1]]
    return [entry for entry in map(json.loads, lines) if fields.items() <= entry.items()]


def owner(cluster: Deployment, path: str) -> int:
    return cluster.json("fs", "stat", path)[0]["uid"]


def is_locked(path: Path) -> bool:
    status = subprocess.run(["flock", "--nonblock", "--conflict-exit-code=9", path, "true"], check=False, timeout=TIMEOUT).returncode
    assert status in (0, 9)
    return status == 9


def trust_as_root(cluster: Deployment, name: str) -> None:
    if all(user["name"] != "root" for user in cluster.json("admin", "user", "ls")):
        cluster.run("admin", "user", "add", "root", "--uid=0")
    cluster.run("admin", "user", "trust", "root", "--provider=corp", f"--subject=sub-{name}")


def test_login_whoami_logout(cluster, issuer, name):
    person = cluster.person()
    assert ADVICE in failure(person, "fs", "ls", "/", status=2)
    done = person.attempt_login(issuer, name)
    identity = person.json("whoami")
    assert done.stdout == f"logged in as {name} (uid {identity['uid']})\n"
    assert f"{issuer.url}/activate" in done.stderr
    assert (identity["name"], identity["trusted"], identity["login"]["provider"], identity["login"]["subject"]) == (name, False, "corp", f"sub-{name}")
    assert f"login as corp:sub-{name}, until" in person.run("whoami")
    assert login_file(person).stat().st_mode & 0o777 == 0o600

    person.run("fs", "put", "-", f"/home/{name}", stdin="text")
    assert owner(cluster, f"/home/{name}") == identity["uid"]
    entry = wait_until("the file is audited", lambda: audit_entries(cluster, path=f"/home/{name}", result="ok", user=name), TIMEOUT)[0]
    assert entry["key"] == f"login:corp:sub-{name}"
    assert "denied" in failure(person, "fs", "mkdir", f"/{name}").lower()

    path = login_file(person)
    stolen = path.read_text()
    assert person.run("logout") == f"logged out {name}\n"
    assert (path.exists(), issuer.refresh_tokens(name)) == (False, [])
    assert person.run("logout") == "not logged in\n"
    path.touch(0o600)
    path.write_text(stolen)
    assert ADVICE in failure(person, "fs", "ls", "/")


def test_whoami_without_a_login(cluster, name):
    assert json.loads(cluster.run("whoami", "--json"))["trusted"]
    cluster.run("admin", "user", "add", name, "--uid=4321")
    person = cluster.person()
    person.config.unlink()
    key = cluster.json("admin", "key", "create", f"--user={name}", f"--client-file={person.config}")
    identity = person.json("whoami")
    assert (identity["name"], identity["uid"], identity["access_key"], identity["login"]) == (name, 4321, key["access_key"], None)
    assert "has [credentials]" in failure(person, "login", status=2)


def test_first_login_creates_the_configuration(cluster, issuer, name):
    person = cluster.person()
    expected = settings.read(person.config)
    del person.environment["ASHLAR_CONFIG"]
    addresses = f"--cluster={','.join(expected['namenodes'])}"
    assert "--cluster-key" in failure(person, "login", addresses, status=2)
    for _ in range(2):
        person.login(issuer, name, addresses, f"--cluster-key={expected['cluster_key']}")
        assert settings.read(person.home / ".config/ashlar/client.toml") == expected
    assert person.json("whoami")["name"] == name


def test_failed_login_stores_nothing(cluster, issuer):
    person = cluster.person()
    assert "use one of: corp" in failure(person, "login", "--provider=other")
    with person.start_login() as login:
        issuer.deny(login.user_code())
        assert "access_denied" in login.finish().stderr
    with person.start_login() as login:
        login.user_code()
        login.process.send_signal(signal.SIGINT)
        assert login.finish().returncode == 1
    assert "the cluster refuses the sign-in" in person.attempt_login(issuer, "mallory", aud="another").stderr
    assert not list(person.state.glob("*.json"))


def test_login_keeps_its_key_only_for_the_same_user(cluster, issuer, name):
    person = cluster.person().login(issuer, name)
    key = stored(person)["key"]
    assert stored(person.login(issuer, name))["key"] == key
    assert stored(person.login(issuer, f"{name}b"))["key"] != key
    login_file(person).write_text("{")
    assert ADVICE in failure(person, "whoami")
    assert person.login(issuer, name).json("whoami")["name"] == name


def test_concurrent_commands_spend_a_refresh_token_once(cluster, issuer, name):
    person = cluster.person().login(issuer, name)
    first = stored(person)
    person.make_due()
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: person.run("fs", "ls", "/"), range(8)))
    assert stored(person)["refresh_token"] != first["refresh_token"]
    assert [stored(person)["refresh_token"]] == issuer.refresh_tokens(name)
    assert stored(person)["key"] == first["key"]


def test_interrupted_command_stores_its_refresh_token(cluster, issuer, name, monkeypatch):
    person = cluster.person().login(issuer, name)
    person.make_due()
    exchange = issuer.routes["/token"]
    started = threading.Event()

    def interrupt_and_reply(form: dict[str, str]) -> Reply:
        started.wait(TIMEOUT)
        if form.get("refresh_token") != stored(person)["refresh_token"]:
            return exchange(form)
        reply = exchange(form)
        command.send_signal(signal.SIGINT)
        # A command that exits at once does so within this time.
        with pytest.raises(subprocess.TimeoutExpired):
            command.wait(0.5)
        return reply

    monkeypatch.setitem(issuer.routes, "/token", interrupt_and_reply)
    command = subprocess.Popen([person.ashlar, "fs", "ls", "/"], env=person.environment)
    started.set()
    command.wait(TIMEOUT)
    assert [stored(person)["refresh_token"]] == issuer.refresh_tokens(name)


def test_valid_login_outlasts_its_provider(cluster, issuer, name):
    person = cluster.person().login(issuer, name)
    person.make_due()
    with issuer.outage():
        wait_until("the renewal is postponed", lambda: person.run("whoami") and stored(person)["renew_at_ms"], TIMEOUT)
        assert "unreachable" in failure(cluster.person(), "login")
    issuer.revoke(name)
    person.make_due()
    wait_until("the refresh token is dropped", lambda: person.run("whoami") and stored(person)["refresh_token"] is None, TIMEOUT)
    person.run("fs", "ls", "/")


def test_expired_login_is_renewed_or_names_the_remedy(short, issuer, name):
    person = short.person().login(issuer, name)
    with issuer.outage():
        message = wait_until("the login expires", lambda: person.attempt("fs", "ls", "/").stderr, TIMEOUT)
        assert "unreachable" in message
    assert person.json("whoami")["name"] == name
    issuer.revoke(name)
    assert ADVICE in wait_until("the login expires", lambda: person.attempt("fs", "ls", "/").stderr, TIMEOUT)


@pytest.mark.usefixtures("fuse")
def test_mount_keeps_its_lock_across_renewals_failover_and_expiry(short, issuer, name):
    person = short.person().login(issuer, name)
    point = short.mount_as(person)
    observer = short.mount_as(short.pod(issuer.token(name))) / "home" / name
    with program(person) as holder:
        holder.run(f"import fcntl, os; file = os.open('{point}/home/{name}', os.O_CREAT | os.O_WRONLY); fcntl.flock(file, fcntl.LOCK_EX)")
        holder.run("os.write(file, b'a')")
        wait_for_renewals(person)
        short.restart(short.leader())
        holder.run("os.write(file, b'b')")
        wait_for_renewals(person)
        with issuer.outage():
            wait_for_log(short, point.name, "has expired, and provider")
        holder.run("os.write(file, b'c'); os.fsync(file)")
        assert is_locked(observer)
    assert short.run("fs", "cat", f"/home/{name}") == "abc"
    assert "session has expired" not in short.log(point.name).read_text()
    wait_until("the lock is released", lambda: not is_locked(observer), TIMEOUT)
    short.kill(point.name, observer.parents[1].name)


@pytest.mark.usefixtures("fuse")
@pytest.mark.parametrize("ending", ["admin logout", "disable", "logout"])
def test_new_login_revives_a_mount_with_its_writes(cluster, issuer, name, ending):
    person = cluster.person().login(issuer, name)
    point = cluster.mount_as(person)
    with program(person) as holder:
        holder.run(f"import os; file = os.open('{point}/home/{name}', os.O_CREAT | os.O_WRONLY); os.write(file, b'kept')")
        if ending == "logout":
            person.run("logout")
        else:
            cluster.run("admin", "user", ending.removeprefix("admin "), name)
        wait_for_log(cluster, point.name, ADVICE)
        for command in (["fs", "ls", "/"], ["admin", "status"]):
            assert ADVICE in failure(person, *command, status=2 if ending == "logout" else 1)
        holder.start("os.fsync(file)")
        if ending == "disable":
            assert person.attempt_login(issuer, name).returncode == 1
            cluster.run("admin", "user", "enable", name)
        next_second()
        person.login(issuer, name)
        holder.finish()
    assert cluster.run("fs", "cat", f"/home/{name}") == "kept"
    cluster.kill(point.name)


@pytest.mark.usefixtures("fuse")
def test_background_mount_rereads_a_relative_token_file(short, issuer, name):
    trust_as_root(short, name)
    pod = short.pod(issuer.token(name))
    settings.write(pod.config, settings.read(pod.config), {"credentials": {"token_file": "token"}})
    point = pod.home / "mount"
    point.mkdir()
    log = short.log(name)
    command = [pod.ashlar, "mount", "--config=client.toml", "-o", "allow_other", f"--log-file={log}", point]
    subprocess.run(command, cwd=pod.home, env=pod.environment, check=True, timeout=TIMEOUT)
    try:
        pod.write_token(issuer.token(name, lifetime=-3600))
        wait_for_log(short, name, "expired")
        pod.write_token(issuer.token(name))
        subprocess.run(["mkdir", point / "home" / name], user=4242, group=4242, check=True, timeout=TIMEOUT)
        assert owner(short, f"/home/{name}") == 4242
    finally:
        subprocess.run(["umount", "--lazy", point], check=True)


@pytest.mark.usefixtures("fuse")
def test_restarted_mount_ends_the_session_of_its_earlier_key(cluster, issuer, name):
    pod = cluster.pod(issuer.token(name))
    point = cluster.mount_as(pod)
    path = point / "home" / name
    with program(pod) as holder:
        holder.run(f"import fcntl, os; file = os.open('{path}', os.O_CREAT | os.O_WRONLY); fcntl.flock(file, fcntl.LOCK_EX)")
        assert is_locked(path)
        cluster.kill(point.name)
        subprocess.run(["umount", "--lazy", point], check=True)
        cluster.spawn(name, "mount", "--foreground", str(point), environment=pod.environment)
        wait_for_log(cluster, name, "mounted on")
        wait_until("the lock is released", lambda: not is_locked(path), TIMEOUT)
    cluster.kill(name)


def test_nbd_server_keeps_its_disk_across_renewals(short, issuer, name):
    person = short.person().login(issuer, name)
    disk = f"/home/{name}"
    person.run("fs", "truncate", "--size=1MiB", disk)
    short.spawn(name, "nbd", disk, f"--listen={person.home}/s", environment=person.environment)
    wait_for_log(short, name, "is ready on")
    client = nbd.NBD()
    client.connect_unix(f"{person.home}/s")
    client.pwrite(b"a" * 4096, 0)
    wait_for_renewals(person)
    client.pwrite(b"b" * 4096, 4096)
    client.flush()
    assert "lock" in failure(person, "nbd", disk, f"--listen={person.home}/t")
    assert person.run("fs", "cat", disk)[:8192] == "a" * 4096 + "b" * 4096
    short.kill(name)


@pytest.mark.usefixtures("wheel")
@pytest.mark.parametrize("source", ["login", "token_file"])
def test_python_forks_and_pickles_across_renewals(short, issuer, name, source):
    person = short.person().login(issuer, name) if source == "login" else short.pod(issuer.token(name))
    with program(person) as python:
        python.run(f"import ashlar, multiprocessing, pickle; fs = ashlar.AshlarFileSystem(); file = fs.open('/home/{name}', 'ab'); file.write(b'a')")
        python.run("file.flush(); stop = multiprocessing.Event()")
        python.run(f"def work(number):\n while True:\n  fs.pipe(f'/home/{name}-{{number}}', b'x')\n  if stop.wait(0.2): break")
        python.run("children = [multiprocessing.get_context('fork').Process(target=work, args=[n], daemon=True) for n in range(3)]")
        python.run("for child in children: child.start()")
        if source == "login":
            wait_for_renewals(person)
        else:
            wait_until("the logins are renewed", lambda: len(audit_entries(short, operation="SignIn", user=name)) >= 16, TIMEOUT)
        python.run("stop.set()\nfor child in children: child.join(); assert child.exitcode == 0")
        python.run(f"file.write(b'b'); file.close(); assert pickle.loads(pickle.dumps(fs)).cat('/home/{name}') == b'ab'")
        python.run(f"with open('{person.home}/pickle', 'wb') as output: pickle.dump(fs, output)")
    secrets = [stored(person)["key"], stored(person)["refresh_token"]] if source == "login" else [person.token_file.read_text()]
    assert not any(secret.encode() in (person.home / "pickle").read_bytes() for secret in secrets)
    assert owner(short, f"/home/{name}-2") == person.json("whoami")["uid"]


def test_token_file_signs_in_and_leaves_no_files(cluster, issuer, name):
    pod = cluster.pod(f"\ufeff{issuer.token(name)}\r\n")
    pod.token_file.chmod(0o644)
    identity = pod.json("whoami")
    pod.run("fs", "mkdir", f"/home/{name}")
    pod.run("admin", "check-config")
    assert owner(cluster, f"/home/{name}") == identity["uid"]
    assert sorted(path.name for path in pod.home.iterdir()) == ["client.toml", "token"]
    cluster.run("admin", "user", "logout", name)
    assert "token_file" in failure(pod, "fs", "ls", "/")
    next_second()
    pod.write_token(issuer.token(name))
    pod.run("fs", "ls", "/")


def test_rubbish_token_files_are_refused(cluster, issuer, name):
    pod = cluster.pod("")
    expired = issuer.token(name, lifetime=-3600)
    for token, reason in [("", "empty"), ("s3cret", "not a signed"), ("\0" * 9, "token_file"), ("a" * (1 << 20), "16 KiB"), (expired, "expired")]:
        pod.write_token(token)
        for command in (["fs", "ls", "/"], ["admin", "raft", "status"]):
            output = failure(pod, *command)
            assert reason in output
            assert not token or token[-40:] not in output
    pod.token_file.unlink()
    assert "no such file" in failure(pod, "fs", "ls", "/")
    os.mkfifo(pod.token_file)
    assert "not a regular file" in failure(pod, "fs", "ls", "/")


def test_gateway_runs_with_a_token_of_root(short, issuer, name):
    trust_as_root(short, name)
    pod = short.pod(issuer.token(name))
    pod.run("admin", "session", "ls")
    url = short.start_s3({"credentials": {"key_file": None, "token_file": pod.token_file}})
    short.run("admin", "user", "add", name, "--uid=4343")
    key_id, secret = short.access_key(name)
    s3 = boto3.client("s3", endpoint_url=url, aws_access_key_id=key_id, aws_secret_access_key=secret, region_name="us-east-1")
    s3.create_bucket(Bucket=name)
    expected = len(audit_entries(short, operation="SignIn", user="root")) + 3
    wait_until("the gateway renews", lambda: len(audit_entries(short, operation="SignIn", user="root")) >= expected, TIMEOUT)
    s3.put_object(Bucket=name, Key="key", Body=b"text")
    assert owner(short, f"/s3/{name}/key") == 4343
    short.kill("s3")


def test_mirror_signs_in_to_both_clusters_and_warns_of_ids(cluster, short, issuer, name):
    for deployment, user in [(cluster, "ann"), (short, "ben")]:
        trust_as_root(deployment, name)
        deployment.run("admin", "user", "add", user, "--uid=1001")
    source = cluster.person().login(issuer, name)
    target = short.pod(issuer.token(name))
    source.run("fs", "mkdir", f"/{name}")
    source.run("fs", "put", "-", f"/{name}/file", stdin="text")
    done = source.attempt("mirror", f"/{name}", f"--to={target.config}:/{name}")
    assert done.returncode == 0, done.stderr
    assert "uid 1001 is ann in the source and ben in the target" in done.stderr
    assert "ashlar admin user export" in done.stderr
    assert short.run("fs", "cat", f"/{name}/file") == "text"
