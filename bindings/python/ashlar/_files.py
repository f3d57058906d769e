"""File objects."""

import errno
import io
import os
import sys
import threading
from collections.abc import Callable
from types import TracebackType
from typing import TYPE_CHECKING, Any, NoReturn, Self

from ._native import Reader, Writer
from ._unwinding import failed_block, handled_exception_id
from ._writing import PIECE, WriteHandle, as_bytes, close_wrappers, wait

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer, WriteableBuffer

    from ._filesystem import AshlarFileSystem

READ_BUFFER = 64 << 10
WRITE_BUFFER = 1 << 20


def seek_target(offset: int, whence: int, position: int, size: int) -> int:
    if whence not in (os.SEEK_SET, os.SEEK_CUR, os.SEEK_END):
        raise ValueError(f"whence is {whence}, and must be 0, 1 or 2")
    target = (0, position, size)[whence] + offset
    if target < 0:
        raise OSError(errno.EINVAL, "cannot seek before the start of the file")
    return target


class _RawReader(io.RawIOBase):
    """Reads without a buffer. It opens the file again in another process."""

    def __init__(self, fs: "AshlarFileSystem", path: str, info: dict[str, Any] | None) -> None:
        self.fs, self.name, self.mode = fs, path, "rb"
        self._position = 0
        self._process = os.getpid()
        self._reader: Reader | None = None
        if info is None:
            self._reader = fs._connection.open(path).wait()
            info = self._reader.info()
        self.info = info

    def _current(self) -> Reader:
        if self._reader is None or self._process != os.getpid():
            reader = self.fs._connection.open(self.name).wait()
            if reader.info()["ino"] != self.info["ino"]:
                raise OSError(errno.ESTALE, "the file was replaced after it was opened", self.name)
            self._reader, self._process = reader, os.getpid()
        return self._reader

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._position = seek_target(offset, whence, self._position, self.info["size"])
        return self._position

    def readinto(self, buffer: "WriteableBuffer") -> int:
        view = memoryview(buffer).cast("B")[: self._remaining()]
        count = self._current().readinto(self._position, view) if view else 0
        self._position += count
        return count

    def _remaining(self) -> int:
        size: int = self.info["size"]
        return max(size - self._position, 0)

    def close(self) -> None:
        self._reader = None
        super().close()


class FileReader(io.BufferedReader):
    """A file that is open for reading, with the length that it had then. It can be pickled, and used after `fork`.

    `read` and `readinto` receive large reads directly into their result.
    """

    def __init__(self, fs: "AshlarFileSystem", path: str, info: dict[str, Any] | None = None, position: int = 0) -> None:
        self._source = _RawReader(fs, path, info)
        self._source.seek(position)
        super().__init__(self._source, READ_BUFFER)
        self.fs, self.path = fs, path
        self.size: int = self._source.info["size"]

    def read(self, size: int | None = -1, /) -> bytes:
        # The base class reads the rest of a file in small pieces, and allocates any size that it is given.
        if size is None or size == -1 or size > PIECE:
            remaining = max(self.size - self.tell(), 0)
            size = remaining if size is None or size == -1 else min(size, remaining)
        return super().read(size)

    def __reduce__(self) -> tuple[Callable[..., "FileReader"], tuple[Any, ...]]:
        return FileReader, (self.fs, self.path, self._source.info, self.tell())

    def __reduce_ex__(self, protocol: object) -> tuple[Callable[..., "FileReader"], tuple[Any, ...]]:
        return self.__reduce__()


class WritableStream(io.BufferedIOBase):
    """A stream that stays open when the finalizer of a wrapper closes it, since that does not mean that its content is complete."""

    _skips_close = False

    def writable(self) -> bool:
        return True

    def close(self) -> None:
        if self._skips_close:
            self._skips_close = False
        else:
            self._close()

    def _close(self) -> None:
        raise NotImplementedError

    def _dealloc_warn(self, wrapper: object) -> None:
        """Called by the finalizers of `io.TextIOWrapper` and `io.BufferedWriter`, before they call `close`."""
        self._skips_close = True


class FileWriter(WritableStream):
    """A file that is open for writing, in the process that opened it. Threads may share it.

    A new file appears when it is closed. It is discarded if a write fails, or if its `with` block ends with an exception.
    If it is never closed, it is completed too, but replaces no file if an exception has interrupted its writer.
    """

    def __init__(self, fs: "AshlarFileSystem", path: str, mode: str, writer: Writer, autocommit: bool) -> None:
        self.fs = fs
        self.path = self.name = path
        self.mode = mode
        self._position = writer.start
        # A signal handler may use the file too.
        self._lock = threading.RLock()
        self._earlier_exception = handled_exception_id()
        self._handle = WriteHandle(self, fs, path, mode, writer, autocommit)

    @property
    def closed(self) -> bool:
        return self._handle.is_closed

    def tell(self) -> int:
        return self._position

    def write(self, data: "ReadableBuffer") -> int:
        handle = self._handle
        view = as_bytes(data)
        # A child may have inherited the lock from a thread that it does not have.
        handle.check_process()
        with self._lock:
            handle.check()
            handle.writers.record(sys._getframe().f_back)
            if len(handle.buffer) + len(view) < WRITE_BUFFER:
                handle.buffer += view
            else:
                wait(handle.send(view))
            self._position += len(view)
        return len(view)

    def flush(self) -> None:
        """Makes appended data visible to readers. A new file stays invisible until it is closed."""
        if not self._handle.is_inherited:
            with self._lock:
                wait(self._handle.flush())

    def sync(self) -> None:
        """Makes appended data visible and durable."""
        self._handle.check_process()
        with self._lock:
            wait(self._handle.sync())

    def _close(self) -> None:
        handle = self._handle
        if handle.is_inherited:
            return
        with self._lock:
            if handle.is_closed:
                return
            if self.mode != "ab" and (block := failed_block(self._earlier_exception)):
                # Without wrappers, the block of `fsspec.open` is like that of this file.
                if getattr(block.f_locals.get("self"), "fobjects", None) == [self]:
                    self.discard()
                    return
                self._mark_failed()
            if handle.is_abandoned and handle.autocommit:
                handle.abandon()
                return
            try:
                wait(handle.close())
            except BaseException:
                self.discard()
                raise

    def commit(self) -> None:
        """Completes a file that was opened in a transaction."""
        if not self.closed:
            close_wrappers(self)
            self.close()
        self._handle.check_process()
        with self._lock:
            wait(self._handle.commit())

    def discard(self) -> None:
        """Closes the file, and discards it if it is new. Of appended data, at least the flushed part stays."""
        if self._handle.is_inherited:
            self._handle.is_closed = True
            return
        with self._lock:
            wait(self._handle.discard())

    def _mark_failed(self) -> None:
        """Records that the `with` block of a wrapper has ended with an exception."""
        if self.mode != "ab":
            self._handle.is_abandoned = self._handle.is_interrupted = True

    def __enter__(self) -> Self:
        self._handle.is_in_block = True
        return super().__enter__()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        if kind is None or (self.mode == "ab" and not self._handle.is_incomplete):
            self.close()
        else:
            self.discard()

    def __del__(self) -> None:
        self._handle.abandon()

    def __reduce_ex__(self, protocol: object) -> NoReturn:
        raise TypeError(f"{self.path} is open for writing and cannot be pickled; pass the file system and the path instead")
