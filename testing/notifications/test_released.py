"""A gateway of the last release beside one of this version."""

from harness.releases import released_program
from harness.webhook_server import key_of


def test_replay_takes_a_subscription_from_a_released_gateway(cluster, bucket, webhook):
    cluster.stop("s3")
    cluster.start_s3({"s3": {"listen": cluster.addresses["s3"]}}, "s3-released", program=released_program())
    try:
        bucket.subscribe(f"--webhook={webhook.url}")
        bucket.put("a")
        webhook.wait_for("a")
        # The released gateway is in its turn, and cannot list the objects of a replay.
        cluster.run("admin", "target", "replay", bucket.name, f"--bucket={bucket.name}")
        bucket.put("b")
        cluster.ensure_gateway("s3-spare")
        bucket.wait_until_delivered()
    finally:
        cluster.kill(*{"s3-released", "s3-spare"} & cluster.processes.keys())
    sequencers = {key: max(record["s3"]["object"]["sequencer"] for record in webhook.accepted if key_of(record) == key) for key in ("", "a", "b")}
    assert sequencers[""] == sequencers["a"] < sequencers["b"]
