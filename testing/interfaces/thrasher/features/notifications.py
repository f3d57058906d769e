"""A subscription of the bucket. Whenever its lag is zero, the manual's consumer must have all that the subscriber can list."""

import json
import time
from dataclasses import dataclass

from harness.wait import wait_until
from harness.webhook_server import key_of

from ..checks import Check, Result, Violation
from ..dice import PLAIN_NAMES, Dice
from ..interfaces import LEGACY_INTERFACES
from ..interfaces.base import Interface
from ..interfaces.s3 import S3, translated_errors
from ..steps import Operation, Step
from ..tree import Tree, is_within, name_of
from ..trial import Trial
from ..users import USERS
from .base import Feature, as_root
from .bucket_history import BucketHistory, BucketState
from .consumers import SHORT_TIMEOUT, BucketCopies, FaultyWebhook
from .feeds import KillLeader, view_of
from .interruptions import TARGET
from .kills import KilledWriter, KillGateway
from .writers import Writers

EVENTS = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:LifecycleExpiration:*"]
# In seconds. It exceeds the longest pause between two attempts of a gateway.
TIMEOUT = 60
WITH_TIMEOUT = f"--timeout={SHORT_TIMEOUT}s"
WITH_REFUSALS = "--refused-to=/refused"
EXPANDING = "--expand-trees"
OPTIONS = ("--batch=8", "--parallel=4", EXPANDING, WITH_TIMEOUT, WITH_REFUSALS)


@dataclass(frozen=True)
class Subscribe(Operation):
    """Sets one rule for all events, and replays the objects that exist already."""

    method = "request"
    weight = 6
    prefix: str = ""
    suffix: str = ""
    # Those of `admin target add`.
    options: tuple[str, ...] = ()

    @classmethod
    def draw(cls, dice: Dice) -> Step:
        prefix = dice.weighted({"": 6, "a": 2, "a/": 1, "b/a": 1})
        suffix = dice.weighted({"": 6, "a": 1, "1": 1})
        options = tuple(option for option in OPTIONS if dice.chance(0.3))
        return Step(dice.choice(("root", "owner", "owner")), "s3", cls(prefix, suffix, options))

    def applies(self, trial: Trial, client: Interface) -> bool:
        return not trial.feature(Notifications).subscription

    def perform(self, trial: Trial, step: Step) -> Result:
        subscription = trial.feature(Notifications).subscription = Subscription(trial, step, self)
        return trial.require("subscribing", subscription.start)


@dataclass(frozen=True)
class DisturbTarget(Operation):
    """Begins a fault of the webhook, which lasts until the next `CatchUp`."""

    method = "run"
    weight = 1.5
    # `slow`, `down`, `silent`, or the last name of the keys that it refuses.
    fault: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls(dice.choice(("slow", "down", "silent", dice.choice(PLAIN_NAMES)))))

    def applies(self, trial: Trial, client: Interface) -> bool:
        subscription = trial.feature(Notifications).subscription
        needed = WITH_REFUSALS if self.fault in PLAIN_NAMES else WITH_TIMEOUT if self.fault == "silent" else None
        return subscription is not None and subscription.webhook.refused_name is None and needed in (None, *subscription.rule.options)

    def perform(self, trial: Trial, step: Step) -> Result:
        webhook = trial.feature(Notifications).subscription.webhook
        if self.fault in PLAIN_NAMES:
            webhook.refused_name = self.fault
        else:
            webhook.fault = self.fault
        return Result()


@dataclass(frozen=True)
class CatchUp(Operation):
    """Repairs the webhook, waits for the backlog, and compares the copies with the bucket."""

    method = "run"
    weight = 4

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return as_root(cls())

    def applies(self, trial: Trial, client: Interface) -> bool:
        return trial.feature(Notifications).subscription is not None

    def perform(self, trial: Trial, step: Step) -> Result:
        trial.feature(Notifications).subscription.catch_up()
        return Result()


class Subscription:
    def __init__(self, trial: Trial, step: Step, rule: Subscribe) -> None:
        self.trial = trial
        self.step = step
        self.rule = rule
        # The name of both the bucket and the target.
        self.name = name_of(trial.root)
        self.webhook = trial.enter_context(FaultyWebhook())
        self.history = BucketHistory()
        self.reader = trial.client_as(S3, as_root(rule))
        self.copies = BucketCopies(self.name, rule.suffix)
        # A request that has timed out, or a record that was set aside, arrives late.
        self.is_ordered = not {WITH_TIMEOUT, WITH_REFUSALS} & set(rule.options)
        self._replays: list[range] = []

    def start(self) -> None:
        self.trial.world.run("admin", "target", "add", self.name, f"--webhook={self.webhook.url}", *self.rule.options)
        self.add_state()
        filters = [{"Name": "prefix", "Value": self.rule.prefix}, {"Name": "suffix", "Value": self.rule.suffix}]
        rule = {"QueueArn": f"arn:aws:sqs:::{self.name}", "Events": EVENTS, "Filter": {"Key": {"FilterRules": filters}}}
        self.trial.client_as(S3, self.step).request("put_bucket_notification_configuration", NotificationConfiguration={"QueueConfigurations": [rule]})
        if len(self._present_tree()) > 1:
            self._replay()

    def _replay(self) -> None:
        start = time.time_ns() // 1000
        self.trial.world.run("admin", "target", "replay", self.name, f"--bucket={self.name}")
        self._replays.append(range(start, time.time_ns() // 1000))

    def _present_tree(self) -> Tree:
        return {path: entry for path, entry in self.trial.tree.items() if is_within(path, "")}

    def _open_paths(self) -> set[str]:
        files = self.trial.feature(Writers).files.values()
        return {name for file in files if file.model and not file.is_fenced for name in file.names(self.trial.tree)}

    def add_state(self, unfinished: tuple[str, ...] = (), has_transient_files: bool = False) -> None:
        tree = self._present_tree()
        readers = [user for user in USERS.values() if user.name == self.step.user or user.uid == tree[""].uid]
        closed = [view_of(user, tree, self.trial.reference.root).closed for user in readers]
        excluded = self._open_paths() | set(unfinished)
        finished = {path: entry.size for path, entry in tree.items() if entry.size is not None and path not in excluded}
        self.history.states.append(BucketState(time.time_ns() // 1000, finished, closed, has_transient_files))

    def follow(self, step: Step) -> None:
        operation = step.operation
        previous = self.history.states[-1]
        # Version 0.3.0 registers no writers.
        self.add_state(operation.changes() if isinstance(operation, KilledWriter) else (), step.interface in LEGACY_INTERFACES)
        if isinstance(operation, KillGateway | KillLeader):
            self.webhook.disruptions += 1
            # A slow request of the previous turn may still be open.
            self.is_ordered &= not self.webhook.fault
        # The rights of the bucket's own directory have no record.
        if previous.hides("key") and not self.history.states[-1].hides("key"):
            self._replay()
        self._apply()

    def _apply(self) -> None:
        self.trial.require("the consumer", translated_errors()(lambda: self.copies.apply(self.reader.api, self.webhook.accepted[:])))

    def _status(self) -> dict[str, object]:
        [status] = next(target for target in self.trial.world.json("admin", "target", "ls") if target["name"] == self.name)["subscriptions"]
        return dict(status)

    def _resend(self) -> None:
        """Checks that only refused records were set aside, and delivers them."""
        fs = self.trial.world.observer
        for path in fs.find(f"/refused/{self.name}"):
            for key in map(key_of, json.loads(fs.cat_file(path))["Records"]):
                if not self.webhook.refuses(key):
                    raise Violation(Check.FEED, f"the notification of {key!r} was set aside, although the webhook accepts it")
        self.webhook.refused_name = None
        self.trial.world.run("admin", "target", "resend", self.name)

    def _listing(self) -> dict[str, bytes]:
        pages = self.reader.api.get_paginator("list_objects_v2").paginate(Bucket=self.name, Prefix=self.rule.prefix)
        keys = [item["Key"] for page in pages for item in page.get("Contents", ()) if item["Key"].endswith(self.rule.suffix)]
        # boto3 replaces the bytes that are not UTF-8, and then cannot read such a key.
        return {key: self.reader.read(key) for key in keys if "\N{REPLACEMENT CHARACTER}" not in key}

    def _difference(self) -> str:
        """Describes a key in which a copy differs from the bucket."""
        self._apply()
        listing = self.trial.require("listing the bucket", translated_errors()(self._listing)).value
        copies = {"shuffled": self.copies.shuffled.objects} | ({"ordered": self.copies.ordered.objects} if self.is_ordered else {})
        for name, objects in copies.items():
            for key in sorted((listing.keys() | objects.keys()) - self._open_paths()):
                # A hidden key has no record of its removal.
                is_exempt = self.history.states[-1].hides(key) if key in listing else self.history.has_hidden(key)
                if listing.get(key) != objects.get(key) and not is_exempt:
                    sizes = [len(entries[key]) if key in entries else None for entries in (listing, objects)]
                    records = [(record["eventName"], record["s3"]["object"]) for record in self.webhook.accepted if key.startswith(key_of(record))]
                    return f"{key!r} has the size {sizes[0]}, and in the {name} copy {sizes[1]}, after {records}"
        return ""

    def catch_up(self) -> None:
        def is_equal() -> bool:
            status = self._status()
            if status["pending"]:
                return False
            if self.webhook.refused_name is not None or status.get("refused"):
                self._resend()
            return not self._difference()

        self.webhook.fault = ""
        try:
            # A mount releases its handles a moment after the close, so a lag of zero is not final.
            wait_until("the copies are equal", is_equal, TIMEOUT)
        except TimeoutError:
            raise Violation(Check.FEED, self._difference() or f"the backlog remains: {self._status()}") from None
        self.add_state()
        for record in self.webhook.accepted[:]:
            is_replayed = any(int(record["s3"]["object"]["sequencer"], 16) in period for period in self._replays)
            # The target of an interrupted copy exists only within its step.
            if key_of(record) != TARGET:
                self.history.check(record, is_replayed or EXPANDING in self.rule.options)
        if WITH_TIMEOUT not in self.rule.options:
            self.webhook.check_repetitions()


class Notifications(Feature):
    operations = (Subscribe, DisturbTarget, CatchUp)
    needs_bucket = True
    subscription: Subscription | None = None

    @classmethod
    def first_steps(cls, dice: Dice) -> tuple[Step, ...]:
        return (Subscribe.draw(dice),) if dice.chance(0.7) else ()

    def record(self, step: Step, result: Result, before: Tree) -> None:
        if self.subscription:
            self.subscription.follow(step)

    def finish(self) -> None:
        if self.subscription:
            self.subscription.catch_up()

    def close(self) -> None:
        if self.subscription:
            self.trial.world.run("admin", "target", "rm", "--force", self.subscription.name)
