"""Waits for a condition."""

import time
from collections.abc import Callable
from typing import TypeVar

# In seconds. Only a failing test waits this long, so it is far above what a busy machine needs.
TIMEOUT = 120
T = TypeVar("T")


def wait_until(
    what: str, condition: Callable[[], T], timeout: float = TIMEOUT, *, interval: float = 0.1, tolerate: tuple[type[Exception], ...] = (),
    describe: Callable[[], str] = str,
) -> T:
    """Returns the first true result of the condition, or raises `TimeoutError`. An exception in `tolerate` counts as a false result.

    `describe` returns further lines for the message of the timeout.
    """
    deadline = time.monotonic() + timeout
    while True:
        # The clock is read first, so that a process that was stalled beyond the deadline evaluates the condition once more.
        is_last = time.monotonic() > deadline
        cause = None
        try:
            if result := condition():
                return result
        except tolerate as error:
            cause = error
        if is_last:
            raise TimeoutError(f"timed out after {timeout} s waiting until {what}\n{describe()}".rstrip()) from cause
        time.sleep(interval)
