"""Manages and reads change feeds."""

import math
import time
from collections import deque
from typing import Any, Self

from ._execution import complete, inline
from ._operations import PathOperations, StrPath

Event = dict[str, Any]

# The seconds for which one request may wait for an event.
_MAX_WAIT = 1.0


class EventIterator:
    """The events below a directory, for `for` and `async for` in one thread or task. After a timeout or an exception it can be iterated again."""

    def __init__(self, fs: PathOperations, path: str, first_page: dict[str, Any], timeout: float | None) -> None:
        self._fs = fs
        self._path = path
        self._timeout = math.inf if timeout is None else timeout
        self._pending = _positions(first_page)

    @property
    def cursor(self) -> str:
        """The position after all events that were returned. It also advances over the events of other directories."""
        return self._pending[0][0]

    def __iter__(self) -> Self:
        return self

    def __aiter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        if len(self._pending) == 1 and not inline(self._refill)():
            raise StopIteration
        return self._pending.popleft()[1]

    async def __anext__(self) -> Event:
        if len(self._pending) == 1 and not await self._refill():
            raise StopAsyncIteration
        return self._pending.popleft()[1]

    async def _refill(self) -> bool:
        """Reads pages until one has events. Returns false if the feed has none at the end of the timeout."""
        deadline = time.monotonic() + self._timeout
        while True:
            wait = min(max(deadline - time.monotonic(), 0), _MAX_WAIT)
            page = await complete(self._fs._connection.read_events(self._path, self.cursor, None, False, wait))
            self._pending = _positions(page)
            if page["events"] or (page["is_last"] and time.monotonic() >= deadline):
                return bool(page["events"])


def _positions(page: dict[str, Any]) -> deque[tuple[str, Event]]:
    """Pairs each event with the cursor before it, so that an interruption cannot separate them. The last pair has only the end of the page."""
    cursors = [page["start"], *(event["cursor"] for event in page["events"])]
    return deque([*zip(cursors, page["events"], strict=False), (page["cursor"], {})])


class FeedOperations(PathOperations):
    """The operations of `AshlarFileSystem` on change feeds."""

    async def _enable_feed(self, path: StrPath, *, max_age: float | None = None, max_size: int | None = None) -> None:
        """Starts to record the changes below a directory, or changes the retention of its feed, in seconds and bytes."""
        await complete(self._connection.enable_feed(self._strip_protocol(path), max_age, max_size))

    async def _disable_feed(self, path: StrPath) -> None:
        """Ends the feed of a directory, and deletes its events."""
        await complete(self._connection.disable_feed(self._strip_protocol(path)))

    async def _feeds(self) -> list[dict[str, Any]]:
        """Returns the feeds of the user's own directories, or all feeds for the superuser."""
        return await complete(self._connection.feeds())

    async def _watch(
        self, path: StrPath, cursor: str | None = None, *, from_oldest: bool = False, from_snapshot: str | None = None, timeout: float | None = None
    ) -> EventIterator:
        """Returns an iterator over the changes below a directory; by default, over those after this call.

        Parameters
        ----------
        cursor
            The position at which to resume. It takes precedence over `from_oldest` and `from_snapshot`.
        from_oldest
            Whether to begin with the oldest event that the feed stores.
        from_snapshot
            The name of a snapshot of the directory, after which to begin.
        timeout
            The seconds without an event after which the iteration ends. By default it never ends.
        """
        if timeout is not None and not timeout >= 0:
            raise ValueError(f"timeout: {timeout} is not a number of seconds")
        name = self._strip_protocol(path)
        first_page = await complete(self._connection.read_events(name, cursor, from_snapshot, from_oldest, 0))
        return EventIterator(self, name, first_page, timeout)

    disable_feed = inline(_disable_feed)
    enable_feed = inline(_enable_feed)
    feeds = inline(_feeds)
    watch = inline(_watch)
