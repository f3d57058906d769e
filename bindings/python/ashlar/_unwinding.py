"""Recognizes a `close` that cleans up after an exception. The `with` blocks of fsspec, pandas and PyArrow close a file in any case."""

import sys
from types import FrameType


def _receives(frame: FrameType, error: BaseException) -> bool:
    arguments = [item for value in frame.f_locals.values() for item in (value if type(value) is tuple else [value])]
    return any(argument is error for argument in arguments)


def handled_exception_id() -> int:
    return id(sys.exception())


def failed_block(earlier: int) -> FrameType | None:
    """Returns the frame of an `__exit__` that has received an exception and led to this call.

    A `close` in an `except` or `finally` clause is deliberate, and does not count. Nor does the exception with the id `earlier`, which was
    already being handled when the file was opened.
    """
    error = sys.exception()
    if error is None or id(error) == earlier or error.__traceback__ is None:
        return None
    handler = error.__traceback__.tb_frame
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and frame is not handler:
        if frame.f_code.co_name == "__exit__" and _receives(frame, error):
            return frame
        frame = frame.f_back
    return None
