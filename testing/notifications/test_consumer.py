"""The consumer that the manual prints ends with a copy of its bucket."""

import os
import random
from contextlib import suppress

import pytest
from botocore.exceptions import ClientError
from harness.manual_consumer import manual_consumer
from harness.wait import wait_until
from harness.webhook_server import DELIVERY_TIMEOUT, key_of
from notifying_cluster import OWNER, NotifyingBucket, NotifyingCluster, queue

NAMES = ["a", "b", "a/a", "a/b.csv", "b/a", "b/b.csv", "a/a/a.csv"]
STEPS = 80


def contents(bucket, prefix="", suffix=""):
    keys = [item["Key"] for item in bucket.call("list_objects_v2", Prefix=prefix).get("Contents", [])]
    return {key: bucket.call("get_object", Key=key)["Body"].read() for key in keys if key.endswith(suffix)}


def change(cluster, bucket, dice):
    """Makes one change, which may be refused."""
    key, other = dice.choice(NAMES), dice.choice(NAMES)
    path, snapshot = f"{bucket.path}/{key}", f"s{dice.randrange(3)}"
    with suppress(ClientError):
        match dice.randrange(12):
            case 0 | 1 | 2 | 3:
                bucket.call("put_object", Key=key, Body=dice.randbytes(8))
            case 4:
                bucket.call("delete_object", Key=key)
            case 5:
                versions = bucket.call("list_object_versions", Prefix=key)
                for version in (versions.get("DeleteMarkers", []) + versions.get("Versions", []))[:1]:
                    bucket.call("delete_object", Key=version["Key"], VersionId=version["VersionId"])
            case 6 | 7:
                cluster.attempt("fs", "mv", path, f"{bucket.path}/{other}")
            case 8:
                cluster.attempt("fs", "rm", "-r", path)
            case 9 | 10:
                cluster.attempt("fs", "snapshot", "create", bucket.path, snapshot)
            case _:
                cluster.attempt("fs", "snapshot", "restore", "--yes", bucket.path, snapshot)


@pytest.mark.parametrize(
    ("prefix", "suffix", "has_versions", "options"),
    [("", "", False, []), ("a/a", "", False, ["--batch=8"]), ("", ".csv", False, ["--parallel=4", "--expand-trees"]), ("", "", True, ["--parallel=4"])],
)
def test_copy_equals_the_bucket(cluster, bucket, webhook, prefix, suffix, has_versions, options):
    dice = random.Random(f"{os.environ.get('ASHLAR_TEST_SEED', '1')} {prefix} {suffix} {has_versions}")
    cluster.run("fs", "snapshot", "allow", bucket.path)
    if has_versions:
        bucket.call("put_bucket_versioning", VersioningConfiguration={"Status": "Enabled"})
    bucket.put("a/a/earlier.csv")
    bucket.set_target(f"--webhook={webhook.url}", *options)
    bucket.configure(QueueConfigurations=[queue(bucket.name, prefix=prefix, suffix=suffix)])
    cluster.run("admin", "target", "replay", bucket.name, f"--bucket={bucket.name}")
    copy, applied = manual_consumer(bucket.s3, bucket.name, suffix), 0
    for step in range(1, STEPS + 1):
        change(cluster, bucket, dice)
        if step % 10 == 0:
            bucket.wait_until_delivered()
            # The new records and some old ones, in any order.
            records = webhook.accepted[max(applied - 5, 0) :]
            applied = len(webhook.accepted)
            for record in dice.sample(records, len(records)):
                copy.apply(record)
            assert copy.objects == contents(bucket, prefix, suffix), f"after {step} steps"
    assert not [key for key in map(key_of, webhook.accepted) if ".ashlar" in key]


def test_restore_reports_its_result(cluster, bucket, webhook):
    [stored, *_] = bucket.put("removed", "kept")
    cluster.run("fs", "snapshot", "allow", bucket.path)
    cluster.run("fs", "snapshot", "create", bucket.path, "s")
    bucket.call("delete_object", Key="removed")
    bucket.put("added")
    bucket.subscribe(f"--webhook={webhook.url}")
    cluster.run("fs", "snapshot", "restore", "--yes", bucket.path, "s")
    bucket.wait_until_delivered()
    records = [(record["eventName"], key_of(record), record["s3"]["object"].get("eTag")) for record in webhook.records()]
    assert records == [("ObjectRemoved:Delete", "added", None), ("ObjectCreated:Put", "removed", stored["ETag"].strip('"'))]


def test_consumer_follows_a_failover_and_a_failback(cluster, bucket, webhook, tmp_path):
    def mirror(source, target):
        source.run("mirror", bucket.path, f"--to={target.client_config}:{bucket.path}", "--notifications")

    def fail_over(site, count):
        site.run("fs", "snapshot", "restore", "--yes", "--latest=mirror-copy", bucket.path)
        wait_until("the rules begin", lambda: list(map(key_of, webhook.records())).count("") == count, DELIVERY_TIMEOUT)

    bucket.subscribe(f"--webhook={webhook.url}")
    bucket.put("price")
    bucket.wait_until_delivered()
    with NotifyingCluster(cluster.ashlar, tmp_path / "c") as standby:
        standby.start()
        standby.ensure_gateway()
        with pytest.raises(RuntimeError, match="which the other cluster lacks"):
            mirror(cluster, standby)
        standby.run("admin", "target", "add", bucket.name, f"--webhook={webhook.url}")
        mirror(cluster, standby)
        assert "dormant until the failover" in standby.report("target", "ls")
        fail_over(standby, 1)
        standby.s3(OWNER).put_object(Bucket=bucket.name, Key="price", Body=b"22")
        wait_until("the standby notifies", lambda: len(webhook.records()) == 3, DELIVERY_TIMEOUT)
        mirror(standby, cluster)
        fail_over(cluster, 2)
    bucket.call("put_object", Key="price", Body=b"333")
    bucket.wait_until_delivered()
    sequencers = [record["s3"]["object"]["sequencer"] for record in webhook.records()]
    assert sequencers == sorted(set(sequencers))
    copy = manual_consumer(bucket.s3, bucket.name)
    for record in reversed(webhook.accepted):
        copy.apply(record)
    assert copy.objects == {"price": b"333"}


def test_replay_continues_across_failures(cluster, bucket, webhook):
    keys = [f"in/{number:03}" for number in range(300)]
    cluster.run("fs", "mkdir", f"{bucket.path}/in")
    cluster.run("fs", "touch", *(f"{bucket.path}/{key}" for key in [*keys, "other"]))
    failures = {"in/100", "in/250"}
    webhook.answer = lambda request: 503 if request.keys[0] in failures and not failures.remove(request.keys[0]) else 200
    bucket.subscribe(f"--webhook={webhook.url}")
    cluster.run("admin", "target", "replay", bucket.name, f"--bucket={bucket.name}", "--prefix=in/")
    bucket.wait_until_delivered()
    assert list(map(key_of, webhook.accepted)) == ["in/", "in/", *keys]
    assert len({record["s3"]["object"]["sequencer"] for record in webhook.accepted}) == 1
    unsubscribed = NotifyingBucket(cluster, "unsubscribed")
    with pytest.raises(RuntimeError, match="has no rule for target"):
        cluster.run("admin", "target", "replay", bucket.name, f"--bucket={unsubscribed.name}")
