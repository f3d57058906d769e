"""The configuration calls of S3, and the targets of the operator."""

import io
import json
import os
import re
import ssl
import subprocess
import sys
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from botocore.httpchecksum import AwsChunkedWrapper, Crc32Checksum
from harness.webhook_server import WebhookServer
from notifying_cluster import OWNER, STRANGER, NotifyingBucket, queue
from standardwebhooks import Webhook

MISSPELLED = b"<NotificationConfiguration><QueueConfigurations/></NotificationConfiguration>"


def stored(bucket):
    reply = bucket.call("get_bucket_notification_configuration")
    del reply["ResponseMetadata"]
    return reply


def error_code(call, **parameters):
    with pytest.raises(ClientError) as raised:
        call(**parameters)
    return raised.value.response["Error"]["Code"]


def test_configuration_is_returned_as_it_was_set(cluster, bucket, webhook):
    for name in "ab":
        cluster.run("admin", "target", "add", name, f"--webhook={webhook.url}")
    queues = [queue("ba"[number % 2], prefix=f"<{number}> &") | {"Id": str(number)} for number in range(99)]
    topic = {"Id": "topic", "TopicArn": "arn:aws:sns:eu-west-1:123456789012:a", "Events": ["s3:ObjectCreated:Copy"], "Filter": queue("", prefix="t")["Filter"]}
    bucket.configure(QueueConfigurations=queues, TopicConfigurations=[topic])
    assert stored(bucket) == {"QueueConfigurations": queues, "TopicConfigurations": [topic]}
    with pytest.raises(RuntimeError, match=f"bucket {bucket.name} sends.*--force"):
        cluster.run("admin", "target", "rm", "a")
    cluster.run("admin", "target", "rm", "a", "--force")
    assert stored(bucket) == {"QueueConfigurations": queues[::2]}
    bucket.configure()
    assert (stored(bucket), bucket.subscription()) == ({}, {})


def test_invalid_configurations_change_nothing(bucket, webhook):
    bucket.subscribe(f"--webhook={webhook.url}")
    before = stored(bucket)
    name = bucket.name
    for rules in (
        [queue("unknown")],
        [queue(name) | {"QueueArn": webhook.url}],
        [queue(name) | {"QueueArn": f"arn:aws:sns:::{name}"}],
        [queue(name, ("s3:ObjectRestore:*",))],
        [queue(name, ("s3:*",))],
        [queue(name, ("s3:ObjectCreated:Post",))],
        [queue(name, infix="a")],
        [queue(name, prefix="a", Prefix="b")],
        [queue(name, prefix="a" * 1025)],
        [queue(name) | {"Id": "i" * 256}],
        [queue(name, prefix="a"), queue(name, prefix="ab")],
        [queue(name, prefix=prefix) | {"Id": "same"} for prefix in "ab"],
        [queue(name, prefix=f"{number}/") for number in range(101)],
    ):
        assert error_code(bucket.configure, QueueConfigurations=rules) == "InvalidArgument", rules
    assert error_code(bucket.configure, QueueConfigurations=[queue(name, ())]) == "MalformedXML"
    assert error_code(bucket.configure, EventBridgeConfiguration={}) == "NotImplemented"
    assert error_code(bucket.s3.put_bucket_notification_configuration, Bucket="absent", NotificationConfiguration={}) == "NoSuchBucket"
    for body in (MISSPELLED, b"\xff", b"<Other/>", b"<NotificationConfiguration><QueueConfiguration>"):
        s3 = bucket.cluster.s3(OWNER)
        s3.meta.events.register("before-call.s3", lambda params, body=body, **_: params.update(body=body))
        assert error_code(s3.put_bucket_notification_configuration, Bucket=name, NotificationConfiguration={}) == "MalformedXML", body
    assert stored(bucket) == before


def test_chunks_cannot_hide_an_unknown_element(cluster, bucket, webhook):
    def send_in_chunks(params, **_):
        params["body"] = AwsChunkedWrapper(io.BytesIO(MISSPELLED), Crc32Checksum, "x-amz-checksum-crc32", chunk_size=7).read()
        params["headers"] |= {"Content-Encoding": "aws-chunked", "X-Amz-Trailer": "x-amz-checksum-crc32", "X-Amz-Decoded-Content-Length": str(len(MISSPELLED))}

    bucket.subscribe(f"--webhook={webhook.url}")
    s3 = cluster.s3(OWNER)
    s3.meta.events.register("before-call.s3", send_in_chunks)
    s3.meta.events.register("before-sign.s3", lambda request, **_: request.context.update(checksum={"request_algorithm": {"in": "trailer"}}))
    assert error_code(s3.put_bucket_notification_configuration, Bucket=bucket.name, NotificationConfiguration={}) == "IncompleteBody"
    assert stored(bucket)


def test_other_users_need_a_policy(cluster, bucket, webhook):
    bucket.subscribe(f"--webhook={webhook.url}")
    cluster.run("fs", "chmod", "777", bucket.path)
    stranger = cluster.s3(STRANGER)
    assert error_code(stranger.get_bucket_notification_configuration, Bucket=bucket.name) == "AccessDenied"
    assert error_code(stranger.put_bucket_notification_configuration, Bucket=bucket.name, NotificationConfiguration={}) == "AccessDenied"
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutBucketNotification", "Resource": f"arn:aws:s3:::{bucket.name}"}
    bucket.call("put_bucket_policy", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    stranger.put_bucket_notification_configuration(Bucket=bucket.name, NotificationConfiguration={})
    assert stored(bucket) == {}


def test_only_operators_see_targets(cluster, bucket, tmp_path):
    config = tmp_path / "user.toml"
    config.write_text(re.findall(r"(?m)^namenodes.*", (cluster.root / "client.toml").read_text())[0] + f"\n[client]\nuser = {{ uid = {OWNER}, gid = 1 }}")
    for command in (["ls"], ["skip", "a", "--bucket=b"], ["rm", "a"]):
        with pytest.raises(RuntimeError, match="superuser"):
            cluster.run("admin", "target", *command, ASHLAR_CONFIG=str(config))


def test_credentials_are_sent_and_never_shown(cluster, bucket, webhook, tmp_path):
    token = tmp_path / "token"
    secret = bucket.subscribe(f"--webhook={webhook.url}")["secret"]
    for encoding, end in (("utf-8", ""), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n\r\n")):
        token.write_bytes(f"hush-token{end}".encode(encoding))
        assert bucket.set_target(f"--webhook={webhook.url}/hush-path", f"--token-file={token}")["secret"] is None
        cluster.run("admin", "target", "test", bucket.name)
        request = webhook.requests.pop()
        assert request.headers["authorization"] == "Bearer hush-token"
        assert Webhook(secret).verify(request.body, request.headers)["Event"] == "s3:TestEvent"
    webhook.answer = lambda request: 401
    bucket.put("k")
    bucket.wait_for_error("401")
    assert "hush-" not in cluster.report("target", "ls") + cluster.report("status", "--json")
    assert not subprocess.run(["grep", "-rlF", "-e", "hush-", "-e", secret, cluster.root], check=False, capture_output=True).stdout


def test_invalid_targets_are_refused(cluster, bucket, webhook, tmp_path):
    url = f"--webhook={webhook.url}"
    bucket.set_target(url)
    (tmp_path / "lines").write_text("a\nb\n")
    for arguments, message in (
        ([bucket.name, url], "--replace"),
        (["a b", url], "letters, digits"),
        (["new"], "--webhook"),
        (["new", url, "--topic=t"], "cannot be used"),
        (["new", "--webhook=localhost:1"], "HOST"),
        (["new", url, f"--token-file={tmp_path}/lines"], "one line"),
        (["new", url, f"--secret-file={tmp_path}/absent"], "no such file"),
        (["new", url, "--ca-file=/dev/zero"], "exceeds"),
    ):
        with pytest.raises(RuntimeError, match=f"(?s)ended with status.*{message}"):
            cluster.run("admin", "target", "add", *arguments)


def test_size_of_the_settings_is_limited(bucket, webhook, tmp_path):
    token = tmp_path / "token"
    options = [f"--webhook={webhook.url}", f"--token-file={token}"]
    token.write_text("t" * (30 << 10))
    with pytest.raises(RuntimeError, match="exceed 30 KiB"):
        bucket.set_target(*options)
    token.write_text("t" * ((30 << 10) - 200))
    bucket.subscribe(*options)
    bucket.put("k")
    webhook.wait_for("k")
    assert webhook.requests[0].headers["authorization"] == f"Bearer {token.read_text()}"


def test_certificate_of_a_webhook_is_verified(bucket, authority, ca_file):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(tls)
    with WebhookServer(tls) as webhook:
        bucket.subscribe(f"--webhook={webhook.url}")
        bucket.put("k")
        bucket.wait_for_error("--ca-file")
        bucket.set_target(f"--webhook={webhook.url}", f"--ca-file={ca_file}")
        assert webhook.keys_until("k") == ["k"]


def test_long_error_is_truncated(bucket, authority, ca_file):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert(*(f"host-{number}.invalid" for number in range(50))).configure_cert(tls)
    with WebhookServer(tls) as webhook:
        bucket.subscribe(f"--webhook={webhook.url}", f"--ca-file={ca_file}")
        bucket.put("k")
        bucket.wait_for_error("host-0.invalid")
        assert len(bucket.subscription()["last_error"]) == 512


def test_example_of_the_manual(cluster, bucket, webhook):
    page = (Path(__file__).parents[2] / "docs/notifications.md").read_text()
    blocks = dict(reversed(re.findall(r"(?ms)^```(\w+)\n(.*?)^```", page)))
    lake = NotifyingBucket(cluster, "lake")
    for line in blocks["sh"].replace("http://127.0.0.1:8080", webhook.url).splitlines():
        cluster.run(*line.split()[1:])
    key = cluster.key(OWNER)
    variables = {"AWS_ENDPOINT_URL": cluster.endpoint, "AWS_ACCESS_KEY_ID": key["access_key"], "AWS_SECRET_ACCESS_KEY": key["secret_key"]}
    subprocess.run([sys.executable, "-c", blocks["python"]], env=os.environ | variables, check=True)
    lake.put("incoming/May orders.csv")
    webhook.wait_for("incoming/May orders.csv")

    def without_times(text):
        return json.loads(re.sub(r'"([0-9A-F]{16}|[-0-9T:.]+Z)"', '""', text))

    assert without_times(webhook.requests[-1].body.decode()) == without_times(blocks["json"])
