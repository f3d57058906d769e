"""The states that steps have left in a bucket, against which each notification is checked."""

import bisect
from dataclasses import dataclass

from harness.webhook_server import Record, key_of

from ..checks import Check, Violation
from .feed_replay import is_below


@dataclass(frozen=True)
class BucketState:
    # In microseconds, like a sequencer.
    time: int
    # The sizes of the files that no writer has open.
    finished: dict[str, int]
    # For each reader of the subscription, the directories that it cannot list.
    closed: list[set[str]]
    # Whether the step that led here may have finished files that it then changed again.
    has_transient_files: bool = False

    def hides(self, key: str) -> bool:
        return all(is_below(key.removesuffix("/"), directories) for directories in self.closed)


class BucketHistory:
    def __init__(self) -> None:
        self.states: list[BucketState] = []

    def has_hidden(self, key: str) -> bool:
        return any(state.hides(key) for state in self.states)

    def check(self, record: Record, may_be_listed: bool) -> None:
        """Checks a record against the states before and after its step. One from the listing of a tree may show any later state."""
        fields = record["s3"]["object"]
        key, flags = key_of(record), record.get("ashlar", {})
        after = max(1, bisect.bisect_left(self.states, int(fields["sequencer"], 16), key=lambda state: state.time))
        states = self.states[after - 1 : None if may_be_listed else after + 1]
        # The key of a tree can be the prefix of the rule.
        if not flags.get("tree") and all(state.hides(key) for state in states):
            raise Violation(Check.PERMISSIONS, f"a notification names {key!r}, which its subscriber cannot list")
        is_finished_file = record["eventName"].startswith("ObjectCreated") and not flags and not key.endswith("/")
        if not is_finished_file or any(state.has_transient_files for state in states[1:]):
            return
        if all(state.finished.get(key) != fields["size"] for state in states):
            raise Violation(Check.FEED, f"a notification gives {key!r} the size {fields['size']}, with which no writer has left it")
