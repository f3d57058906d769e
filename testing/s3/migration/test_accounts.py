"""After an import, each key of MinIO may do what it could before."""

import json
import stat

import botocore
import pytest
from s3_probes import bucket_operations, object_operations, policy
from s3_sources import ROOT_KEY

POLICIES = {
    "team": policy(("Allow", "*", "team-*"), ("Deny", "DeleteObject PutObject", "team-locked/keep/*")),
    "home": policy(("Allow", "GetObject PutObject DeleteObject", "shared/${aws:username}/*")),
    "lister": policy(("Allow", "ListBucket", "shared"), Condition={"StringLike": {"s3:prefix": ["ann@example.com/*"]}}),
    "settings": policy(("Allow", "GetBucketPolicy GetBucketTagging PutBucketTagging GetObjectTagging AbortMultipartUpload", "team-locked team-locked/*")),
    "no-reads": policy(("Deny", "GetObject ListBucket", "*")),
    "versions": policy(("Allow", "GetObjectVersion DeleteObjectVersion ListBucketVersions PutObjectVersionTagging", "team-locked/*")),
}
USERS = {"ann@example.com": ["home", "lister"], "bob": [], "reader": ["readonly"], "writer": ["writeonly"], "all": ["readwrite"],
         "blind": ["readwrite", "no-reads"], "auditor": ["settings"], "historian": ["versions"], "former": [], "gone": ["readwrite"]}
# The user of each service account, and its own policy.
SERVICE_ACCOUNTS = {
    "bob-reads": ("bob", policy(("Allow", "GetObject ListBucket", "*"))),
    "bob-inherits": ("bob", None),
    "bob-off": ("bob", None),
    "of-root": (ROOT_KEY[0], None),
    "of-root-shared": (ROOT_KEY[0], policy(("Allow", "*", "shared/*"))),
}
PLACES = [("team-locked", "open/"), ("team-locked", "keep/"), ("shared", "ann@example.com/"), ("public", "")]


def secret(key):
    return f"secret-of-{key}"


@pytest.fixture(scope="module")
def imported(cluster, minio):
    """Builds the site, imports it, and returns the output."""
    for name, document in POLICIES.items():
        (cluster.root / "policy.json").write_text(document)
        minio.mc("admin", "policy", "create", "old", name, "policy.json")
    for name, policies in USERS.items():
        minio.mc("admin", "user", "add", "old", name, secret(name))
        if policies:
            minio.mc("admin", "policy", "attach", "old", *policies, "--user", name)
    for group, member in [("data team", "bob"), ("closed", "former")]:
        minio.mc("admin", "group", "add", "old", group, member)
        minio.mc("admin", "policy", "attach", "old", "team", "--group", group)
    for key, (user, document) in SERVICE_ACCOUNTS.items():
        (cluster.root / "policy.json").write_text(document or "")
        minio.mc("admin", "user", "svcacct", "add", "old", user, "--access-key", key, "--secret-key", secret(key),
                 *(["--policy=policy.json"] if document else []))
    minio.mc("admin", "group", "disable", "old", "closed")
    minio.mc("admin", "user", "disable", "old", "gone")
    minio.mc("admin", "user", "svcacct", "disable", "old", "bob-off")
    minio.mc("mb", "--with-lock", "old/team-locked")
    minio.mc("mb", "old/shared", "old/public")
    minio.mc("anonymous", "set", "download", "old/public")
    minio.mc("admin", "cluster", "iam", "export", "old")
    output = minio.run_import(f"--accounts={cluster.root}/old-iam-info.zip", f"--output={cluster.root}/accounts", status=1)
    assert [line for line in output.splitlines() if line.startswith("omitted")] == [
        "omitted: policy no-reads: statement 1: it denies s3:ListBucketVersions, which MinIO may allow"]
    return output + cluster.run("admin", "apply", cluster.root / "accounts/accounts.toml") + minio.run_import("--finish")


def statuses(admin, s3):
    # After a refusal, MinIO may close the connection without saying so.
    s3.meta.events.register("before-send.s3", lambda request, **_: request.headers.update({"Connection": "close"}))
    found = {}
    for bucket, prefix in PLACES:
        found |= {(bucket, prefix, operation.name): operation.status(s3) for operation in object_operations(admin, bucket, prefix)}
    return found | {("team-locked", "", operation.name): operation.status(s3) for operation in bucket_operations("team-locked")}


@pytest.mark.usefixtures("imported")
@pytest.mark.parametrize("key", [*USERS, *SERVICE_ACCOUNTS, "anonymous"])
def test_key_may_do_what_it_could(cluster, s3, minio, key):
    options = {"signature_version": botocore.UNSIGNED} if key == "anonymous" else {"key": (key, secret(key))}
    before = statuses(minio.s3, cluster.client(minio.endpoint, **options))
    after = statuses(s3, cluster.client(**options))
    # MinIO confirms the first without a check, and takes the second for a put. The import lists the third.
    ignored = ["delete_bucket_website", "rename_object", *(["list_object_versions"] if key == "blind" else [])]
    before = {request: status for request, status in before.items() if request[2] not in ignored}
    # A request that MinIO refuses for another reason, or does not have, says nothing about a right.
    differences = {request: (status, after[request]) for request, status in before.items()
                   if (status == 200 and after[request] == 403) or (status == 403 and after[request] not in (400, 403))}
    assert not differences, "\n".join(f"{request} {found}" for request, found in differences.items())
    assert 403 in before.values() or key in ("all", "of-root")


@pytest.mark.usefixtures("imported")
@pytest.mark.parametrize("key", ["all", "bob", "bob-reads", "of-root-shared"])
def test_key_sees_the_same_buckets(cluster, minio, key):
    before, after = ([bucket["Name"] for bucket in cluster.client(endpoint, (key, secret(key))).list_buckets()["Buckets"]]
                     for endpoint in (minio.endpoint, cluster.endpoint))
    assert after == before


def test_secrets_are_only_in_private_files(cluster, imported):
    assert "secret-of" not in imported + (cluster.root / "accounts/accounts.toml").read_text()
    assert {stat.S_IMODE(path.stat().st_mode) for path in (cluster.root / "accounts").rglob("*")} == {0o600, 0o700}
    assert json.loads(cluster.run("admin", "apply", "--json", cluster.root / "accounts/accounts.toml")) == []
