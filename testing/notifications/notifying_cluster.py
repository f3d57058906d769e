"""A cluster with S3 gateways, and buckets of an ordinary user that have a target of the same name."""

import json
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, ProxyHandler, Request, build_opener

import boto3
from harness.cluster import Cluster
from harness.ports import reserve_ports
from harness.wait import wait_until
from harness.webhook_server import DELIVERY_TIMEOUT

OWNER = 1001
STRANGER = 1002
ALL_EVENTS = ("s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:LifecycleExpiration:*")


def queue(target: str, events: tuple[str, ...] = ALL_EVENTS, **filters: str) -> dict[str, Any]:
    rules = [{"Name": name, "Value": value} for name, value in filters.items()]
    return {"QueueArn": f"arn:aws:sqs:::{target}", "Events": list(events)} | ({"Filter": {"Key": {"FilterRules": rules}}} if rules else {})


class NotifyingCluster(Cluster):
    def __init__(self, ashlar: str, root: Path) -> None:
        super().__init__(ashlar, root, nodes=1)
        self.addresses = {name: f"127.0.0.1:{reserve_ports()}" for name in ("s3", "s3-spare")}
        self.endpoint = f"http://{self.addresses['s3']}"
        self._keys: dict[int, dict[str, str]] = {}

    def ensure_gateway(self, name: str = "s3") -> None:
        if name not in self.processes:
            self.log(name).unlink(missing_ok=True)
            self.start_s3({"s3": {"listen": self.addresses[name]}}, name)

    def key(self, uid: int) -> dict[str, str]:
        if uid not in self._keys:
            self._keys[uid] = json.loads(self.run("admin", "key", "create", f"--user={uid}", "--json"))
        return self._keys[uid]

    def s3(self, uid: int) -> Any:
        key = self.key(uid)
        return boto3.client("s3", "us-east-1", endpoint_url=self.endpoint, aws_access_key_id=key["access_key"], aws_secret_access_key=key["secret_key"])

    def report(self, *arguments: str) -> str:
        """Returns the output of an `admin` command, whatever its exit code."""
        return self.attempt("admin", *arguments).stdout

    def page(self, path: str, uid: int = 0) -> str:
        browser = build_opener(ProxyHandler({}), HTTPCookieProcessor())
        form = urlencode({name: self.key(uid)[name] for name in ("access_key", "secret_key")})
        browser.open(Request(f"{self.web_page()}/sign-in", form.encode(), {"Origin": self.web_page()})).close()
        with browser.open(self.web_page() + path) as response:
            return str(response.read().decode())


class NotifyingBucket:
    def __init__(self, cluster: NotifyingCluster, name: str) -> None:
        self.cluster = cluster
        self.name = name
        self.path = f"/s3/{name}"
        self.s3 = cluster.s3(OWNER)
        self.call("create_bucket")

    def call(self, method: str, **parameters: Any) -> Any:
        return getattr(self.s3, method)(Bucket=self.name, **parameters)

    def put(self, *keys: str) -> list[Any]:
        return [self.call("put_object", Key=key, Body=b"content") for key in keys]

    def set_target(self, *options: str) -> dict[str, str]:
        return dict(json.loads(self.cluster.run("admin", "target", "add", self.name, "--replace", "--json", *options)))

    def configure(self, **configuration: Any) -> None:
        self.call("put_bucket_notification_configuration", NotificationConfiguration=configuration)

    def subscribe(self, *options: str) -> dict[str, str]:
        """Sends all events to a target with these options."""
        target = self.set_target(*options)
        self.configure(QueueConfigurations=[queue(self.name)])
        return target

    def subscription(self) -> dict[str, Any]:
        """Returns the state of the subscription, which is empty if there is none."""
        targets = json.loads(self.cluster.run("admin", "target", "ls", "--json"))
        return next((status for target in targets for status in target["subscriptions"] if status["bucket"] == self.name), {})

    def wait_for_error(self, text: str) -> None:
        wait_until(f"the last error has {text!r}", lambda: text in (self.subscription()["last_error"] or ""), DELIVERY_TIMEOUT)

    def wait_until_delivered(self) -> None:
        wait_until("the backlog is delivered", lambda: not self.subscription().get("pending"), DELIVERY_TIMEOUT)
