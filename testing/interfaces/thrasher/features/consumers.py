"""A webhook that can be slow, silent or refusing, and the copies that the manual's consumer makes from its records."""

import json
import random
import time
from collections import Counter
from typing import Any

from harness.manual_consumer import manual_consumer
from harness.webhook_server import Record, WebhookRequest, WebhookServer

from ..checks import Check, Violation
from ..tree import name_of

# In seconds: the time of a slow answer, and the `--timeout` that a silence exceeds.
SLOW_ANSWER = 0.2
SHORT_TIMEOUT = 2
# The number of earlier records that the shuffled copy gets again with the new ones.
REPEATED = 3


class FaultyWebhook(WebhookServer):
    def __init__(self) -> None:
        super().__init__()
        self.answer = self._answer
        # Empty, `slow`, `down`, or `silent` for the next request.
        self.fault = ""
        # Keys that end with this name are refused.
        self.refused_name: str | None = None
        # The number of events after which a gateway may repeat records.
        self.disruptions = 0

    def refuses(self, key: str) -> bool:
        return name_of(key) == self.refused_name

    def _answer(self, request: WebhookRequest) -> int:
        if self.fault == "down" or any(map(self.refuses, request.keys)):
            self.disruptions += 1
            return 503 if self.fault == "down" else 422
        if self.fault == "silent":
            # The records are processed after the gateway has given up.
            self.fault = ""
            time.sleep(2 * SHORT_TIMEOUT)
        elif self.fault == "slow":
            time.sleep(SLOW_ANSWER)
        return 200

    def check_repetitions(self) -> None:
        for record, count in Counter(map(json.dumps, self.accepted[:])).most_common(1):
            if count > 1 + self.disruptions:
                raise Violation(Check.FEED, f"a notification arrived {count} times after {self.disruptions} disruptions: {record}")


class BucketCopies:
    """One copy gets the records shuffled and repeated. The other ignores sequencers, and relies on the order of arrival."""

    def __init__(self, bucket: str, suffix: str) -> None:
        self.shuffled, self.ordered = (manual_consumer(None, bucket, suffix) for _ in range(2))
        self._applied = 0

    def apply(self, s3: Any, records: list[Record]) -> None:
        """Applies the new ones among all records, with a client whose credentials are still valid."""
        self.shuffled.s3 = self.ordered.s3 = s3
        if len(records) == self._applied:
            return
        mixed = records[max(0, self._applied - REPEATED) :]
        for record in random.Random(self._applied).sample(mixed, len(mixed)):
            self.shuffled.apply(record)
        for number, record in enumerate(records[self._applied :], self._applied):
            self.ordered.apply(record | {"s3": {"object": record["s3"]["object"] | {"sequencer": f"{number:016X}"}}})
        self._applied = len(records)
