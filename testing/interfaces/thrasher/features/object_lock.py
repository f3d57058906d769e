"""Legal holds in a bucket with versioning."""

from dataclasses import dataclass

from ..checks import Check, Result, Violation, check_verdict
from ..dice import Dice
from ..interfaces.base import Interface
from ..interfaces.s3 import S3
from ..steps import Operation, Step
from ..tree import content_at
from ..trial import Trial
from .base import Feature
from .versions import EnableVersioning, Versions


@dataclass(frozen=True)
class Hold(Operation):
    """Locks the current version of a key, and tries to delete that version as the superuser."""

    method = "request"
    path: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        return Step("root", "s3", cls(dice.file()))

    def sources(self) -> tuple[str, ...]:
        return (self.path,)

    def applies(self, trial: Trial, client: Interface) -> bool:
        return trial.feature(Versions).is_enabled and content_at(trial.tree, self.path) is not None

    def perform(self, trial: Trial, step: Step) -> Result:
        client = trial.client_as(S3, step)
        trial.require("enabling", lambda: client.request("put_object_lock_configuration", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"}))
        actual = trial.call(lambda: client.request("put_object_legal_hold", Key=self.path, LegalHold={"Status": "ON"}))
        if trial.is_excused(step, actual):
            return actual
        check_verdict(actual, Result())
        # The other names of the file stay writable, so the version is a copy.
        trial.reference.separate(self.path)
        trial.tree = trial.tree | trial.reference.scan()
        trial.feature(Versions).protect(self.path)
        version = trial.require("HeadObject", lambda: client.request("head_object", Key=self.path)).value.get("VersionId", "null")
        if not trial.call(lambda: client.request("delete_object", Key=self.path, VersionId=version)).error:
            raise Violation(Check.CONSERVATION, f"a version of {self.path!r} was deleted despite its legal hold")
        return actual


class ObjectLock(Feature):
    setup = (Step("owner", "s3", EnableVersioning()),)
    operations = (Hold,)
    frequency = 0.1
    needs_bucket = True
