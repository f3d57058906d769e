"""A webhook for all events of the bucket. Each file that a step changes must have a new record with its size."""

from dataclasses import dataclass

from harness.wait import wait_until
from harness.webhook_server import Record, WebhookServer, key_of

from ..checks import Check, Result, Violation
from ..interfaces.s3 import S3
from ..steps import Operation, Step
from ..tree import Tree, is_within, name_of
from ..trial import Trial
from .base import Feature
from .writers import Writers

EVENTS = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:LifecycleExpiration:*"]
# In seconds.
TIMEOUT = 60


def covers(record: Record, path: str, size: int | None) -> bool:
    """Returns whether a record announces a file of this size at a path, or for None its removal."""
    key = key_of(record)
    is_creation = record["eventName"].startswith("ObjectCreated")
    # A consumer lists a directory again, and a key after the deletion of one of its versions.
    if key.endswith("/") or (key != path and is_creation):
        return is_within(path, key.removesuffix("/")) and (size is None or "ashlar" in record)
    fields = record["s3"]["object"]
    is_version_deletion = record["eventName"].endswith(":Delete") and "versionId" in fields
    return key == path and (is_version_deletion or fields.get("size") == size)


@dataclass(frozen=True)
class Subscribe(Operation):
    method = "request"

    def perform(self, trial: Trial, step: Step) -> Result:
        target = trial.feature(Notifications).start()
        rules = {"QueueConfigurations": [{"QueueArn": f"arn:aws:sqs:::{target}", "Events": EVENTS}]}
        client = trial.client_as(S3, step)
        return trial.require("the configuration", lambda: client.request("put_bucket_notification_configuration", NotificationConfiguration=rules))


class Notifications(Feature):
    setup = (Step("root", "s3", Subscribe()),)
    needs_bucket = True

    def __init__(self, trial: Trial) -> None:
        super().__init__(trial)
        self._webhook: WebhookServer | None = None
        self._tree: Tree = {}
        # The number of records that had arrived before the step.
        self._known = 0

    def start(self) -> str:
        """Returns the name of the target."""
        name = name_of(self.trial.root)
        if not self._webhook:
            self._webhook = self.trial.enter_context(WebhookServer())
            self._tree = self.trial.observe()
            self.trial.world.run("admin", "target", "add", name, f"--webhook={self._webhook.url}")
        return name

    def record(self, step: Step, result: Result, before: Tree) -> None:
        # The events of a writer are due only when it has closed its file.
        if not self._webhook or self.trial.feature(Writers).files:
            return
        arrived = len(self._webhook.accepted)
        tree = self.trial.observe()
        old, new = ({path: entry for path, entry in entries.items() if entry.size is not None} for entries in (self._tree, tree))
        for path in old.keys() - new.keys():
            self._expect(path, None)
        for path, entry in new.items():
            if path not in old or (old[path].content, old[path].target) != (entry.content, entry.target):
                self._expect(path, entry.size)
        self._tree = tree
        self._known = arrived
        order = [record["s3"]["object"]["sequencer"] for record in self._webhook.records()]
        if order != sorted(order):
            raise Violation(Check.FEED, f"the notifications have the order {order}")

    def _expect(self, path: str, size: int | None) -> None:
        accepted = self._webhook.accepted
        try:
            wait_until("the notification arrives", lambda: any(covers(record, path, size) for record in accepted[self._known :]), TIMEOUT)
        except TimeoutError:
            received = [(record["eventName"], record["s3"]["object"]) for record in accepted[self._known :]]
            raise Violation(Check.FEED, f"no notification gives {path!r} the size {size}: {received}") from None

    def close(self) -> None:
        if self._webhook:
            self.trial.world.run("admin", "target", "rm", "--force", name_of(self.trial.root))
