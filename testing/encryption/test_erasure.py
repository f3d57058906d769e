"""What depends on a key, and the commands that erase a key, its versions and their old copies."""

import secrets

import boto3
import pytest
from harness.disk_search import search
from keyed_cluster import SAMPLES, key_file

ENCRYPTION = ("admin", "encryption")
RESTORE = ("fs", "snapshot", "restore", "--yes")


@pytest.fixture
def cluster(start_cluster, tmp_path):
    """One namenode, with the key `k` and samples in `/k`."""
    started = start_cluster(key_file(tmp_path / "master.key"))
    started.fill("k")
    return started


def uses(cluster, name):
    return {(use["kind"], use["path"], *use["versions"]) for use in cluster.json(*ENCRYPTION, "uses", name) if use["kind"] != "block"}


def snapshot(cluster, directory, name):
    cluster.run("fs", "snapshot", "allow", directory)
    cluster.run("fs", "snapshot", "create", directory, name)


def connect(cluster):
    access, secret = cluster.access_key("root")
    return boto3.client("s3", "us-east-1", endpoint_url=cluster.start_s3(), aws_access_key_id=access, aws_secret_access_key=secret)


def test_version_is_retired_once_nothing_needs_it(cluster):
    retire = (*ENCRYPTION, "retire", "k", "--below", "2")
    assert "rotate k" in cluster.refusal(*retire)
    snapshot(cluster, "/k", "monday")
    cluster.encryption("rotate", "k")
    assert "file       v1     /k/large" in cluster.refusal(*retire)
    cluster.run("fs", "encrypt", "-R", "--keep-keys", "/k")
    in_snapshot = {("snapshot", f"/k/.snapshot/monday/{name}", 1) for name in SAMPLES}
    assert uses(cluster, "k") == {("directory", "/k"), *(("file", f"/k/{name}", 2) for name in SAMPLES), *in_snapshot}
    assert "delete the snapshots" in cluster.refusal(*retire)
    cluster.check_samples("/k/.snapshot/monday/")
    cluster.run("fs", "snapshot", "rm", "--yes", "/k", "monday")
    assert "no version below 2" in cluster.run(*retire)
    cluster.kill("nn1")
    cluster.start()
    cluster.check_samples("/k/")
    assert cluster.named_keys()["k"]["first_version"] == 2


def test_forced_retirement_erases_old_content_unless_it_is_locked(cluster):
    s3 = connect(cluster)
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    cluster.create_encrypted_directory("/s3/locked", "k")
    old = s3.put_object(Bucket="locked", Key="o", Body=b"retained", ObjectLockLegalHoldStatus="ON")["VersionId"]
    upload = s3.create_multipart_upload(Bucket="locked", Key="u")["UploadId"]
    cluster.encryption("rotate", "k")
    s3.put_object(Bucket="locked", Key="o", Body=b"current")
    s3.upload_part(Bucket="locked", Key="u", UploadId=upload, PartNumber=1, Body=b"part")
    assert {("version", "/s3/locked/o", 1), ("file", "/s3/locked/o", 2), ("upload", "/s3/locked/u", 1, 2)} <= uses(cluster, "k")
    retire = (*ENCRYPTION, "retire", "k", "--below", "2", "--force")
    assert "add --yes" in cluster.refusal(*retire)
    assert "object lock retains 1 version" in cluster.refusal(*retire, "--yes")
    s3.put_object_legal_hold(Bucket="locked", Key="o", VersionId=old, LegalHold={"Status": "OFF"})
    cluster.run(*retire, "--yes")
    assert all("k@v1 is destroyed" in cluster.refusal("fs", "cat", f"/k/{name}") for name in SAMPLES)
    assert s3.get_object(Bucket="locked", Key="o")["Body"].read() == b"current"
    assert "UNREADABLE" in cluster.refusal("admin", "fsck", "/k")


def test_key_is_replaced_without_losing_files(cluster):
    cluster.encryption("create", "next")
    cluster.run("fs", "mkdir", "/elsewhere")
    cluster.run("fs", "mv", "/k/large", "/elsewhere/large")
    snapshot(cluster, "/k", "monday")
    cluster.run("admin", "policy", "set", "key", "next", "--path", "/k")
    cluster.run("fs", "encrypt", "-R", "/k")
    cluster.encryption("disable", "k")
    destroy = (*ENCRYPTION, "destroy", "k", "--if-unused", "--yes")
    assert "/elsewhere/large" in cluster.refusal(*destroy)
    cluster.encryption("enable", "k")
    cluster.run("fs", "encrypt", "--key", "next", "/elsewhere/large")
    cluster.encryption("disable", "k")
    assert "/k/.snapshot/monday/small" in cluster.run(*destroy)
    cluster.run("fs", "mv", "/elsewhere/large", "/k/large")
    # The file of the snapshot has not changed since, so the restore needs no old key.
    cluster.run(*RESTORE, "/k", "monday")
    assert cluster.run("fs", "cat", "/k/*") == SAMPLES["small"]


def test_restore_skips_unreadable_files_on_request(cluster):
    cluster.encryption("create", "gone")
    for name in ("removed", "kept"):
        cluster.create_encrypted_directory(f"/k/{name}", "gone")
        cluster.write_samples(f"/k/{name}/")
    snapshot(cluster, "/k", "monday")
    cluster.run("fs", "rm", "-r", "--skip-trash", "/k/removed", "/k/small", "/k/kept/small")
    cluster.run("admin", "policy", "unset", "key", "--path", "/k/kept")
    assert cluster.attempt("fs", "put", "-", "/k/kept/small", stdin="newer").returncode == 0
    cluster.encryption("disable", "gone")
    assert "--skip-unreadable" in cluster.refusal(*RESTORE, "/k", "monday")
    cluster.refusal("fs", "stat", "/k/small")

    done = cluster.attempt(*RESTORE, "--skip-unreadable", "/k", "monday")
    assert done.returncode == 0, done
    listed = {line.split(": ")[1] for line in done.stderr.splitlines() if "the key cannot be used" in line}
    assert listed == {"/k/kept/small", "/k/removed/", "/k/removed/large", "/k/removed/small"}
    cluster.check_samples("/k/")
    assert cluster.run("fs", "cat", "/k/kept/small") == "newer"
    cluster.encryption("enable", "gone")
    cluster.run(*RESTORE, "/k", "monday")
    for name in ("removed", "kept"):
        cluster.check_samples(f"/k/{name}/")


def test_purge_leaves_no_replaced_plaintext_on_any_namenode(start_cluster, tmp_path):
    cluster = start_cluster(key_file(tmp_path / "master.key"), namenodes=3)
    cluster.fill("k")
    marker = secrets.token_hex(16)
    directories = [cluster.root / name for name in cluster.namenodes]

    def holders():
        cluster.kill(*cluster.namenodes)
        paths = search(directories, {"marker": marker.encode()}).get("marker", set())
        cluster.start()
        return {path.suffix for path in paths}

    assert cluster.attempt("fs", "put", "-", "/salary", stdin=marker).returncode == 0
    cluster.run("admin", "raft", "snapshot")
    cluster.run("fs", "encrypt", "--key", "k", "/salary")
    assert holders() == {".raftlog", ".sst"}
    cluster.kill("nn3")
    assert "no answer from namenode 3" in cluster.refusal("admin", "purge-state")
    cluster.start()
    cluster.run("admin", "backup", tmp_path / "backup")
    assert "purged 3 namenodes" in cluster.run("admin", "purge-state")
    cluster.write_samples("/k/later-")
    assert holders() == set()
    assert cluster.run("fs", "cat", "/salary") == marker
    cluster.check_samples("/k/later-")
