"""Text and compression over a file that is open for writing.

A finalizer of a wrapper only passes its data on. The finalizer of the file then decides what becomes of it.
"""

import io
import sys
import weakref
from types import TracebackType
from typing import TYPE_CHECKING, Any

from ._files import FileWriter, WritableStream

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer


def _outlive(wrapper: object, wrapped: object) -> None:
    """Keeps `wrapped` reachable while `wrapper` exists: the collector finalizes the objects of a cycle in any order."""
    weakref.finalize(wrapper, id, wrapped).atexit = False


class CompressedWriter(WritableStream):
    """Closes the file after its compressor, which most compressors do not do."""

    def __init__(self, file: FileWriter, compressor: Any) -> None:
        self._file = file
        self._compressor = compressor
        self._is_closed = False
        _outlive(self, compressor)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._compressor, name)

    @property
    def closed(self) -> bool:
        return self._is_closed

    def seekable(self) -> bool:
        return bool(self._compressor.seekable())

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        return int(self._compressor.seek(offset, whence))

    def tell(self) -> int:
        return int(self._compressor.tell())

    def write(self, data: "ReadableBuffer") -> int:
        self._file._handle.writers.record(sys._getframe().f_back)
        return int(self._compressor.write(data))

    def flush(self) -> None:
        self._compressor.flush()

    def _close(self) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        try:
            self._compressor.close()
        except BaseException:
            self._file.discard()
            raise
        self._file.close()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        if kind is not None:
            self._file._mark_failed()
        self.close()

    def __del__(self) -> None:
        self._file._handle.is_abandoned = True
        if not self._file._handle.is_inherited:
            self._close()


class TextWriter(io.TextIOWrapper):
    """Reports its writers, and an exception in its `with` block, to the file."""

    def __init__(self, file: FileWriter, buffer: Any, **options: Any) -> None:
        super().__init__(buffer, **options)
        self._file = file
        _outlive(self, buffer)

    def write(self, text: str, /) -> int:
        self._file._handle.writers.record(sys._getframe().f_back)
        return super().write(text)

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        if kind is not None:
            self._file._mark_failed()
        self.close()
