"""Lifecycle rules whose date has passed."""

import os
from dataclasses import dataclass

from harness.wait import wait_until

from ..checks import Result
from ..dice import Dice
from ..interfaces.base import Interface
from ..interfaces.s3 import S3
from ..steps import Operation, Step
from ..tree import content_at
from ..trial import Trial
from .base import Feature
from .writers import Writers


@dataclass(frozen=True)
class ExpireByRule(Operation):
    """Sets a rule that selects one file, waits for its removal, and removes the rule."""

    method = "request"
    weight = 1.5
    path: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return Step("owner", "s3", cls(dice.file()))

    def changes(self) -> tuple[str, ...]:
        return (self.path,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        # Rules have the rights of the bucket's owner, who can remove every file of the root. They skip files that are being written.
        is_removable = "/" not in self.path and content_at(trial.tree, self.path) is not None and not trial.feature(Writers).files
        return is_removable and [path for path in trial.tree if path.startswith(self.path)] == [self.path]

    def perform(self, trial: Trial, step: Step) -> Result:
        client = trial.client_as(S3, step)
        rule = {"Status": "Enabled", "Filter": {"Prefix": self.path}, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}
        trial.require("setting the rule", lambda: client.request("put_bucket_lifecycle_configuration", LifecycleConfiguration={"Rules": [rule]}))
        trial.require("the expiry", lambda: wait_until("the object expires", lambda: not trial.world.observer.exists(client.absolute(self.path))))
        os.unlink(trial.reference.local(self.path))
        return trial.require("removing the rule", lambda: client.request("delete_bucket_lifecycle"))


class Lifecycle(Feature):
    operations = (ExpireByRule,)
    frequency = 0.2
    needs_bucket = True
