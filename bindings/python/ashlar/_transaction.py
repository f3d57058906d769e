"""Transactions that belong to one thread or task. fsspec keeps them in the file system, which all threads share."""

from contextvars import ContextVar
from types import TracebackType
from typing import TYPE_CHECKING

from fsspec.transaction import Transaction

if TYPE_CHECKING:
    from ._filesystem import AshlarFileSystem

_transactions: ContextVar[tuple["LocalTransaction", ...]] = ContextVar("ashlar_transactions", default=())


class LocalTransaction(Transaction):
    """Defers the files that its thread or task opens. The files of a nested block wait for the outer one."""

    def __init__(self, fs: "AshlarFileSystem") -> None:
        super().__init__(fs)
        # For each open block, the number of files before it.
        self.starts: list[int] = []
        # A completed transaction has no file system.
        _transactions.set((*(other for other in _transactions.get() if other.fs is not None), self))

    @staticmethod
    def current(fs: "AshlarFileSystem") -> "LocalTransaction | None":
        return next((transaction for transaction in _transactions.get() if transaction.fs is fs), None)

    def start(self) -> None:
        self.starts.append(len(self.files))

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        start = self.starts.pop()
        if not self.starts:
            self.complete(commit=kind is None)
        while kind is not None and len(self.files) > start:
            self.files.pop().discard()

    def complete(self, commit: bool = True) -> None:
        """Commits or discards the files. After a failure, it discards the remaining ones."""
        self.fs = None
        try:
            while commit and self.files:
                self.files[0].commit()
                self.files.popleft()
        finally:
            while self.files:
                self.files.popleft().discard()
