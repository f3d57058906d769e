"""The fsspec file system."""

from typing import Any

from fsspec.compression import compr
from fsspec.core import get_compression

from ._async_files import AsyncFileReader, AsyncFileWriter
from ._block_cache import BlockCacheReader
from ._bulk import BulkOperations
from ._execution import complete
from ._feeds import FeedOperations
from ._files import FileReader, FileWriter
from ._native import Operation, Writer
from ._operations import StrPath
from ._transaction import LocalTransaction
from ._wrappers import CompressedWriter, TextWriter


class AshlarFileSystem(BulkOperations, FeedOperations):
    """The files of a cluster. It connects on first use, and can be pickled and used after `fork`.

    Parameters
    ----------
    cluster
        Addresses of namenodes, as `HOST:PORT,HOST:PORT`. The default is `ASHLAR_CLUSTER`, or the addresses in the configuration.
    config
        A client configuration file, with the keys if the cluster needs them. The default is `ASHLAR_CONFIG`.
    timeout
        The seconds for which an operation is retried while the cluster is unavailable.
    require_close
        Whether a file that is never closed keeps an existing file instead of replacing it.
    """

    @property
    def transaction(self) -> LocalTransaction:
        """The transaction of this thread or task."""
        return LocalTransaction.current(self) or LocalTransaction(self)

    def start_transaction(self) -> LocalTransaction:
        transaction = self.transaction
        transaction.start()
        return transaction

    @property
    def _intrans(self) -> bool:
        transaction = LocalTransaction.current(self)
        return transaction is not None and bool(transaction.starts)

    @_intrans.setter
    def _intrans(self, value: bool) -> None:
        """Ignores the initial value of the base class."""

    def _start_writing(self, path: str, mode: str) -> Operation[Writer]:
        if mode not in ("wb", "xb", "ab"):
            raise ValueError(f"mode {mode!r} is not supported; use 'rb', 'wb', 'xb' or 'ab'")
        return self._connection.append(path) if mode == "ab" else self._connection.create(path, mode == "wb")

    def _open(self, path: str, mode: str = "rb", autocommit: bool = True, **kwargs: Any) -> Any:
        path = self._strip_protocol(path)
        if mode == "rb":
            reader = FileReader(self, path)
            is_for_block_cache = kwargs.get("cache_type") == "none" and "size" in kwargs
            return BlockCacheReader(reader, kwargs.get("block_size"), kwargs["size"]) if is_for_block_cache else reader
        if mode == "ab" and not autocommit:
            raise ValueError("an append cannot be part of a transaction")
        return FileWriter(self, path, mode, self._start_writing(path, mode).wait(), autocommit)

    def open(
        self, path: StrPath, mode: str = "rb", block_size: int | None = None, cache_options: Any = None, compression: str | None = None, **kwargs: Any
    ) -> Any:
        """Opens a file. Closing a wrapper for text or compression also closes the file."""
        if "r" in mode:
            return super().open(path, mode, block_size, cache_options, compression, **kwargs)
        name = self._strip_protocol(path)
        compression = get_compression(name, compression)
        access = mode.replace("t", "").replace("b", "")
        file = super().open(name, f"{access}b", **kwargs)
        try:
            stream = CompressedWriter(file, compr[compression](file, mode=access)) if compression else file
            if "b" in mode:
                return stream
            return TextWriter(file, stream, **{key: kwargs[key] for key in ("encoding", "errors", "newline") if key in kwargs})
        except BaseException:
            file.discard()
            raise

    async def open_async(self, path: StrPath, mode: str = "rb", **kwargs: Any) -> Any:
        if kwargs.get("compression"):
            raise ValueError("asynchronous files are not compressed")
        name = self._strip_protocol(path)
        if mode == "rb":
            return AsyncFileReader(self, await complete(self._connection.open(name)))
        return AsyncFileWriter(self, name, mode, await complete(self._start_writing(name, mode)))
