"""Delivery under faults of the webhook, the gateways and the namenode, and what the operator sees of them."""

import re
import shutil
import threading

import pytest
from harness.manual_consumer import manual_consumer
from harness.wait import wait_until
from harness.webhook_server import DELIVERY_TIMEOUT, WebhookServer
from notifying_cluster import OWNER, NotifyingBucket, NotifyingCluster, queue

KEYS = [f"key-{number:02}" for number in range(30)]


def test_only_a_success_acknowledges(bucket, webhook):
    failures = {"a": [500, 429], "b": [307, 302], "c": [b"", b"\xff rubbish\r\n\r\n"], "d": [404]}
    webhook.answer = lambda request: (failures[request.keys[0]] or [204]).pop()
    bucket.subscribe(f"--webhook={webhook.url}/events")
    bucket.put(*failures)
    assert webhook.keys_until("d") == list(failures)
    assert [(request.path, *request.keys) for request in webhook.requests] == [("/events", key) for key in "aaabbbcccdd"]
    assert len({request.headers["webhook-id"] for request in webhook.requests}) == len(failures)


def test_hanging_webhook_delays_no_other_target(cluster, bucket, webhook):
    released = threading.Event()
    with WebhookServer() as hanging:
        hanging.answer = lambda request: 200 if released.wait(DELIVERY_TIMEOUT) else 500
        cluster.run("admin", "target", "add", "hanging", f"--webhook={hanging.url}")
        # One more than a gateway serves at once for a target.
        stalled = [NotifyingBucket(cluster, f"stalled-{number}") for number in range(9)]
        for other in stalled:
            other.configure(QueueConfigurations=[queue("hanging")])
            other.put("first", other.name)
        bucket.subscribe(f"--webhook={webhook.url}")
        bucket.put(*KEYS)
        assert webhook.keys_until(KEYS[-1]) == KEYS
        stalled[0].wait_for_error("no answer within 20 s")
        assert {key for request in hanging.requests for key in request.keys} == {"first"}
        released.set()
        for other in stalled:
            hanging.wait_for(other.name)


def test_killed_gateway_and_namenode_lose_nothing(cluster, bucket, webhook):
    killed = threading.Event()

    def answer(request):
        if request.keys == [KEYS[10]] and not killed.is_set():
            killed.wait(DELIVERY_TIMEOUT)
            return b""
        return 200

    webhook.answer = answer
    bucket.subscribe(f"--webhook={webhook.url}")
    bucket.put(*KEYS)
    wait_until("a request is in progress", lambda: len(webhook.requests) > 10, DELIVERY_TIMEOUT)
    cluster.ensure_gateway("s3-spare")
    cluster.kill("s3", "nn1")
    killed.set()
    cluster.start()
    cluster.run("fs", "touch", f"{bucket.path}/last")
    assert webhook.keys_until("last") == [*KEYS, "last"]
    cluster.kill("s3-spare")


def test_refused_event_is_reported_and_skipped(cluster, bucket, webhook):
    webhook.answer = lambda request: 503
    bucket.subscribe(f"--webhook={webhook.url}", "--batch=8")
    with pytest.raises(RuntimeError, match="is failing"):
        cluster.run("admin", "target", "skip", bucket.name, f"--bucket={bucket.name}")
    bucket.put("a", "b", "poison\n", *KEYS)
    webhook.answer = lambda request: 400 if "poison\n" in request.keys else 200
    stuck = {"pending": 31, "failing": True}
    wait_until("the event is isolated", lambda: stuck.items() <= bucket.subscription().items(), DELIVERY_TIMEOUT)
    bucket.wait_for_error("HTTP status 400")

    finding = cluster.wait_for_finding("failed-notifications")
    for report in (finding["what"], cluster.report("status"), cluster.report("target", "ls"), cluster.page("/clients")):
        assert re.search(f"{bucket.name}.*31 changes and .* behind.*HTTP status 400", report), report
    assert bucket.name not in cluster.page("/", OWNER) + cluster.page("/api/v1/status", OWNER)
    metrics = dict(re.findall(rf'ashlar_namenode_subscription_(\w+){{bucket="{bucket.name}".*}} (\d+)', cluster.page("/metrics")))
    assert metrics["pending_changes"] == "31"
    assert "0" not in (metrics["failures"], metrics["last_error_timestamp_seconds"])

    [advice] = re.findall("`ashlar (.*)`", finding["way_out"])
    assert cluster.run(*advice.split()) == f"skipped ObjectCreated:Put {bucket.name}/poison\\n\n"
    assert webhook.keys_until(KEYS[-1]) == ["a", "b", *KEYS]
    assert max(len(request.keys) for request in webhook.requests) == 8
    bucket.wait_until_delivered()
    assert "up to date; last error at" in cluster.report("status")
    assert "notifications" not in cluster.report("doctor")


def test_backlog_is_late_before_it_is_lost(cluster, bucket, webhook):
    bucket.subscribe(f"--webhook={webhook.url}")
    cluster.kill("s3")
    cluster.run("fs", "feed", "enable", bucket.path, "--max-size=4KiB")
    keys = [key * 30 for key in KEYS]
    paths = [f"{bucket.path}/{key}" for key in keys]
    cluster.run("fs", "touch", *paths[:10])
    assert "no S3 gateway" in cluster.wait_for_finding("late-notifications")["way_out"]
    cluster.run("fs", "touch", *paths[10:])
    cluster.wait_for_finding("lost-notifications")
    cluster.run("fs", "feed", "enable", bucket.path, "--max-size=1MiB")
    [lost] = re.findall(r"up to (\d+) change", cluster.wait_for_finding("lost-notifications")["what"])
    cluster.ensure_gateway()
    assert webhook.keys_until(keys[-1]) == keys[int(lost) :]
    assert f"{lost} unsent change" in cluster.run("admin", "acknowledge")


def test_backlog_outlasts_its_bucket_and_follows_its_target(bucket, webhook):
    with WebhookServer() as retired:
        retired.answer = lambda request: 410
        bucket.subscribe(f"--webhook={retired.url}")
        bucket.put("k")
        bucket.call("delete_object", Key="k")
        bucket.call("delete_bucket")
        bucket.wait_for_error("410")
        bucket.set_target(f"--webhook={webhook.url}")
        bucket.wait_until_delivered()
    assert [record["eventName"] for record in webhook.records()] == ["ObjectCreated:Put", "ObjectRemoved:Delete"]
    assert bucket.subscription() == {}


def test_backlog_waits_for_the_end_of_safe_mode(cluster, bucket, webhook):
    bucket.subscribe(f"--webhook={webhook.url}")
    cluster.kill("s3")
    cluster.run("fs", "touch", f"{bucket.path}/k")
    cluster.run("admin", "safemode", "enter")
    try:
        cluster.ensure_gateway()
        since_start = bucket.subscription()["lag_ms"]
        wait_until("the backlog outlasts several polls", lambda: bucket.subscription()["lag_ms"] > since_start + 2000)
        assert not webhook.requests
    finally:
        cluster.run("admin", "safemode", "leave")
    assert webhook.keys_until("k") == ["k"]


def test_restored_cluster_reports_its_backlog_and_continues(cluster, webhook, tmp_path):
    with NotifyingCluster(cluster.ashlar, tmp_path / "c") as restored:
        restored.start()
        restored.ensure_gateway()
        bucket = NotifyingBucket(restored, "restored")
        webhook.answer = lambda request: 503
        bucket.subscribe(f"--webhook={webhook.url}")
        bucket.put("pending")
        restored.run("admin", "backup", tmp_path / "backup")
        webhook.answer = lambda request: 200
        bucket.put("undone")
        webhook.wait_for("undone")

        restored.kill("nn1", "s3")
        shutil.rmtree(restored.root / "nn1")
        restored.run("restore", "-c", restored.root / "node-nn1.toml", tmp_path / "backup")
        restored.start_servers()
        wait_until("the datanode is back", lambda: (restored.status().get("datanodes") or {}).get("alive"), DELIVERY_TIMEOUT)
        restored.run("admin", "safemode", "leave")
        assert "up to 1 change" in restored.wait_for_finding("lost-notifications")["what"]
        restored.ensure_gateway()
        bucket.put("later")
        assert webhook.keys_until("later") == ["pending", "undone", "later"]
        sequencers = [record["s3"]["object"]["sequencer"] for record in webhook.records()]
        assert sequencers == sorted(set(sequencers))
        # The runbook's remedy also removes the object that the restore has undone.
        copy = manual_consumer(bucket.s3, bucket.name)
        copy.objects["undone"], copy.sequencers["undone"] = b"content", sequencers[1]
        restored.run("admin", "target", "replay", bucket.name, f"--bucket={bucket.name}")
        bucket.wait_until_delivered()
        for record in webhook.accepted[-3:]:
            copy.apply(record)
        assert sorted(copy.objects) == ["later", "pending"]
