"""Runs native operations in an event loop, and coroutines for synchronous callers."""

import asyncio
import functools
import itertools
import threading
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextvars import ContextVar
from typing import Any, ParamSpec, TypeVar
from weakref import WeakKeyDictionary

from fsspec.asyn import get_loop

from ._native import CompletionQueue, Operation

P = ParamSpec("P")
T = TypeVar("T")
Item = TypeVar("Item")

_is_inline = ContextVar("ashlar_is_inline", default=False)
# fsspec does not cancel the tasks that a bulk call has started. They inherit this variable, and stop at their next operation.
_interrupted: ContextVar[threading.Event | None] = ContextVar("ashlar_interrupted", default=None)


class _Dispatcher:
    """Passes the results of operations to the futures of one event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._queue = CompletionQueue()
        self._futures: dict[int, asyncio.Future[Any]] = {}
        self._keys = itertools.count()
        loop.add_reader(self._queue.fileno(), self._dispatch)

    async def run(self, operation: Operation[T]) -> T:
        key = next(self._keys)
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._queue.start(key, operation)
        self._futures[key] = future
        try:
            return await future
        finally:
            if self._futures.pop(key, None) is not None:
                self._queue.cancel(key)

    def _dispatch(self) -> None:
        for key, result in self._queue.drain():
            future = self._futures.pop(key, None)
            if future is None or future.done():
                continue
            if isinstance(result, BaseException):
                future.set_exception(result)
            else:
                future.set_result(result)


_dispatchers: WeakKeyDictionary[asyncio.AbstractEventLoop, _Dispatcher] = WeakKeyDictionary()


async def complete(operation: Operation[T]) -> T:
    """Runs an operation, and returns its result."""
    if _is_inline.get():
        return operation.wait()
    if (interrupted := _interrupted.get()) and interrupted.is_set():
        raise asyncio.CancelledError
    loop = asyncio.get_running_loop()
    if loop not in _dispatchers:
        _dispatchers[loop] = _Dispatcher(loop)
    return await _dispatchers[loop].run(operation)


async def run_all(function: Callable[[Item], Awaitable[T]], items: Sequence[Item], batch_size: int | None) -> list[T]:
    """Calls a function for `batch_size` items at a time, or for all if that is -1 or `None`.

    After a failure it starts no more calls, and waits for the running ones: a cancelled change could still take effect later.
    """
    if batch_size is not None and batch_size != -1 and batch_size < 1:
        raise ValueError(f"batch_size is {batch_size}, and must be positive or -1")
    if len(items) <= 1:
        return [await function(item) for item in items]
    if _is_inline.get():
        return on_loop(run_all)(function, items, batch_size)
    results: dict[int, T] = {}
    failures: list[Exception] = []
    pending = enumerate(items)

    async def work() -> None:
        for index, item in pending:
            if failures:
                return
            try:
                results[index] = await function(item)
            except Exception as error:
                failures.append(error)

    await asyncio.gather(*(work() for _ in items[: None if batch_size == -1 else batch_size]))
    if failures:
        raise failures[0]
    return [results[index] for index in range(len(items))]


def inline(function: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, T]:
    """Returns a synchronous form of a coroutine function that awaits only `complete` and `run_all`. It runs in the caller's thread."""

    @functools.wraps(function)
    def call(*args: P.args, **kwargs: P.kwargs) -> T:
        token = _is_inline.set(True)
        try:
            function(*args, **kwargs).send(None)
        except StopIteration as end:
            result: T = end.value
            return result
        finally:
            _is_inline.reset(token)
        raise RuntimeError(f"{function.__name__} needs an event loop")

    return call


def on_loop(function: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, T]:
    """Returns a synchronous form of a coroutine function that runs in the loop of fsspec. An interruption cancels the tasks of the call."""

    @functools.wraps(function)
    def call(*args: P.args, **kwargs: P.kwargs) -> T:
        loop, interrupted = get_loop(), threading.Event()
        if asyncio._get_running_loop() is loop:
            raise RuntimeError(f"await {function.__name__} instead of blocking the event loop")

        async def run() -> T:
            _is_inline.set(False)
            _interrupted.set(interrupted)
            return await function(*args, **kwargs)

        future = asyncio.run_coroutine_threadsafe(run(), loop)
        try:
            return future.result()
        except BaseException:
            interrupted.set()
            future.cancel()
            raise

    return call
