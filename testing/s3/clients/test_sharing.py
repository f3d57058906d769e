"""The limits of users and buckets, the usage that a gateway reports, and the sharing of its connections."""

import http.client
import itertools
import json
import re
import time
from contextlib import ExitStack, closing

import botocore
import pytest
from botocore.exceptions import ClientError
from harness.wait import TIMEOUT, wait_until
from s3_calls import read, refused
from s3_wire import EMPTY, RawClient

KIB = 1024
LIMITS = {
    "users": {"few-requests": {"requests": 2}, "5002": {"bandwidth": "256KiB"}, "(anonymous)": {"requests": 2}},
    "buckets": {"limited-bucket": {"requests": 2}},
}


@pytest.fixture(scope="module")
def gateway(cluster):
    """The URL of a further gateway, with limits."""
    cluster.run("admin", "user", "add", "few-requests", "--uid=5001")
    yield cluster.start_s3({"s3": {"limits": LIMITS, "public_metrics": True}}, "limited")
    cluster.kill("limited")


def share(s3, bucket):
    statement = {"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": f"arn:aws:s3:::{bucket}/*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


def connect(url):
    return closing(http.client.HTTPConnection(url.removeprefix("http://"), timeout=TIMEOUT))


def metrics(url, path="/-/metrics", **headers):
    with connect(url) as connection:
        connection.request("GET", path, headers=headers)
        return connection.getresponse().read().decode()


def sample(text, series):
    found = re.search(rf"^{re.escape(series)} (\S+)$", text, re.MULTILINE)
    return float(found[1]) if found else 0


def succeeds(call):
    """Returns False if the call is refused with SlowDown."""
    try:
        call()
    except ClientError as error:
        assert (error.response["ResponseMetadata"]["HTTPStatusCode"], error.response["Error"]["Code"]) == (503, "SlowDown")
        return False
    return True


def assert_limited(call, per_second):
    """Checks that calls are refused beyond a rate and its burst, and accepted again later."""
    started = time.monotonic()
    accepted = sum(succeeds(call) for _ in range(40))
    assert per_second <= accepted <= per_second * (1 + time.monotonic() - started) and accepted < 40
    wait_until("a request is accepted again", lambda: succeeds(call))


def test_requests_of_a_user_are_limited_over_all_its_keys(cluster, gateway):
    keys = [cluster.access_key("few-requests") for _ in range(2)]
    clients = itertools.cycle([cluster.client(gateway, key) for key in keys])
    assert_limited(lambda: next(clients).list_buckets(), 2)
    for client in (cluster.client(gateway), cluster.client(key=keys[0])):
        assert all(succeeds(client.list_buckets) for _ in range(10)), "other users and other gateways are not limited"
    assert sample(metrics(gateway), 'ashlar_s3_usage_user_throttled_requests_total{user="few-requests"}') > 0


def test_requests_without_credentials_share_one_limit(cluster, gateway, s3, bucket, ranged):
    share(s3, bucket)
    anonymous = cluster.client(gateway, signature_version=botocore.UNSIGNED)
    wait_until("the policy applies", lambda: succeeds(lambda: read(anonymous, Bucket=bucket, Key="ranged")))
    started = time.monotonic()
    accepted = sum(succeeds(lambda: read(anonymous, Bucket=bucket, Key="ranged")) for _ in range(40))
    assert accepted <= 2 * (1 + time.monotonic() - started) and accepted < 40


def test_strangers_cannot_use_up_the_limit_of_a_bucket(cluster, gateway, s3):
    s3.create_bucket(Bucket="limited-bucket")
    stranger = cluster.client(gateway, cluster.access_key(5003))
    for _ in range(10):
        refused(403, "AccessDenied", stranger.list_objects_v2, Bucket="limited-bucket")
    owner = cluster.client(gateway)
    assert_limited(lambda: owner.list_objects_v2(Bucket="limited-bucket"), 2)
    s3.delete_bucket(Bucket="limited-bucket")


def test_transfers_are_slowed_to_the_bandwidth_and_counted_for_their_signer(cluster, gateway, s3, bucket):
    share(s3, bucket)
    user = cluster.client(gateway, cluster.access_key(5002))
    body = bytes(range(256)) * 2 * KIB
    started = time.monotonic()
    user.put_object(Bucket=bucket, Key="slow", Body=body)
    assert read(user, Bucket=bucket, Key="slow") == body
    assert time.monotonic() - started > 2.9, "1 MiB takes four seconds, less a burst of one"

    def is_counted():
        text = metrics(gateway)
        series = [f'ashlar_s3_usage_{kind}_{way}_bytes_total{{{kind}="{name}"}}' for kind, name in [("user", 5002), ("bucket", bucket)] for way in ("sent", "received")]
        return all(len(body) <= sample(text, name) < len(body) + KIB for name in series)

    wait_until("the gateway has counted both transfers", is_counted)
    users = {line["uid"]: line for line in cluster.json("admin", "usage", "--users")}
    assert users[5002]["written_bytes"] == len(body), "the object is stored with the rights of the bucket's owner"


def test_public_metrics_name_no_user_or_bucket(gateway):
    public = metrics(gateway, **{"x-forwarded-for": "192.0.2.1"})
    assert "ashlar_s3_requests_in_flight" in public and "_usage_" not in public
    assert "_usage_" in metrics(gateway)


def test_user_with_most_connections_gives_them_up_when_few_are_free(cluster):
    url = cluster.start_s3({"s3": {"connections_per_address": 32}}, "narrow")
    wire = RawClient(cluster)
    wire.host = url.removeprefix("http://")

    def stays_open(connection, key):
        connection.request("GET", "/", headers=wire.signer(*key).headers("GET", "/", {}, EMPTY)[0])
        response = connection.getresponse()
        assert response.status == 200 and response.read()
        return not response.will_close

    with ExitStack() as stack:
        stack.callback(cluster.kill, "narrow")
        kept = [stays_open(stack.enter_context(connect(url)), cluster.key) for _ in range(30)]
        assert kept == [True] * 29 + [False]
        assert stays_open(stack.enter_context(connect(url)), cluster.access_key(5004)), "another user gets and keeps one"


@pytest.mark.parametrize(("limits", "message"), [
    ('users.ann = { requests = 0 }', "requests"),
    ('users.ann = { bandwidth = "1B" }', "at least 1KiB"),
    ('users.ann = { rate = 5 }', "rate"),
    ('buckets.Not_A_Bucket = { requests = 5 }', "Not_A_Bucket"),
])
def test_wrong_limit_is_named(cluster, tmp_path, limits, message):
    config = cluster.root / f"{tmp_path.name}.toml"
    config.write_text(f"{cluster.config_file('s3').read_text()}\n[s3.limits]\n{limits}\n")
    assert message in cluster.cli("s3", f"--config={config}", succeeds=False).decode()
