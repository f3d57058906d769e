"""Measures parallel requests to a slow webhook, and the delay that a frozen Kafka broker causes. Prints one JSON object per line."""

import argparse
import itertools
import signal
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path

import trustme
from harness.commands import ASHLAR
from harness.results import report
from harness.wait import wait_until
from harness.webhook_server import DELIVERY_TIMEOUT, WebhookRequest, WebhookServer
from kafka import KafkaAdminClient
from kafka.admin import NewTopic
from kafka_broker import KafkaBroker, write_stores
from notifying_cluster import NotifyingBucket, NotifyingCluster

LANES = 16
OBJECTS = 320
# In seconds: the work of the webhook for one object.
WORK = 1
# Enough for each partition to have one.
KAFKA_OBJECTS = 12


def objects_per_second(bucket: NotifyingBucket) -> float:
    def work(request: WebhookRequest) -> int:
        time.sleep(WORK)
        return 200

    with WebhookServer() as webhook:
        webhook.answer = work
        bucket.subscribe(f"--webhook={webhook.url}", f"--parallel={LANES}")
        start = time.monotonic()
        bucket.cluster.run("fs", "touch", *(f"{bucket.path}/{number}" for number in range(OBJECTS)))
        wait_until("all objects arrive", lambda: len(webhook.records()) == OBJECTS, DELIVERY_TIMEOUT)
        return OBJECTS / (time.monotonic() - start)


def delay_after_move(bucket: NotifyingBucket, brokers: list[KafkaBroker]) -> float:
    """Freezes the second broker. Returns the seconds from the move of its partitions until the bucket has no backlog."""
    with closing(KafkaAdminClient(bootstrap_servers=brokers[0].address)) as admin:
        admin.create_topics([NewTopic(bucket.name, -1, -1, replica_assignments={0: [1, 2], 1: [2, 3], 2: [3, 1]})])
    bucket.subscribe(f"--kafka={','.join(broker.address for broker in brokers)}", f"--topic={bucket.name}")
    keys = [f"key-{number}" for number in range(KAFKA_OBJECTS)]
    bucket.put(*keys)
    bucket.wait_until_delivered()
    # The broker logs each partition that it leads, and the third one takes over from the second.
    takeover = f"Leader {bucket.name}-1 with topic id"
    brokers[1].process.send_signal(signal.SIGSTOP)
    try:
        bucket.put(*keys)
        wait_until("the partitions have moved", lambda: takeover in brokers[2].log.read_text(), DELIVERY_TIMEOUT)
        moved = time.monotonic()
        bucket.wait_until_delivered()
        return time.monotonic() - moved
    finally:
        brokers[1].kill()
        brokers[1].start()


def start_brokers(stack: ExitStack, directory: Path) -> list[KafkaBroker]:
    stores = write_stores(directory, trustme.CA())
    brokers: list[KafkaBroker] = []
    for number in (1, 2, 3):
        broker = KafkaBroker(Path(tempfile.mkdtemp(dir=directory)), *stores, number, brokers[0].controller if brokers else "")
        stack.callback(broker.kill)
        broker.start()
        brokers.append(broker)
    return brokers


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=3, help="default: %(default)s")
    runs = range(parser.parse_args().runs)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        cluster = stack.enter_context(NotifyingCluster(ASHLAR, directory / "cluster"))
        cluster.start()
        cluster.ensure_gateway()
        buckets = (NotifyingBucket(cluster, f"bucket-{number}") for number in itertools.count())
        report("notifications.slow_webhook", "ops/s", [objects_per_second(next(buckets)) for _ in runs])
        brokers = start_brokers(stack, directory)
        report("notifications.frozen_broker", "s", [delay_after_move(next(buckets), brokers) for _ in runs])


if __name__ == "__main__":
    main()
