"""The Kafka broker of the cookbook, with further listeners that require SASL or a client certificate."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import trustme
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key
from harness.ports import reserve_ports
from harness.wait import wait_until

USER = "producer"
PASSWORD = "secret"
CLUSTER_ID = "bm90aWZpY2F0aW9ucy0wMQ"
# In seconds.
START_TIMEOUT = 240


def java(*arguments: str | Path) -> list[str | Path]:
    return ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{os.environ['KAFKA_JARS']}/*", *arguments]


def write_stores(directory: Path, authority: trustme.CA) -> tuple[Path, Path]:
    """Returns the files `key_store` and `authority` of a broker."""
    certificate = authority.issue_cert("127.0.0.1")
    key = load_pem_private_key(certificate.private_key_pem.bytes(), None).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (directory / "server.pem").write_bytes(key + certificate.cert_chain_pems[0].bytes())
    authority.cert_pem.write_to_path(directory / "ca.pem")
    return directory / "server.pem", directory / "ca.pem"


class KafkaBroker:
    """A formatted broker. `key_store` has its key and certificate in PEM, and `authority` that of its clients.

    The broker with `number` 1 is also the controller, which the others name as `controller`.
    """

    def __init__(self, directory: Path, key_store: Path, authority: Path, number: int = 1, controller: str = "") -> None:
        self.address, self.secure_address, self.mutual_address = (f"127.0.0.1:{reserve_ports()}" for _ in range(3))
        self.controller = controller or f"127.0.0.1:{reserve_ports()}"
        self.stores = (key_store, authority)
        listeners = f"PLAINTEXT://{self.address},SASL_SSL://{self.secure_address},SSL://{self.mutual_address}"
        self.config = directory / "server.properties"
        self.log = directory / "kafka.log"
        self.process: subprocess.Popen[bytes] | None = None
        modules = "org.apache.kafka.common.security"
        settings = {
            "process.roles": "broker" if controller else "broker,controller",
            "node.id": number,
            "listeners": listeners if controller else f"{listeners},CONTROLLER://{self.controller}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL,CONTROLLER:PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@{self.controller}",
            "log.dirs": directory / "logs",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": key_store,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": authority,
            "listener.name.ssl.ssl.client.auth": "required",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "listener.name.sasl_ssl.plain.sasl.jaas.config": f'{modules}.plain.PlainLoginModule required user_{USER}="{PASSWORD}";',
        } | {f"listener.name.sasl_ssl.scram-sha-{bits}.sasl.jaas.config": f"{modules}.scram.ScramLoginModule required;" for bits in (256, 512)}
        self.config.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        users = [f"--add-scram=SCRAM-SHA-{bits}=[name={USER},password={PASSWORD}]" for bits in (256, 512) if not controller]
        subprocess.run(java("kafka.tools.StorageTool", "format", "--config", self.config, "--cluster-id", CLUSTER_ID, *users), check=True, stdout=subprocess.DEVNULL)

    def start(self) -> None:
        with self.log.open("w") as log:
            process = self.process = subprocess.Popen(java("kafka.Kafka", self.config), stdout=log, stderr=log)
        wait_until("Kafka has started", lambda: process.poll() is not None or "Kafka Server started" in self.log.read_text(), START_TIMEOUT)
        if process.returncode is not None:
            raise RuntimeError(self.log.read_text()[-4000:])

    @contextmanager
    def quota(self, client: str, bytes_per_second: int) -> Iterator[None]:
        command = java("kafka.admin.ConfigCommand", "--bootstrap-server", self.address, "--alter", "--client", client)
        subprocess.run([*command, "--add-config", f"producer_byte_rate={bytes_per_second}"], check=True)
        try:
            yield
        finally:
            subprocess.run([*command, "--delete-config", "producer_byte_rate"], check=True)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
