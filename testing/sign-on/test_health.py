"""The namenodes' side of single sign-on: refusals, the audit log, safe mode, restarts, and what `status`, `doctor` and the metrics report."""

import json
import time

import pytest
from harness import settings
from harness.issuer import Issuer
from harness.wait import TIMEOUT, wait_until

FAILING = 'ashlar_namenode_provider_failing{provider="corp"}'


def audit_entry(cluster, **fields):
    def find():
        lines = (cluster.root / "nn1/audit.log").read_text().split("\n")[:-1]
        return [entry for entry in map(json.loads, lines) if fields.items() <= entry.items()]

    return wait_until(f"the audit log has {fields}", find, TIMEOUT)[-1]


def test_outage_of_a_provider_is_reported_and_its_last_keys_serve(cluster, issuer, name):
    cluster.pod(issuer.token(name)).run("whoami")
    with issuer.outage():
        finding = cluster.wait_for_finding("identity-provider")
        assert finding["severity"] == "notice"
        assert "notice: the leader cannot load the keys of provider corp" in cluster.attempt("admin", "status").stdout
        assert cluster.metrics()[FAILING] == 1
        assert name in cluster.pod(issuer.token(name)).run("whoami")
    cluster.wait_for_no_finding("identity-provider")
    assert cluster.metrics()[FAILING] == 0


def test_keys_and_logins_work_after_a_restart_during_an_outage(cluster, issuer, name):
    person = cluster.person().login(issuer, name)
    with issuer.outage():
        cluster.restart()
        assert "its tokens are refused" in cluster.wait_for_finding("identity-provider")["explains"][0]
        cluster.run("fs", "ls", "/")
        person.run("fs", "ls", "/")
    cluster.wait_for_no_finding("identity-provider")
    cluster.pod(issuer.token(name)).run("fs", "ls", "/")


def test_wrong_clock_of_a_provider_is_reported(cluster, issuer):
    issuer.date_offset = 600
    try:
        assert "s ahead of the leader's" in cluster.wait_for_finding("clock-skew")["what"]
        assert cluster.metrics()['ashlar_namenode_provider_clock_offset_seconds{provider="corp"}'] > 500
    finally:
        issuer.date_offset = 0
    cluster.wait_for_no_finding("clock-skew")


@pytest.mark.parametrize(
    ("changes", "result"),
    [
        ({"iss": "https://other.example"}, "invalid_token"),
        ({"aud": "other"}, "invalid_token"),
        ({"header": {"alg": "none"}}, "invalid_token"),
        ({"lifetime": -3600}, "expired_token"),
        ({"preferred_username": "root"}, "denied"),
        ({"preferred_username": "daemon"}, "denied"),
        ({"preferred_username": "a\x1b[2J*)(uid=*"}, "denied"),
    ],
)
def test_bad_token_is_refused_and_counted(cluster, issuer, name, changes, result):
    series = f'ashlar_namenode_sign_ins_total{{result="{result}"}}'
    before = cluster.metrics().get(series, 0)
    token = issuer.token(name, **changes)
    done = cluster.pod(token).attempt("fs", "ls", "/")
    assert done.returncode != 0
    assert token.split(".")[1] not in done.stderr
    assert "\x1b" not in done.stderr
    assert cluster.metrics()[series] > before
    assert name not in cluster.run("admin", "user", "ls")


def test_audit_log_names_the_person(cluster, issuer, name):
    path = f"{cluster.shared_directory('/audited')}/{name}"
    cluster.pod(issuer.token(name)).run("fs", "mkdir", path)
    assert audit_entry(cluster, operation="SignIn", user=name)["path"] == f"corp:sub-{name}"
    entry = audit_entry(cluster, operation="Mkdir", path=path)
    assert (entry["user"], entry["key"]) == (name, f"login:corp:sub-{name}")


def test_advice_for_a_taken_name_works(cluster, issuer, name):
    cluster.run("admin", "user", "add", name, "--uid=4321")
    pod = cluster.pod(issuer.token(name))
    command = f"admin user trust {name} --provider corp --subject sub-{name}"
    assert f"ashlar {command}" in pod.attempt("whoami").stderr
    cluster.run(*command.split())
    assert "4321" in pod.run("whoami")


def test_safe_mode_allows_signing_in_and_locking_out(cluster, issuer, name):
    pod = cluster.pod(issuer.token(name, iat=int(time.time()) - 1))
    pod.run("whoami")
    cluster.run("admin", "safemode", "enter")
    try:
        pod.run("fs", "ls", "/")
        cluster.run("admin", "user", "logout", name)
        assert "signed out" in pod.attempt("fs", "ls", "/").stderr
        cluster.run("admin", "user", "disable", name)
        assert "safe mode" in cluster.attempt("admin", "user", "enable", name).stderr
    finally:
        cluster.run("admin", "safemode", "leave")


def test_people_and_pods_follow_a_new_cluster_key(start_cluster, issuer, name):
    cluster = start_cluster(issuer.provider())
    person = cluster.person().login(issuer, name)
    pod = cluster.pod(issuer.token(name))
    new_key = cluster.root / "new.key"
    cluster.run("admin", "cluster-key", "create", new_key)
    cluster.run("admin", "cluster-key", "install", new_key, cluster.config_file("nn1"), cluster.root / "client.toml")
    cluster.restart()
    person.run("fs", "ls", "/")
    public_key = settings.read(cluster.root / "client.toml")["cluster_key"]
    cluster.run("admin", "cluster-key", "install", public_key, person.config, pod.config)
    assert settings.read(pod.config)["cluster_key"] == public_key
    pod.run("fs", "ls", "/")
    person.login(issuer, name).run("fs", "ls", "/")


def test_check_config_reads_the_files_of_a_provider(cluster, issuer):
    config = cluster.root / "checked.toml"
    settings.write(config, settings.read(cluster.config_file("nn1")), issuer.provider(issuer="https://id.example", ca_file="missing.pem"))
    done = cluster.attempt("admin", "check-config", config)
    assert done.returncode == 2
    assert "missing.pem" in done.stderr


def test_added_namenode_inherits_the_providers_with_their_files(start_cluster, issuer):
    keys = issuer.jwks_file()
    cluster = start_cluster(issuer.provider(jwks_file=keys))
    added = cluster.directory / "added"
    seed = settings.read(cluster.root / "client.toml")["namenodes"][0]
    cluster.run("init", added, f"--join={seed}", f"--config={cluster.root}/client.toml")
    [config] = added.glob("node-*.toml")
    assert settings.read(config)["namenode"]["oidc"][0]["jwks_file"] == str(keys)
    cluster.run("admin", "check-config", config)


def test_admin_group_without_a_supergroup_is_reported(start_cluster, issuer, name):
    cluster = start_cluster(issuer.provider(admin_group="admins"))
    admin = cluster.pod(issuer.token(name, groups=["admins"]))
    assert admin.attempt("fs", "mkdir", "/top").returncode == 1
    assert "has no supergroup" in cluster.wait_for_finding("identity-provider")["what"]
    cluster.run("admin", "supergroup", "600")
    cluster.wait_for_no_finding("identity-provider")
    admin.run("fs", "mkdir", "/top")


def test_new_leader_verifies_tokens_during_an_outage(start_cluster, name):
    with Issuer() as issuer:
        cluster = start_cluster(issuer.provider(), namenodes=3)
        wait_until("every namenode has loaded the keys", lambda: issuer.requests["/jwks"] >= 3, TIMEOUT)
        user = cluster.pod(issuer.token(name)).run("whoami").splitlines()[0]
        with issuer.outage():
            cluster.kill(cluster.leader())
            cluster.run("fs", "mkdir", "/elected")
            assert cluster.pod(issuer.token(name)).run("whoami").splitlines()[0] == user
