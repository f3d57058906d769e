"""Writers that sync often enough to get a write journal."""

from dataclasses import dataclass

from ..checks import Result
from ..dice import KIB, content
from ..steps import Step
from ..trial import Trial
from .base import Feature
from .writers import OpenAppender, Writers, write

# An inline file gets no journal, so the first record exceeds that limit.
RECORDS = (17 * KIB, 100, 4 * KIB, 1, 1000, 5000, 100, 4 * KIB)


@dataclass(frozen=True)
class OpenJournaled(OpenAppender):
    """Appends synced records, and leaves the file open. The check after the step recalls the journal."""

    method = "sync"

    def perform(self, trial: Trial, step: Step) -> Result:
        actual = super().perform(trial, step)
        for number, size in enumerate(RECORDS, 1):
            if actual.error:
                break
            actual = write(trial, step, trial.feature(Writers).files[self.slot], content(self.fill + number, size))
        return actual


class Journals(Feature):
    operations = (OpenJournaled,)
