"""The management of named keys, with master keys in files."""

import errno
import json
import os
import secrets
import shutil

import boto3
import pytest
from harness import settings
from harness.disk_search import search
from harness.wait import TIMEOUT, wait_until
from keyed_cluster import key_file, write_secret

ENCRYPTION = ("admin", "encryption")


@pytest.fixture
def master(tmp_path):
    return key_file(tmp_path / "master.key")


@pytest.fixture
def cluster(start_cluster, master):
    """One namenode, with the key `k` and samples in `/k`."""
    started = start_cluster(master | {"refresh_interval": "200ms"})
    started.fill("k")
    return started


def test_key_is_rotated_disabled_and_destroyed(cluster):
    assert "version 2" in cluster.encryption("rotate", "k")
    cluster.write_samples("/k/new-")
    cluster.encryption("allow", "k", "--allow-user", "root", "--allow-group", "77")
    keys = cluster.named_keys()
    assert (keys["k"]["uids"], keys["k"]["gids"], keys["k"]["everyone"], keys["s3"]["everyone"]) == ([0], [77], False, True)
    assert "superusers, user root, group " in cluster.encryption("ls")
    for arguments, message in [(["create", "k"], "exists"), (["create", "a b"], "invalid name"), (["rotate", "x"], "unknown")]:
        assert message in cluster.refusal(*ENCRYPTION, *arguments)
    assert "disable it first" in cluster.refusal(*ENCRYPTION, "destroy", "k", "--yes")

    cluster.run("admin", "safemode", "enter")
    cluster.encryption("disable", "k")
    assert "safe mode" in cluster.refusal(*ENCRYPTION, "destroy", "k", "--yes")
    cluster.run("admin", "safemode", "leave")
    cluster.check_refused("/k/", "disabled")
    wait_until("status names the key", lambda: "notice: encryption keys are disabled: k" in cluster.attempt("admin", "status").stdout, TIMEOUT)
    cluster.wait_for_gauges(disabled_keys=1)
    unconfirmed = cluster.refusal(*ENCRYPTION, "destroy", "k")
    assert "4 files, 1 directory" in unconfirmed and "add --yes" in unconfirmed
    cluster.encryption("enable", "k")
    cluster.check_samples("/k/")
    cluster.check_samples("/k/new-")

    cluster.encryption("disable", "k")
    cluster.encryption("destroy", "k", "--yes")
    cluster.check_refused("/k/", "destroyed")
    for command in ("enable", "rotate"):
        assert "destroyed" in cluster.refusal(*ENCRYPTION, command, "k")
    assert cluster.named_keys()["k"]["master_keys"] == []
    cluster.encryption("create", "k")
    cluster.check_refused("/k/", "k~2 is destroyed")
    cluster.run("admin", "policy", "set", "key", "k", "--path", "/k")
    cluster.write_samples("/k/again-")
    cluster.check_samples("/k/again-")
    operations = [json.dumps(f"{verb}EncryptionKey") for verb in ("Create", "Rotate", "Allow", "Disable", "Enable", "Destroy")]
    wait_until("all changes are audited", lambda: all(name in (cluster.root / "nn1/audit.log").read_text() for name in operations), TIMEOUT)


@pytest.mark.skipif(os.geteuid() != 0 or not os.path.exists("/dev/fuse"), reason="a mount needs root and /dev/fuse")
def test_disabling_stops_a_mount_that_defers_changes(cluster):
    directory = cluster.mount() / "k/deferred"
    directory.mkdir()

    def create():
        try:
            (directory / secrets.token_hex(8)).touch()
        except OSError as error:
            return error.errno

    deferred = 'ashlar_namenode_operations_total{operation="Delegate",result="ok"}'
    assert wait_until("the directory is delegated", lambda: create() or deferred in cluster.metrics(), TIMEOUT) is True
    cluster.encryption("disable", "k")
    assert wait_until("the mount refuses new files", create, TIMEOUT) == errno.ENOKEY


def test_policy_is_set_shown_and_unset(cluster):
    def shown(*arguments):
        return [(policy["value"], policy.get("from")) for policy in cluster.json("admin", "policy", "ls", *arguments) if policy["name"] == "key"]

    assert (shown(), shown("--path", "/k")) == ([], [("k", "/k")])
    for name in ("", "missing"):
        cluster.refusal("admin", "policy", "set", "key", name, "--path", "/k")
    cluster.run("admin", "policy", "set", "key", "s3")
    assert "inherits s3 from /" in cluster.run("admin", "policy", "unset", "key", "--path", "/k")
    assert (shown(), shown("--path", "/k")) == ([("s3", None)], [("s3", "/")])
    assert "not encrypted" in cluster.run("admin", "policy", "unset", "key")


def test_object_lock_prevents_destruction(cluster):
    access, secret = cluster.access_key("root")
    s3 = boto3.client("s3", "us-east-1", endpoint_url=cluster.start_s3(), aws_access_key_id=access, aws_secret_access_key=secret)
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    cluster.create_encrypted_directory("/s3/locked", "k")
    s3.put_object(Bucket="locked", Key="o", Body=b"retained", ObjectLockLegalHoldStatus="ON")
    cluster.encryption("disable", "k")
    assert "object lock retains 1 version" in cluster.refusal(*ENCRYPTION, "destroy", "k", "--yes")
    cluster.encryption("enable", "k")
    s3.put_object_legal_hold(Bucket="locked", Key="o", LegalHold={"Status": "OFF"})
    cluster.encryption("disable", "k")
    cluster.encryption("destroy", "k", "--yes")


def test_wrong_or_missing_master_key_is_named(cluster, master):
    [name] = cluster.master_keys()
    path = master["master_key_file"]
    original = path.read_text()
    cluster.wait_for_finding("master-key-file", "same device")
    write_secret(path, "my password")
    cluster.wait_for_finding("master-key-file", "has changed")
    cluster.check_samples("/k/")
    cluster.kill("nn1")
    for command in (["admin", "check-config"], ["namenode", "--config"]):
        message = cluster.refusal(*command, cluster.config_file("nn1"))
        assert "is not a master key" in message and "my password" not in message

    for encryption, found in [(key_file(path), str(path)), (None, "has none")]:
        cluster.restart_with(encryption)
        assert found in cluster.wait_for_finding("unavailable-key", f"{name} is needed")["what"]
        wait_until("the datanode is back", lambda: cluster.status()["datanodes"]["alive"] == 1, TIMEOUT)
        assert cluster.status()["health"] == "unavailable"
        cluster.check_refused("/k/", "unavailable")
        for arguments in (["create", "other"], ["rewrap"]):
            assert name in cluster.refusal(*ENCRYPTION, *arguments)
    write_secret(path, original)
    cluster.restart_with(master)
    cluster.check_samples("/k/")


def test_every_running_namenode_must_unwrap(start_cluster, master, tmp_path):
    cluster = start_cluster(master, namenodes=3)
    cluster.fill("k")
    old_names = cluster.master_keys()
    new = key_file(tmp_path / "new.key")
    cluster.restart_with(new | {"previous": [master]}, "nn1", "nn2")
    cluster.start()
    cluster.run("admin", "raft", "transfer", "1")
    before = cluster.named_keys()
    for arguments in (["create", "other"], ["rotate", "k"], ["rewrap"]):
        assert "namenode 3 cannot unwrap" in cluster.refusal(*ENCRYPTION, *arguments)
    assert cluster.named_keys() == before

    cluster.kill("nn3")
    for arguments in (["rotate", "k"], ["rewrap"]):
        done = cluster.attempt(*ENCRYPTION, *arguments)
        assert done.returncode == 0 and "namenode 3 is down" in done.stderr, done
    assert not old_names & cluster.master_keys()
    cluster.write_samples("/k/new-")
    cluster.restart_with(new, "nn3")
    cluster.start()
    cluster.run("admin", "raft", "transfer", "3")
    cluster.check_samples("/k/")
    cluster.check_samples("/k/new-")


def test_lost_master_key_is_replaced_without_a_restart(start_cluster, master, tmp_path):
    cluster = start_cluster(master, namenodes=3)
    cluster.fill("k")
    old_names = cluster.master_keys()
    master["master_key_file"].unlink()
    new = key_file(tmp_path / "new.key")
    cluster.configure({"namenode": {"encryption": new}}, "nn1", "nn2")
    assert "namenode 3" in cluster.refusal(*ENCRYPTION, "rewrap", "--reload")
    cluster.wait_for_finding("master-key-file", "still wraps keys")
    assert "would lack encryption keys" in cluster.refusal("admin", "ok-to-stop", "nn1")
    cluster.check_samples("/k/")

    cluster.configure({"namenode": {"encryption": new}}, "nn3")
    cluster.encryption("rewrap", "--reload")
    assert not old_names & cluster.master_keys()
    wait_until("the old master key is forgotten", lambda: not cluster.findings("master-key-file", "has changed"), TIMEOUT)
    cluster.restart("nn2")
    assert not cluster.findings("different-settings")
    cluster.restart()
    cluster.check_samples("/k/")


def test_required_key_is_shown_and_its_exceptions_are_named(cluster):
    require = ("admin", "policy", "set", "key", "k", "--require", "--path", "/k")
    cluster.encryption("create", "other")
    cluster.create_encrypted_directory("/k/own", "other")
    cluster.write_samples("/k/own/")
    assert "/k/own sets a key of its own, other" in cluster.refusal(*require)
    cluster.run("admin", "policy", "unset", "key", "--path", "/k/own")
    cluster.run(*require)
    assert "encryption key k (required)" in cluster.run("fs", "stat", "/k")
    assert {"name": "required_key", "value": "k", "from": "/k"} in cluster.json("admin", "policy", "ls", "--path", "/k/own")
    assert "requires the encryption key k" in cluster.refusal("fs", "encrypt", "--key", "other", "/k/small")
    cluster.encryption("rotate", "k")
    assert cluster.attempt("fs", "append", "-", "/k/large", stdin="more").returncode == 0
    assert cluster.json("fs", "stat", "/k/large")[0]["key_versions"] == ["k@v1", "k@v2"]
    report = cluster.run("admin", "fsck", "/k")
    assert "/k/own/small: OTHER KEY below required key k" in report and "2 files under key other@v1" in report
    cluster.run("fs", "encrypt", "-R", "--replace-keys", "/k")
    assert cluster.json("admin", "fsck", "/k")[-1]["summary"]["key_versions"] == {"k@v2": 4}
    cluster.run("admin", "policy", "set", "key", "k", "--require=false", "--path", "/k")
    cluster.run("fs", "encrypt", "--key", "other", "/k/small")


def test_alias_selects_a_key_but_does_not_change_it(cluster):
    cluster.encryption("alias", "k", "old")
    cluster.create_encrypted_directory("/aliased", "old")
    assert cluster.attempt("fs", "put", "--key", "old", "-", "/chosen", stdin="x" * 100_000).returncode == 0
    assert [found["encryption_key"] for found in cluster.json("fs", "stat", "/aliased", "/chosen")] == ["k", "k"]
    assert "k (old)" in cluster.encryption("ls")
    assert "use the name of its key, k" in cluster.refusal(*ENCRYPTION, "disable", "old")
    assert "alias k old --remove" in cluster.refusal(*ENCRYPTION, "create", "old")
    cluster.encryption("alias", "k", "old", "--remove")
    cluster.encryption("create", "old")


def test_restore_needs_its_master_key_and_undoes_destruction(cluster, master, tmp_path):
    [name] = cluster.master_keys()
    backup = cluster.root / "backup"
    assert name in cluster.attempt("admin", "backup", backup).stderr
    cluster.encryption("disable", "k")
    cluster.encryption("destroy", "k", "--yes")
    cluster.kill("nn1")
    shutil.rmtree(cluster.root / "nn1")
    output = cluster.run("restore", "--config", cluster.config_file("nn1"), backup)
    assert name in output and "enabled encryption keys: s3 k" in output
    cluster.restart_with(key_file(tmp_path / "new.key") | {"previous": [master]})
    cluster.check_samples("/k/")
    cluster.run("admin", "safemode", "leave")
    cluster.encryption("rewrap")

    # The new member gets the keys in a Raft snapshot, and only the paths of the master keys.
    joined = cluster.root / "joined"
    assert "no master key or token is copied" in cluster.run("init", joined, "--join", settings.read(cluster.config_file("nn1"))["namenodes"][0])
    [config] = joined.glob("node-*.toml")
    cluster.spawn("nn2", "namenode", f"--config={config}")
    for arguments in (["add", settings.read(config)["namenode"]["listen"]], ["transfer", "2"]):
        wait_until(f"raft {arguments} succeeds", lambda: cluster.check() or cluster.attempt("admin", "raft", *arguments).returncode == 0, TIMEOUT)
    cluster.check_samples("/k/")
    cluster.kill(*cluster.processes)
    path = master["master_key_file"]
    assert search([cluster.root, path], {"master key": bytes.fromhex(path.read_text())}) == {"master key": {path}}


def test_quickstart_starts_with_and_without_its_master_key(start_cluster, master):
    cluster = start_cluster(None)
    assert "no master key is configured" in cluster.refusal(*ENCRYPTION, "create", "k")

    def quickstart(name, *arguments):
        cluster.kill(*cluster.processes)
        cluster.spawn(name, "quickstart", f"--dir={cluster.root}", *arguments)
        wait_until("quickstart is ready", lambda: cluster.check() or "ashlar is ready" in cluster.log(name).read_text(), TIMEOUT)
        return cluster.log(name).read_text()

    quickstart("with", f"--master-key-file={master['master_key_file']}")
    cluster.fill("k")
    cluster.run("admin", "policy", "set", "key", "k")
    assert "cannot write below /" in quickstart("without")
    cluster.check_refused("/k/", "unavailable")


def test_new_backup_has_nothing_that_was_replaced(cluster):
    backup, marker = cluster.root / "backup", secrets.token_urlsafe(24)
    cluster.run("fs", "mkdir", "/people")
    assert cluster.attempt("fs", "put", "-", "/people/salary", stdin=marker).returncode == 0
    cluster.run("admin", "backup", backup)
    assert search([backup], {"marker": marker.encode()})
    cluster.run("admin", "policy", "set", "key", "k", "--path", "/people")
    cluster.run("fs", "encrypt", "-R", "/people")
    cluster.run("admin", "backup", backup)
    assert not search([backup], {"marker": marker.encode()})
    wait_until("the copies are removed", lambda: not list(cluster.root.glob("nn1/state-snapshot-*-*")), TIMEOUT)


def test_restore_uses_the_required_key_in_a_directory_that_returns_with_another(cluster):
    cluster.encryption("create", "next")
    cluster.run("fs", "mkdir", "-p", "/top/strict/inner")
    cluster.run("admin", "policy", "set", "key", "k", "--require", "--path", "/top/strict")
    cluster.write_samples("/top/strict/inner/")
    cluster.run("fs", "snapshot", "allow", "/top")
    cluster.run("fs", "snapshot", "create", "/top", "before")
    cluster.run("fs", "mv", "/top/strict/inner", "/top/outside")
    cluster.run("fs", "rm", "--skip-trash", "/top/outside/small")
    cluster.run("admin", "policy", "set", "key", "next", "--path", "/top/strict")
    done = cluster.attempt("fs", "snapshot", "restore", "--yes", "/top", "before")
    assert done.returncode == 0 and "requires the encryption key next" in done.stderr, done
    cluster.check_samples("/top/strict/inner/")
    assert cluster.json("fs", "stat", "/top/strict/inner/small")[0]["encryption_key"] == "next"
    assert "requires the encryption key next" in cluster.refusal("fs", "put", "-", "/top/strict/inner/new")
    cluster.run("admin", "policy", "unset", "key", "--path", "/top/strict/inner")
    cluster.write_samples("/top/strict/inner/new-")


def test_chosen_key_is_replaced_only_on_request(cluster):
    def keys():
        return [cluster.json("fs", "stat", f"/k/{name}")[0]["encryption_key"] for name in ("chosen", "small")]

    for name in ("north", "next"):
        cluster.encryption("create", name)
    assert cluster.attempt("fs", "put", "--key", "north", "-", "/k/chosen", stdin="contract " * 5000).returncode == 0
    cluster.create_encrypted_directory("/k/own", "north")
    cluster.run("fs", "snapshot", "allow", "/k")
    cluster.run("fs", "snapshot", "create", "/k", "before")
    assert "/k/own sets a key of its own, north" in cluster.run("admin", "policy", "set", "key", "next", "--path", "/k")
    # A restore names the key of each file, and must not turn an inherited one into a choice.
    cluster.run("fs", "rm", "--skip-trash", "/k/chosen", "/k/small")
    cluster.run("fs", "snapshot", "restore", "--yes", "/k", "before")

    cluster.encryption("rotate", "north")
    assert "another key" not in cluster.run("fs", "encrypt", "-R", "--keep-keys", "/k")
    assert keys() == ["north", "k"]
    output = cluster.refusal("fs", "encrypt", "-R", "/k")
    assert "/k/chosen: skipped: it stays under the key north" in output and "2 files got another key" in output
    assert keys() == ["north", "next"]
    assert "1 file got another key" in cluster.run("fs", "encrypt", "-R", "--replace-keys", "/k")
    assert keys() == ["next", "next"]
