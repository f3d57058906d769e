"""Delivery to a real Kafka broker."""

import json
from contextlib import closing

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key
from harness.ports import reserve_ports
from harness.webhook_server import DELIVERY_TIMEOUT
from kafka import KafkaAdminClient, KafkaConsumer, TopicPartition
from kafka.admin import NewTopic
from kafka_broker import PASSWORD, USER, KafkaBroker

PARTITIONS = 3


@pytest.fixture(scope="module")
def broker(tmp_path_factory, authority):
    directory = tmp_path_factory.mktemp("kafka")
    certificate = authority.issue_cert("127.0.0.1")
    key = load_pem_private_key(certificate.private_key_pem.bytes(), None).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (directory / "server.pem").write_bytes(key + certificate.cert_chain_pems[0].bytes())
    broker = KafkaBroker(directory, directory / "server.pem")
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
