"""File objects for coroutines."""

import asyncio
import os
import sys
from types import TracebackType
from typing import TYPE_CHECKING, Self

from ._execution import complete
from ._files import seek_target
from ._native import Reader, Writer
from ._writing import Steps, WriteHandle, as_bytes

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

    from ._operations import PathOperations


class AsyncFileReader:
    """A file that is open for reading, without a buffer."""

    def __init__(self, fs: "PathOperations", reader: Reader) -> None:
        # The session ends with the file system.
        self._fs = fs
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
    """A file that is open for writing, without a buffer. It ends in the same ways as a `FileWriter`. Tasks of one loop may share it."""

    def __init__(self, fs: "PathOperations", path: str, mode: str, writer: Writer) -> None:
        self._lock = asyncio.Lock()
        self._handle = WriteHandle(self, fs, path, mode, writer)

    @property
    def closed(self) -> bool:
        return self._handle.is_closed

    async def _run(self, steps: Steps) -> None:
        self._handle.check_process()
        async with self._lock:
            for operation in steps:
                await complete(operation)

    async def write(self, data: "ReadableBuffer") -> int:
        view = as_bytes(data)
        self._handle.writers.record(sys._getframe().f_back)
        await self._run(self._handle.send(view))
        return len(view)

    async def flush(self) -> None:
        """Makes appended data visible to readers. A new file stays invisible until it is closed."""
        await self._run(self._handle.flush())

    async def sync(self) -> None:
        """Makes appended data visible and durable."""
        await self._run(self._handle.sync())

    async def close(self) -> None:
        try:
            await self._run(self._handle.close())
        except BaseException:
            await self._run(self._handle.discard())
            raise

    async def __aenter__(self) -> Self:
        self._handle.is_in_block = True
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        if kind is None or (self._handle.mode == "ab" and not self._handle.is_incomplete):
            await self.close()
        else:
            await self._run(self._handle.discard())

    def __del__(self) -> None:
        self._handle.abandon()
