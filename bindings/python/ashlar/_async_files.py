"""File objects for coroutines."""

import os
from types import TracebackType
from typing import TYPE_CHECKING, Self

from ._execution import complete
from ._files import as_bytes, pieces, seek_target
from ._native import Reader, Writer

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer


class AsyncFileReader:
    """A file that is open for reading, without a buffer."""

    def __init__(self, reader: Reader) -> None:
        self._reader: Reader | None = reader
        self._position = 0
        self.size: int = reader.info()["size"]

    async def read(self, length: int = -1) -> bytes:
        if self._reader is None:
            raise ValueError("I/O operation on closed file")
        data = await complete(self._reader.read(self._position, None if length < 0 else self._position + length))
        self._position += len(data)
        return data

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._position = seek_target(offset, whence, self._position, self.size)
        return self._position

    def tell(self) -> int:
        return self._position

    async def close(self) -> None:
        self._reader = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        await self.close()


class AsyncFileWriter:
    """A file that is open for writing. A new file is discarded unless it is closed after all writes have succeeded."""

    def __init__(self, writer: Writer) -> None:
        self._writer = writer
        self._is_incomplete = False
        self.closed = False

    async def write(self, data: "ReadableBuffer") -> int:
        if self.closed or self._is_incomplete:
            raise ValueError("the file is closed, or an earlier write has not completed")
        view = as_bytes(data)
        self._is_incomplete = True
        for piece in pieces(view):
            await complete(self._writer.write(piece))
        self._is_incomplete = False
        return len(view)

    async def flush(self) -> None:
        await complete(self._writer.flush())

    async def close(self) -> None:
        if self.closed:
            return
        self.closed = True
        if self._is_incomplete:
            await complete(self._writer.abort())
        # This fails after an abort.
        await complete(self._writer.close())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        if kind is None:
            await self.close()
        else:
            self.closed = True
            await complete(self._writer.abort())
