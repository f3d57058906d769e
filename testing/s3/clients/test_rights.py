"""The policies of keys, users and groups."""

import itertools
import re

import boto3
import pytest
from harness import settings
from harness.commands import CHECKOUT, run
from harness.wait import wait_until
from s3_calls import new_bucket, read, refused
from s3_cluster import REGION, S3Cluster
from s3_probes import Operation, bucket_operations, object_operations, policy

NAMES = (f"rights-{number}" for number in itertools.count())
EVERYTHING = ("Allow", "*", "*")


def operations(s3, bucket):
    return object_operations(s3, bucket) + bucket_operations(bucket)


def new_key(cluster, directory, kind, *statements):
    """Returns a key of a new user, whom nothing but a policy with these statements restricts."""
    name = next(NAMES)
    (directory / "policy.json").write_text(policy(*statements))
    (directory / "all.json").write_text(policy(EVERYTHING))
    (directory / "secret").write_text(f"secret-of-{name}")
    declarations = {
        "key": f'keys.{name}.policy_file = "policy.json"\nusers.{name}.policies = ["all"]\n',
        "key of the superuser": f'keys.{name}.policy_file = "policy.json"\n',
        "user": f'users.{name} = {{ policies = ["{name}"], s3_only = true }}\n',
        "group": f'users.{name} = {{ groups = ["{name}-group"], s3_only = true }}\ngroups.{name}-group.policies = ["{name}"]\n',
    }
    (directory / "site.toml").write_text(
        f'version = 1\npolicies.all.file = "all.json"\npolicies.{name}.file = "policy.json"\n{declarations[kind]}'
        f'keys.{name}.user = "{"root" if kind == "key of the superuser" else name}"\nkeys.{name}.secret_file = "secret"\n')
    cluster.run("admin", "apply", directory / "site.toml")
    return name, f"secret-of-{name}"


def test_table_has_every_operation(s3):
    implemented = re.findall(r"async fn (\w+)", (CHECKOUT / "gateways/s3/src/service.rs").read_text())
    assert {operation.method for operation in operations(s3, new_bucket(s3))} == set(implemented)


@pytest.mark.parametrize("kind", ["key", "key of the superuser", "user", "group"])
def test_each_operation_needs_exactly_its_actions(cluster, s3, tmp_path, kind):
    bucket = new_bucket(s3, ObjectLockEnabledForBucket=True)
    actions = sorted({action for operation in operations(s3, bucket) for action in operation.actions.split()})
    # Any two actions differ in a bit of their numbers, so each is allowed without each other in one of these sets.
    sets = [{action for number, action in enumerate(actions) if (number >> bit) % 2 == value}
            for bit in range(len(actions).bit_length()) for value in (0, 1)]
    for number, allowed in enumerate(sets):
        statements, effective = [("Allow", " ".join(allowed), "*")], allowed
        if number % 3 == 0:
            statements = [EVERYTHING, ("Deny", " ".join(set(actions) - allowed), "*")]
            # The denial of an action on objects applies to their versions too.
            effective = {action for action in allowed if action.replace("ObjectVersion", "Object") in allowed}
        client = cluster.client(key=new_key(cluster, tmp_path, kind, *statements))
        found = {operation.name: (operation.status(client) != 403, set(operation.actions.split()) <= effective)
                 for operation in operations(s3, bucket) if operation.method != "list_buckets"}
        assert {name: results for name, results in found.items() if results[0] != results[1]} == {}


@pytest.mark.parametrize("kind", ["key of the superuser", "group"])
def test_presigned_urls_and_forms_are_restricted_too(cluster, s3, tmp_path, kind):
    bucket = new_bucket(s3)
    client = cluster.client(key=new_key(cluster, tmp_path, kind, ("Allow", "PutObject", f"{bucket}/open")))
    curl = ["curl", "--noproxy", "*", "--silent", "--output", tmp_path / "body", "--write-out", "%{http_code}"]
    for key, expected in {"open": ["200", "204"], "closed": ["403", "403"]}.items():
        url, form = client.generate_presigned_url("put_object", {"Bucket": bucket, "Key": key}), client.generate_presigned_post(bucket, key)
        fields = [word for name, value in form["fields"].items() for word in ("--form-string", f"{name}={value}")]
        assert [run(*curl, "--upload-file", __file__, url), run(*curl, *fields, "--form", f"file=@{__file__}", form["url"])] == expected


def test_listing_of_buckets_shows_those_that_are_granted(cluster, s3, tmp_path):
    granted, _ = new_bucket(s3), new_bucket(s3)
    for kind in ("key", "group"):
        client = cluster.client(key=new_key(cluster, tmp_path, kind, ("Allow", "ListBucket", granted)))
        assert [bucket["Name"] for bucket in client.list_buckets()["Buckets"]] == [granted]
        refused(403, "AccessDenied", cluster.client(key=new_key(cluster, tmp_path, kind, ("Allow", "GetObject", "*"))).list_buckets)


def test_owner_that_is_limited_to_s3_needs_a_policy_too(cluster, tmp_path):
    client = cluster.client(key=new_key(cluster, tmp_path, "user", ("Allow", "CreateBucket PutObject", "team-*")))
    refused(403, "AccessDenied", client.create_bucket, Bucket="other-team")
    client.create_bucket(Bucket="team-own")
    client.put_object(Bucket="team-own", Key="key", Body=b"")
    refused(403, "AccessDenied", client.get_object, Bucket="team-own", Key="key")


def test_sessions_do_not_escape_a_restriction(cluster, s3, tmp_path):
    bucket = new_bucket(s3)
    s3.put_object(Bucket=bucket, Key="key", Body=b"content")

    def assume_role(kind):
        key, secret = new_key(cluster, tmp_path, kind, ("Allow", "GetObject", "*"))
        sts = boto3.client("sts", endpoint_url=cluster.endpoint, region_name=REGION, aws_access_key_id=key, aws_secret_access_key=secret)
        return sts.assume_role(RoleArn="arn:aws:iam::0:role/any-role", RoleSessionName="test", Policy=policy(EVERYTHING))["Credentials"]

    refused(403, "AccessDenied", assume_role, "key of the superuser")
    session = assume_role("user")
    client = boto3.client("s3", endpoint_url=cluster.endpoint, region_name=REGION, aws_access_key_id=session["AccessKeyId"],
                          aws_secret_access_key=session["SecretAccessKey"], aws_session_token=session["SessionToken"])
    assert read(client, Bucket=bucket, Key="key") == b"content"
    refused(403, "AccessDenied", client.delete_object, Bucket=bucket, Key="key")


@pytest.mark.parametrize("kind", ["key of the superuser", "user", "unrestricted"])
def test_only_s3_operations_accept_a_restricted_key(cluster, tmp_path, kind):
    key = ":".join(cluster.key if kind == "unrestricted" else new_key(cluster, tmp_path, kind, EVERYTHING))
    curl = ["curl", "--noproxy", "*", "--silent", "--output", tmp_path / "body", "--write-out", "%{http_code}", "--user", key]
    # Requests from this machine need no key for the metrics, unless they come through a proxy.
    statuses = [run(*curl, "--header", "X-Forwarded-For: 192.0.2.1", url) for url in (f"{cluster.web_page()}/api/v1/files", f"{cluster.endpoint}/-/metrics")]
    assert statuses == (["200", "200"] if kind == "unrestricted" else ["401", "403"])


def test_user_that_is_limited_to_s3_has_no_other_interface(cluster, tmp_path):
    name, _ = new_key(cluster, tmp_path, "user", EVERYTHING)
    uid = cluster.json("admin", "user", "show", name)["uid"]
    settings.write(config := cluster.root / "limited.toml", settings.read(cluster.client_config), {"client": {"user": {"uid": uid, "gid": uid}}})
    address = cluster.start_hdfs({"hdfs": {"simple": [{"from": ["127.0.0.1/32"], "users": [name]}]}})
    webhdfs = ["curl", "--noproxy", "*", "--silent", f"http://{address}/webhdfs/v1/?op=LISTSTATUS&user.name={name}"]
    assert "may only use S3" in run(*webhdfs)
    assert "may only use S3" in cluster.attempt("fs", "ls", "/", f"--config={config}").stderr
    cluster.run("admin", "user", "set", name, "--s3-only=false")
    wait_until("the user is free", lambda: "FileStatuses" in run(*webhdfs) and cluster.attempt("fs", "ls", "/", f"--config={config}").returncode == 0)
    cluster.kill("hdfs")


@pytest.mark.parametrize("options", [[], ["--history"]])
def test_second_cluster_gets_the_same_rights(cluster, tmp_path, options):
    name, _ = new_key(cluster, tmp_path, "group", ("Allow", "CreateBucket", "team-*"))
    with S3Cluster(tmp_path / "second", nodes=1) as second:
        second.serve()
        second.cli("admin", "user", "import", "-", stdin=cluster.cli("admin", "user", "export", *options))
        client = second.client(key=second.access_key(name))
        client.create_bucket(Bucket="team-second")
        refused(403, "AccessDenied", client.create_bucket, Bucket="other")


def test_changes_reach_a_key_that_is_in_use(cluster, s3, tmp_path):
    bucket = new_bucket(s3)
    name, secret = new_key(cluster, tmp_path, "group", EVERYTHING)
    client, listing = cluster.client(key=(name, secret)), Operation("list_objects_v2", "", {"Bucket": bucket})
    (nothing := tmp_path / "nothing.json").write_text(policy(("Deny", "*", "*")))
    changes = [
        (["key", "disable", name], ["key", "enable", name]),
        (["key", "set", name, "--policy", nothing], ["key", "set", name, "--policy=none"]),
        (["s3-policy", "put", name, nothing], ["s3-policy", "put", name, tmp_path / "all.json"]),
        (["group", "set", f"{name}-group", "--policies=none"], ["user", "set", name, f"--policies={name}"]),
    ]
    for removal, restoration in changes:
        for command, status in ((removal, 403), (restoration, 200)):
            cluster.run("admin", *command)
            wait_until(f"{command} applies", lambda expected=status: listing.status(client) == expected)
    assert name in cluster.cli("admin", "s3-policy", "rm", name, succeeds=False).decode()
