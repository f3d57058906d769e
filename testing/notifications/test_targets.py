"""The options of targets: parallel requests, timeouts, refused records and owners."""

import json
import re
import socket
import threading

import pytest
from botocore.exceptions import ClientError
from harness.wait import wait_until
from harness.webhook_server import DELIVERY_TIMEOUT, key_of
from notifying_cluster import OWNER, STRANGER


def test_status_acknowledges_without_the_end_of_its_body(bucket):
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(DELIVERY_TIMEOUT)
        bucket.subscribe(f"--webhook=http://127.0.0.1:{server.getsockname()[1]}")
        bucket.put("k")
        connection, _ = server.accept()
        with connection:
            assert connection.recv(4) == b"POST"
            connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            bucket.wait_until_delivered()
    assert bucket.subscription()["last_error"] is None


def test_slow_key_delays_only_its_own_records(bucket, webhook):
    released = threading.Event()
    webhook.answer = lambda request: 200 if request.keys != ["slow"] or released.wait(DELIVERY_TIMEOUT) else 500
    bucket.subscribe(f"--webhook={webhook.url}", "--parallel=3", "--timeout=5m")
    bucket.put("slow", "slow", "a", "b")
    wait_until("the other keys arrive", lambda: sorted(map(key_of, webhook.records())) == ["a", "b"], DELIVERY_TIMEOUT)
    assert [request.keys for request in webhook.requests].count(["slow"]) == 1
    released.set()
    bucket.wait_until_delivered()
    sequencers = [record["s3"]["object"]["sequencer"] for record in webhook.accepted if key_of(record) == "slow"]
    assert (len(webhook.accepted), sequencers) == (4, sorted(sequencers))


def test_timeout_ends_a_request(bucket, webhook):
    released = threading.Event()
    webhook.answer = lambda request: 200 if released.wait(DELIVERY_TIMEOUT) else 500
    bucket.subscribe(f"--webhook={webhook.url}", "--timeout=1s")
    bucket.put("k")
    bucket.wait_for_error("no answer within 1 s")
    released.set()
    bucket.wait_until_delivered()


def test_refused_record_is_set_aside_and_sent_again(cluster, bucket, webhook):
    with pytest.raises(RuntimeError, match=f"lies in bucket {bucket.name}"):
        bucket.set_target(f"--webhook={webhook.url}", f"--refused-to={bucket.path}/refused")
    webhook.answer = lambda request: 422 if "poison" in request.keys else 200
    bucket.subscribe(f"--webhook={webhook.url}", "--batch=8", "--refused-to=/refused")
    keys = [str(number) for number in range(20)]
    cluster.run("fs", "touch", *(f"{bucket.path}/{key}" for key in [*keys[:10], "poison", *keys[10:]]))
    bucket.wait_until_delivered()
    assert (sorted(map(key_of, webhook.accepted)), bucket.subscription()["last_error"]) == (sorted(keys), None)
    [file] = cluster.json("fs", "ls", f"/refused/{bucket.name}/{bucket.name}")
    kept = json.loads(cluster.run("fs", "cat", file["path"]))
    assert (file["mode"][-3:], kept["error"]) == ("600", "HTTP status 422 Unprocessable Entity")
    assert re.search(f'subscription_refused_records{{bucket="{bucket.name}".*}} 1', cluster.page("/metrics"))
    assert "1 refused" in cluster.report("status")

    [advice] = re.findall("`ashlar (.*)`", cluster.wait_for_finding("refused-notifications")["way_out"])
    with pytest.raises(RuntimeError, match="1 file kept"):
        cluster.run(*advice.split())
    webhook.answer = lambda request: 200
    assert cluster.run(*advice.split()) == "1 record sent\n"
    assert webhook.accepted[-1:] == kept["Records"]
    assert "notifications" not in cluster.report("doctor")


def test_consumer_that_refuses_everything_stops_its_subscription(cluster, bucket, webhook):
    webhook.answer = lambda request: 404
    bucket.subscribe(f"--webhook={webhook.url}", "--parallel=32", "--refused-to=/refused")
    cluster.run("fs", "touch", *(f"{bucket.path}/{number}" for number in range(140)))
    wait_until("the limit is reached", lambda: {"refused": 100, "failing": True}.items() <= bucket.subscription().items(), DELIVERY_TIMEOUT)
    webhook.answer = lambda request: 200
    bucket.wait_until_delivered()
    assert cluster.run("admin", "target", "resend", bucket.name) == "100 records sent\n"
    assert sorted(int(key_of(record)) for record in webhook.records()) == list(range(140))


def test_target_admits_only_its_owners(cluster, bucket, webhook):
    with pytest.raises(ClientError, match="not among the owners"):
        bucket.subscribe(f"--webhook={webhook.url}", f"--owner={STRANGER}")
    bucket.subscribe(f"--webhook={webhook.url}", f"--owner={OWNER}")
    cluster.run("fs", "chown", str(STRANGER), bucket.path)
    cluster.run("fs", "touch", f"{bucket.path}/k")
    assert "new owner" in cluster.wait_for_finding("failed-notifications")["what"]
    assert not webhook.requests
    bucket.set_target(f"--webhook={webhook.url}", f"--owner={OWNER}", f"--owner={STRANGER}")
    assert webhook.keys_until("k") == ["k"]
