"""Accounts over time: changed settings, namesakes, standby clusters, and the mount of a person."""

import json
import os
import time

import pytest
from harness import settings
from harness.commands import run, run_as
from harness.issuer import next_second
from harness.wait import wait_until
from slapd import Slapd, user_dn, user_entry

SUPERGROUP = 900


def groups_of(cluster, name):
    return cluster.json("admin", "user", "show", name)["groups"]


def replace_providers(cluster, providers, *namenodes):
    """Restarts namenodes, by default all, with these sections `[[namenode.oidc]]`."""
    for namenode in namenodes or cluster.namenodes:
        table = settings.read(cluster.config_file(namenode))
        table["namenode"].pop("oidc", None)
        settings.write(cluster.config_file(namenode), table, providers)
        cluster.restart(namenode)


def audited(cluster, operation):
    """Returns the users in the audit log's entries for an operation, each with its groups."""
    entries = map(json.loads, (cluster.root / "nn1/audit.log").read_text().split("\n")[:-1])
    return {entry["path"]: entry.get("to") for entry in entries if entry["operation"] == operation}


def test_rights_end_with_their_setting_once_the_namenodes_agree(start_cluster, issuer):
    cluster = start_cluster(issuer.provider(admin_group="admins"), namenodes=3)
    cluster.run("admin", "supergroup", str(SUPERGROUP))
    ann = cluster.person().login(issuer, "ann", groups=["admins"])
    [_, own_group] = groups_of(cluster, "ann")
    replace_providers(cluster, issuer.provider(), "nn1", "nn2")
    cluster.run("admin", "raft", "transfer", "1")
    wait_until("the leader waits for nn3", lambda: "outdated rights are kept" in cluster.log("nn1").read_text())
    assert groups_of(cluster, "ann") == [SUPERGROUP, own_group]

    replace_providers(cluster, issuer.provider(), "nn3")
    wait_until("the supergroup is withdrawn", lambda: groups_of(cluster, "ann") == [own_group])
    ann.run("whoami")
    replace_providers(cluster, "")
    wait_until("the login has ended", lambda: ann.attempt("whoami").returncode != 0)
    assert groups_of(cluster, "ann") == []
    cluster.kill(*cluster.processes)


def test_imported_superuser_is_named_until_an_operator_decides(start_cluster, issuer):
    primary, standby = start_cluster(issuer.provider(admin_group="admins")), start_cluster(issuer.provider())
    for cluster in (primary, standby):
        cluster.run("admin", "supergroup", str(SUPERGROUP))
    primary.pod(issuer.token("ann", groups=["admins"])).run("whoami")
    assert standby.attempt("admin", "user", "import", "-", stdin=primary.run("admin", "user", "export")).returncode == 0
    standby.restart()
    standby.wait_for_finding("identity-provider", "no admin_group explains the rights of 1 superuser (ann)")
    standby.run("admin", "user", "set", "ann", f"--groups={SUPERGROUP}")
    assert standby.findings("identity-provider") == []

    later = [cluster.pod(issuer.token(name)).json("whoami")["uid"] for cluster, name in ((primary, "bea"), (standby, "carl"))]
    assert abs(later[0] - later[1]) > 1_000_000
    primary.run("admin", "user", "disable", "ann")
    done = standby.attempt("admin", "user", "import", "-", stdin=primary.run("admin", "user", "export"))
    assert (done.returncode, "user ann has other groups in this cluster" in done.stderr) == (0, True), done.stderr
    next_second()
    assert "is disabled" in standby.pod(issuer.token("ann")).attempt("whoami").stderr
    for cluster in (primary, standby):
        cluster.kill(*cluster.processes)


def test_person_and_operator_learn_of_missing_groups(cluster, issuer, name):
    person = cluster.person().login(issuer, name, groups=["eng"])
    known = groups_of(cluster, name)
    for claims, warning, finding in [
        ({"_claim_names": {"groups": "elsewhere"}}, "does not list your groups", "do not list their groups"),
        ({"groups": ["eng", "\x1b" * 50]}, r"you lack the group \u{1b}", "cannot be stored"),
    ]:
        done = person.attempt_login(issuer, name, **claims)
        assert (done.returncode, warning in done.stderr, groups_of(cluster, name)) == (0, True, known), done.stderr
        assert name in cluster.wait_for_finding("identity-provider", finding)["what"]
    person.login(issuer, name, groups=["eng"])
    assert cluster.findings("identity-provider") == []


def test_first_sign_in_gets_only_its_own_user_of_the_directory(start_cluster, issuer):
    with Slapd("".join(user_entry(name, 2001 + number, 3000) for number, name in enumerate(["ann", "bob", "eve"]))) as ldap:
        cluster = start_cluster(issuer.provider())
        cluster.pod(issuer.token("early", groups=["eng"])).run("whoami")
        cluster.configure(ldap.settings(refresh_interval="1h", providers=["other"]))
        cluster.restart()
        cluster.wait_for_finding("identity-provider", 'admits the provider "other"')
        assert "not among the providers" in cluster.pod(issuer.token("ann")).attempt("whoami").stderr
        cluster.pod(issuer.token("early")).run("whoami")
        assert groups_of(cluster, "early") == []

        cluster.configure(ldap.settings(refresh_interval="1h", providers=["corp"]))
        cluster.restart()
        for name in ("ann", "bob", "eve"):
            groups_of(cluster, name)
        wait_until("the imports are audited", lambda: audited(cluster, "SyncUser") == dict.fromkeys(("ann", "bob", "eve"), "groups 3000"))
        ldap.replace(user_dn("ann"), "uidNumber", 2777)
        ldap.delete(user_dn("bob"))
        assert "may be that of another person" in cluster.pod(issuer.token("ann")).attempt("whoami").stderr
        assert "no usable entry" in cluster.pod(issuer.token("bob")).attempt("whoami").stderr
        assert cluster.pod(issuer.token("eve")).json("whoami")["uid"] == 2003
        cluster.kill(*cluster.processes)


def test_safe_mode_admits_known_users_and_revokes_them(cluster, issuer, name):
    known = cluster.pod(issuer.token(name))
    known.run("whoami")
    cluster.run("admin", "safemode", "enter")
    try:
        known.run("whoami")
        assert "safe mode" in cluster.person().attempt_login(issuer, f"{name}b").stderr
        cluster.run("admin", "user", "distrust", name, "--provider=corp", f"--subject=sub-{name}")
    finally:
        cluster.run("admin", "safemode", "leave")
    assert "is distrusted" in known.attempt("whoami").stderr


def test_ambiguous_name_is_reported(cluster, issuer, name):
    cluster.pod(issuer.token(name, groups=["staff"])).run("whoami")
    [gid] = groups_of(cluster, name)
    cluster.run("fs", "touch", f"/{name}")
    assert f"repeat the command with {gid}" in cluster.attempt("fs", "chown", "root:staff", f"/{name}").stderr
    assert cluster.attempt("fs", "chown", f"root:{gid}", f"/{name}").stderr == ""


def test_login_survives_a_slow_refresh_without_an_id_token(cluster, issuer, name, monkeypatch):
    person = cluster.person().login(issuer, name)
    exchange = issuer.routes["/token"]

    def slow_and_incomplete(form):
        reply = exchange(form)
        del reply.body["id_token"]
        # Longer than the timeout of other requests to a provider.
        time.sleep(6)
        return reply

    [file] = person.state.glob("*.json")
    person.make_due()
    monkeypatch.setitem(issuer.routes, "/token", slow_and_incomplete)
    person.run("fs", "ls", "/")
    [valid] = issuer.refresh_tokens(name)
    assert valid in file.read_text()


@pytest.mark.usefixtures("fuse")
def test_own_mount_maps_acls_and_protects_read_only_files(cluster, issuer, name):
    person = cluster.person().login(issuer, name)
    path = f"{cluster.shared_directory('/home')}/{name}"
    person.run("fs", "put", "-", path, stdin="precious")
    person.run("fs", "setfacl", "-m", "group:0:w", path)
    point = cluster.mount_as(person)
    file = point / path[1:]
    run("setfacl", "-m", "group:0:r", file)
    assert {"group:0:r--", "group:4294967293:-w-"} <= set(run("getfacl", "--numeric", "--absolute-names", file).split())
    assert {f"group:{name}:r--", "group:root:-w-"} <= set(person.run("fs", "getfacl", path).split())

    file.chmod(0o444)
    for _ in range(10):
        assert file.read_text() == "precious"
        with pytest.raises(PermissionError):
            os.truncate(file, 0)
    cluster.kill(point.name)


@pytest.mark.usefixtures("fuse")
def test_shared_mount_refuses_a_disabled_user_alone(cluster):
    host = cluster.person()
    host.config.unlink()
    cluster.run("admin", "key", "create", "--user=65534", "--acts-for=1000-59999", f"--client-file={host.config}")
    users = {"leaver": 2001, "colleague": 2002}
    for name, uid in users.items():
        cluster.run("admin", "user", "add", name, f"--uid={uid}")
    cluster.shared_directory("/scratch")
    point = cluster.mount_as(host, "-o", "allow_other")

    def can_write(uid, file):
        return run_as(uid, [], f"echo text >{uid}-{file}", point / "scratch").returncode == 0

    assert [can_write(uid, "first") for uid in users.values()] == [True, True]
    cluster.run("admin", "user", "disable", "leaver")
    assert [can_write(uid, file) for file in ("first", "second") for uid in users.values()] == [False, True, False, True]
    cluster.run("admin", "user", "enable", "leaver")
    assert can_write(users["leaver"], "third")
    cluster.kill(point.name)
