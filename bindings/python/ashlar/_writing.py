"""The state of a file that is open for writing, and its end if the program does not close it."""

import errno
import gc
import io
import os
import sys
import warnings
import weakref
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from ._interruptions import Writers
from ._native import Connection, Operation, Writer

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

    from ._operations import PathOperations

# The most data that one operation copies.
PIECE = 8 << 20

# Operations to run in order, each only if the one before has succeeded. A blocking file waits for them, and an asynchronous one awaits them.
Steps = Iterator[Operation[None]]

# Keeps the file systems, and so their sessions, alive. Otherwise the collector could end a session before it finalizes the file.
_unfinished: set["WriteHandle"] = set()


def as_bytes(data: "ReadableBuffer") -> memoryview:
    """Returns a flat view of the bytes of any buffer."""
    view = memoryview(data)
    return view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())


def wait(steps: Steps) -> None:
    for operation in steps:
        operation.wait()


class WriteHandle:
    """The state behind a blocking or an asynchronous file object, its `owner`. The owner serializes the calls."""

    def __init__(self, owner: object, fs: "PathOperations", path: str, mode: str, writer: Writer, autocommit: bool = True) -> None:
        self.owner = weakref.ref(owner)
        self.fs = fs
        self.path = path
        self.mode = mode
        self.autocommit = autocommit
        self.buffer = bytearray()
        self.is_closed = False
        # Set if the next close is not a sign that the content is complete.
        self.is_abandoned = False
        self.is_in_block = False
        # Set if the `with` block of a wrapper has ended with an exception, or the program ends in the middle of a writer.
        self.is_interrupted = False
        self.writers = Writers()
        self.writers.record(sys._getframe(2))
        # Set while data is on its way, so it stays set after any exception.
        self.is_incomplete = False
        self._writer = writer
        self._process = os.getpid()
        _unfinished.add(self)

    @property
    def is_inherited(self) -> bool:
        return self._process != os.getpid()

    @property
    def is_finished(self) -> bool:
        return self not in _unfinished

    def check_process(self) -> None:
        if self.is_inherited:
            raise OSError(errno.EBADF, "the file is being written by the parent process", self.path)

    def check(self) -> None:
        if self.is_closed:
            raise ValueError("I/O operation on closed file")
        if self.is_incomplete:
            raise OSError(errno.EIO, "an earlier write failed or was interrupted", self.path)

    def send(self, view: memoryview | None = None) -> Steps:
        """Sends the buffer, and then `view`."""
        self.check()
        self.is_incomplete = True
        if self.buffer:
            yield self._writer.write(self.buffer)
            self.buffer.clear()
        if view:
            for start in range(0, len(view), PIECE):
                yield self._writer.write(view[start : start + PIECE])
        self.is_incomplete = False

    def flush(self) -> Steps:
        if self.mode == "ab":
            yield from self.send()
            yield self._writer.flush()

    def sync(self) -> Steps:
        if self.mode != "ab":
            raise io.UnsupportedOperation("a new file is stored when it is closed; open it with mode 'ab' to sync parts of it")
        yield from self.send()
        yield self._writer.sync()

    def close(self, may_replace: bool = True) -> Steps:
        """Sends the rest, and completes the file unless a transaction does. If that fails, the caller discards the file."""
        if self.is_closed:
            return
        yield from self.send()
        self.is_closed = True
        if self.autocommit:
            yield from self.commit(may_replace)

    def commit(self, may_replace: bool = True) -> Steps:
        _unfinished.discard(self)
        yield self._writer.close(may_replace)

    def discard(self) -> Steps:
        self.is_closed = True
        _unfinished.discard(self)
        yield self._writer.abort()

    def _obstacle_to_replacing(self) -> str | None:
        if self.fs._require_close:
            return "only an explicit close replaces an existing file"
        if self.is_interrupted or self.writers.were_interrupted():
            return "its writer was interrupted, and then only an explicit close replaces an existing file"
        return None

    def abandon(self) -> None:
        """Completes a file that was not closed. If that fails, or would replace a file with partial content, it discards the data and warns."""
        if self.is_finished or self.is_inherited:
            return
        obstacle = self._obstacle_to_replacing()
        try:
            if not self.autocommit:
                cause = "it was not committed"
            elif self.mode != "ab" and self.is_in_block:
                cause = "its `with` block has not ended"
            else:
                wait(self.close(may_replace=obstacle is None))
                return
        except FileExistsError as error:
            cause = obstacle if obstacle and self.mode == "wb" else str(error)
        except OSError as error:
            cause = str(error)
        with suppress(OSError):
            wait(self.discard())
        warnings.warn(f"{self.path} was not closed normally, and data that was written to it is discarded: {cause}", RuntimeWarning, stacklevel=1)


def close_wrappers(file: object, seen: set[int] | None = None) -> None:
    """Closes the streams that write to a file, from the outside in. They may hold data, and the file has no references to them."""
    seen = seen or {id(file)}
    holders: list[Any] = gc.get_referrers(file)
    holders += gc.get_referrers(*(holder for holder in holders if type(holder) is dict))
    for holder in holders:
        # A private stream is part of another one, which closes it.
        if issubclass(type(holder), io.IOBase) and not type(holder).__name__.startswith("_") and id(holder) not in seen:
            seen.add(id(holder))
            close_wrappers(holder, seen)
            holder.close()


def end_session(connection: Connection) -> None:
    """Ends the session of a file system. At the exit of the program, it first abandons the files that are still open."""
    for handle in list(_unfinished):
        if handle.fs._connection is not connection or handle.is_inherited:
            continue
        handle.is_abandoned = True
        handle.is_interrupted |= handle.writers.are_running()
        owner = handle.owner()
        try:
            if isinstance(owner, io.IOBase) and not owner.closed:
                close_wrappers(owner)
                owner.close()
        except Exception:
            # The data of a wrapper is missing, which the warning below reports.
            handle.is_incomplete = True
        handle.abandon()
    # A session that cannot be ended expires.
    with suppress(OSError):
        connection.close().wait()
