"""Finds out whether an exception has ended a function that wrote to a file. By the time that the file is finalized, the exception may be gone.

A function that returns releases its frame at once, and before its variables. After an exception the traceback keeps the frame, and later
releases the variables first. A marker in `f_trace`, which is unused without a debugger, observes that without keeping the frame alive.
"""

import inspect
import sys
from collections.abc import Iterator
from types import FrameType

# Such a frame ends under whichever caller has resumed it last.
RESUMABLE = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR


def _stack(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def _position(frame: FrameType | None) -> tuple[int, int] | None:
    return None if frame is None else (id(frame), frame.f_lasti)


class _Call:
    """One run of a function."""

    def __init__(self, frame: FrameType) -> None:
        # The caller is still at this instruction when the function returns.
        self.origin = None if frame.f_code.co_flags & RESUMABLE else _position(frame.f_back)
        self.is_released = False
        self.was_released_late = False


class _Marker:
    def __init__(self, call: _Call) -> None:
        self.call = call

    def __call__(self, frame: FrameType, event: str, argument: object) -> None:
        """Ignores the events of a tracer that is installed later."""

    # The module's names may be gone when the interpreter ends.
    def __del__(self, current_frame=sys._getframe, position=_position) -> None:  # type: ignore[no-untyped-def]
        call = self.call
        call.is_released = True
        call.was_released_late = call.origin is not None and call.origin != position(current_frame().f_back)


def _call_of(frame: FrameType) -> _Call | None:
    return frame.f_trace.call if isinstance(frame.f_trace, _Marker) else None


class Writers:
    """The functions that were running when a file was opened or written, except those that have returned."""

    def __init__(self) -> None:
        self._calls: set[_Call] = set()

    def record(self, innermost: FrameType | None) -> None:
        """Adds a frame and its callers."""
        if innermost is None or _call_of(innermost) in self._calls:
            return
        calls = {call for call in self._calls if call.was_released_late or not call.is_released}
        for frame in _stack(innermost):
            if frame.f_trace is None:
                frame.f_trace = _Marker(_Call(frame))
            if (call := _call_of(frame)) in calls:
                break
            if call is not None:
                calls.add(call)
        # It is replaced and never changed, because threads may share the file.
        self._calls = calls

    def are_running(self) -> bool:
        return any(not call.is_released for call in self._calls)

    def were_interrupted(self) -> bool:
        running = {_call_of(frame) for innermost in sys._current_frames().values() for frame in _stack(innermost)}
        return any(call.was_released_late if call.is_released else call not in running for call in self._calls)
