"""Runs native operations in an event loop, and coroutines for synchronous callers."""

import asyncio
import functools
import itertools
import threading
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from typing import Any, ParamSpec, TypeVar
from weakref import WeakKeyDictionary

from fsspec.asyn import get_loop

from ._native import CompletionQueue, Operation

P = ParamSpec("P")
T = TypeVar("T")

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


def inline(function: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, T]:
    """Returns a synchronous form of a coroutine function that awaits only `complete`. It runs in the caller's thread, without a loop."""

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
