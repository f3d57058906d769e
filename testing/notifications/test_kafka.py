"""Delivery to a real Kafka broker."""

import json
import signal
from contextlib import ExitStack, closing

import pytest
from harness.ports import reserve_ports
from harness.webhook_server import DELIVERY_TIMEOUT
from kafka import KafkaAdminClient, KafkaConsumer, TopicPartition
from kafka.admin import NewTopic
from kafka_broker import PASSWORD, USER, KafkaBroker, write_stores

PARTITIONS = 3


@pytest.fixture(scope="module")
def broker(tmp_path_factory, authority):
    directory = tmp_path_factory.mktemp("kafka")
    broker = KafkaBroker(directory, *write_stores(directory, authority))
    try:
        broker.start()
        yield broker
    finally:
        broker.kill()


def create_topic(broker, name):
    with closing(KafkaAdminClient(bootstrap_servers=broker.address)) as admin:
        admin.create_topics([NewTopic(name, PARTITIONS, 1)])


def consume(broker, topic, count):
    """Returns the first `count` distinct messages."""
    messages = {}
    with closing(KafkaConsumer(bootstrap_servers=broker.address, auto_offset_reset="earliest", consumer_timeout_ms=DELIVERY_TIMEOUT * 1000)) as consumer:
        consumer.assign([TopicPartition(topic, partition) for partition in range(PARTITIONS)])
        while len(messages) < count:
            message = next(consumer)
            messages.setdefault(message.value, message)
    return list(messages.values())


def test_keys_keep_their_order_across_a_killed_broker(bucket, broker):
    keys = [f"key-{number}" for number in range(12)]
    bucket.subscribe(f"--kafka={broker.address}", "--topic=events")
    bucket.put(*keys)
    bucket.wait_for_error("the topic events does not exist")
    create_topic(broker, "events")
    bucket.wait_until_delivered()
    broker.kill()
    bucket.call("delete_objects", Delete={"Objects": [{"Key": key} for key in keys]})
    bucket.wait_for_error("Connection refused")
    broker.start()

    messages = consume(broker, "events", 2 * len(keys))
    assert len({message.partition for message in messages}) == PARTITIONS
    for key in keys:
        history = [message for message in messages if message.key.decode() == f"{bucket.name}/{key}"]
        assert [record["eventName"] for message in history for record in json.loads(message.value)["Records"]] == ["ObjectCreated:Put", "ObjectRemoved:Delete"]
        assert history[0].partition == history[1].partition


@pytest.mark.parametrize("mechanism", ["plain", "scram-sha-256", "SCRAM-SHA-512"])
def test_tls_and_sasl(cluster, bucket, broker, ca_file, mechanism):
    create_topic(broker, bucket.name)
    password = ca_file.with_name("password")
    login = [f"--sasl={mechanism}", f"--sasl-user={USER}", f"--sasl-password-file={password}"]
    options = [f"--kafka={broker.secure_address}", f"--topic={bucket.name}", "--tls", f"--ca-file={ca_file}", *login]
    password.write_text("wrong")
    bucket.set_target(*options)
    with pytest.raises(RuntimeError, match="SaslAuthenticationFailed"):
        cluster.run("admin", "target", "test", bucket.name)
    password.write_text(PASSWORD)
    bucket.subscribe(*options)
    bucket.put("k")
    assert consume(broker, bucket.name, 1)[0].key.decode() == f"{bucket.name}/k"


def test_backlog_passes_a_quota_and_a_dead_bootstrap_server(cluster, bucket, broker):
    create_topic(broker, bucket.name)
    bucket.subscribe(f"--kafka=127.0.0.1:{reserve_ports()},{broker.address}", f"--topic={bucket.name}")
    # The broker allows a burst of ten seconds, which is about 150 records.
    keys = [f"{bucket.name}/{number}" for number in range(200)]
    with broker.quota("ashlar", bytes_per_second=10_000):
        cluster.run("fs", "touch", *(f"/s3/{key}" for key in keys))
        bucket.wait_until_delivered()
    assert {message.key.decode() for message in consume(broker, bucket.name, len(keys))} == set(keys)


def test_client_certificate(cluster, bucket, broker, authority, ca_file):
    create_topic(broker, bucket.name)
    options = [f"--kafka={broker.mutual_address}", f"--topic={bucket.name}", "--tls", f"--ca-file={ca_file}"]
    bucket.set_target(*options)
    assert cluster.attempt("admin", "target", "test", bucket.name).returncode == 1
    own, other = authority.issue_cert("gateway"), authority.issue_cert("other")
    certificate, key = ca_file.with_name("gateway.pem"), ca_file.with_name("gateway.key")
    # As Windows saves a bundle that begins with the issuer.
    certificate.write_text((ca_file.read_bytes() + own.cert_chain_pems[0].bytes()).decode(), encoding="utf-16", newline="\r\n")
    with pytest.raises(RuntimeError, match="holds no private key"):
        bucket.set_target(*options, f"--cert-file={certificate}")
    options += [f"--cert-file={certificate}", f"--key-file={key}"]
    other.private_key_pem.write_to_path(key)
    with pytest.raises(RuntimeError, match="has no usable key of the certificate"):
        bucket.set_target(*options)
    own.private_key_pem.write_to_path(key)
    bucket.subscribe(*options)
    bucket.put("k")
    assert consume(broker, bucket.name, 1)[0].key.decode() == f"{bucket.name}/k"


def test_frozen_broker_fails_no_request(bucket, broker, tmp_path_factory):
    with ExitStack() as stack:
        others = [KafkaBroker(tmp_path_factory.mktemp("kafka"), *broker.stores, number, broker.controller) for number in (2, 3)]
        for other in others:
            stack.callback(other.kill)
            other.start()
        with closing(KafkaAdminClient(bootstrap_servers=broker.address)) as admin:
            admin.create_topics([NewTopic(bucket.name, -1, -1, replica_assignments={0: [1, 2], 1: [2, 3], 2: [3, 1]})])
        # The timeout lets Kafka take its time to move the partitions. A request that waited for the frozen broker would exceed any.
        brokers = ",".join(each.address for each in [*others, broker])
        bucket.subscribe(f"--kafka={brokers}", f"--topic={bucket.name}", "--timeout=90s")
        keys = [f"key-{number}" for number in range(24)]
        bucket.put(*keys[:12])
        bucket.wait_until_delivered()
        last_error = bucket.subscription()["last_error_time"]
        others[0].process.send_signal(signal.SIGSTOP)
        bucket.put(*keys[12:])
        bucket.wait_until_delivered()
        status = bucket.subscription()
        assert status["last_error_time"] == last_error or "no answer" not in status["last_error"], status
        others[0].kill()
        assert {message.key.decode() for message in consume(broker, bucket.name, len(keys))} == {f"{bucket.name}/{key}" for key in keys}
