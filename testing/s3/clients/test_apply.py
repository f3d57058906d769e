"""`ashlar admin apply`, with the file of the manual."""

import os
import subprocess

import pytest
from harness.commands import ASHLAR, blocks
from s3_calls import read, refused
from s3_cluster import S3Cluster

PAGE = "docs/operations/apply.md"


@pytest.fixture
def cluster(tmp_path):
    with S3Cluster(tmp_path / "cluster", nodes=1) as cluster:
        cluster.serve()
        yield cluster


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setenv("ALICE_SECRET", "the-first-secret")
    for name, text in zip(["team.json", "read.json"], blocks(PAGE, "Example", "json"), strict=True):
        (tmp_path / name).write_text(text)
    (tmp_path / "site.toml").write_text(blocks(PAGE, "Example", "toml")[0])
    return tmp_path / "site.toml"


def test_second_run_changes_nothing_and_a_secret_can_be_replaced(cluster, s3, site, monkeypatch):
    planned = cluster.run("admin", "apply", "--dry-run", site).splitlines()
    assert s3.list_buckets()["Buckets"] == []
    printed = cluster.run("admin", "apply", site)
    assert printed.splitlines()[:-1] == planned[:-1]
    assert printed == blocks(PAGE, "Example", "console")[0].split("\n", 1)[1]
    assert cluster.run("admin", "apply", site) == "nothing to change\n"

    monkeypatch.setenv("ALICE_SECRET", "the-second-secret")
    assert "second-secret" not in cluster.run("admin", "apply", "--json", site)
    s3.put_object(Bucket="team-docs", Key="key", Body=b"content")
    reader = cluster.client(key=("alice-ro", "the-second-secret"))
    assert read(reader, Bucket="team-docs", Key="key") == b"content"
    refused(403, "AccessDenied", reader.delete_object, Bucket="team-docs", Key="key")
    refused(403, "SignatureDoesNotMatch", cluster.client(key=("alice-ro", "the-first-secret")).list_buckets)


def test_run_that_is_killed_after_any_change_can_be_repeated(cluster, site):
    while cluster.json("admin", "apply", "--dry-run", site):
        with subprocess.Popen([ASHLAR, "admin", "apply", site], env=os.environ | cluster.client_variables(), stdout=subprocess.PIPE) as process:
            assert process.stdout.readline()
            process.kill()
    assert cluster.client().get_bucket_versioning(Bucket="team-docs")["Status"] == "Enabled"


@pytest.mark.parametrize(("old", "new", "expected"), [
    ("versioning =", "versoning =", "versoning"),
    ('user = "alice"', 'user = "alicia"', "alicia"),
    ('policies = ["team"]', 'policies = ["teams"]', "teams"),
    ("ALICE_SECRET", "UNSET_SECRET", "keys.alice-ro.secret_env"),
    ("read.json", "site.toml", "alice-ro"),
    ("[buckets.team-docs]", "[buckets.Team_Docs]", "Team_Docs"),
])
def test_mistake_is_named_before_anything_changes(cluster, site, old, new, expected):
    site.write_text(site.read_text().replace(old, new))
    result = cluster.attempt("admin", "apply", site)
    assert (result.returncode, result.stdout) == (2, "") and expected in result.stderr, result.stderr
    assert cluster.json("admin", "s3-policy", "ls") == []
