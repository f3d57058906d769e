"""File objects."""

import errno
import io
import os
from collections.abc import Callable, Iterator
from types import TracebackType
from typing import TYPE_CHECKING, Any, NoReturn

from ._native import Reader, Writer

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer, WriteableBuffer

    from ._filesystem import AshlarFileSystem

READ_BUFFER = 64 << 10
WRITE_BUFFER = 1 << 20
# The most data that one operation copies.
PIECE = 8 << 20


def as_bytes(data: "ReadableBuffer") -> memoryview:
    """Returns a flat view of the bytes of any buffer."""
    view = memoryview(data)
    return view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())


def pieces(view: memoryview) -> Iterator[memoryview]:
    return (view[start : start + PIECE] for start in range(0, len(view), PIECE))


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


class FileWriter(io.BufferedIOBase):
    """A file that is open for writing, in the process that opened it.

    A new file appears when it is closed. It is discarded if a write fails, or if its `with` block ends with an exception.
    """

    def __init__(self, fs: "AshlarFileSystem", path: str, mode: str, writer: Writer, autocommit: bool) -> None:
        self.fs, self.path, self.name, self.mode = fs, path, path, mode
        self._writer = writer
        self._autocommit = autocommit
        self._process = os.getpid()
        self._position = writer.start
        self._buffer = bytearray()
        self._is_closed = False
        # Set while data is on its way, so it stays set after any exception.
        self._is_incomplete = False

    @property
    def closed(self) -> bool:
        return self._is_closed

    def writable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._position

    def write(self, data: "ReadableBuffer") -> int:
        self._check()
        view = as_bytes(data)
        if len(self._buffer) + len(view) < WRITE_BUFFER:
            self._buffer += view
        else:
            self._send(view)
        self._position += len(view)
        return len(view)

    def flush(self) -> None:
        """Makes appended data visible to readers. A new file stays invisible until it is closed."""
        if self.mode == "ab" and self._process == os.getpid():
            self._send()
            self._writer.flush().wait()

    def sync(self) -> None:
        """Makes appended data visible and durable."""
        if self.mode != "ab":
            raise io.UnsupportedOperation("a new file is stored when it is closed; open it with mode 'ab' to sync parts of it")
        self._send()
        self._writer.sync().wait()

    def close(self) -> None:
        if self._is_closed or self._process != os.getpid():
            return
        try:
            self._send()
        except BaseException:
            self.discard()
            raise
        self._is_closed = True
        if self._autocommit:
            self.commit()

    def commit(self) -> None:
        """Completes a file that was opened in a transaction."""
        self.close()
        self._writer.close().wait()

    def discard(self) -> None:
        """Closes the file, and discards it if it is new. Of appended data, at least the flushed part stays."""
        self._is_closed = True
        if self._process == os.getpid():
            self._writer.abort().wait()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        if kind is None or (self.mode == "ab" and not self._is_incomplete):
            self.close()
        else:
            self.discard()

    def __reduce_ex__(self, protocol: object) -> NoReturn:
        raise TypeError(f"{self.path} is open for writing and cannot be pickled; pass the file system and the path instead")

    def _check(self) -> None:
        if self._is_closed:
            raise ValueError("I/O operation on closed file")
        if self._process != os.getpid():
            raise OSError(errno.EBADF, "the file is being written by the parent process", self.path)
        if self._is_incomplete:
            raise OSError(errno.EIO, "an earlier write failed or was interrupted", self.path)

    def _send(self, view: memoryview | None = None) -> None:
        self._check()
        self._is_incomplete = True
        if self._buffer:
            self._writer.write(self._buffer).wait()
            self._buffer.clear()
        for piece in pieces(view) if view else ():
            self._writer.write(piece).wait()
        self._is_incomplete = False
