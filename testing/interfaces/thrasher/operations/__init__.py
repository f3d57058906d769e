"""The operations that every trial uses. Features add their own."""

from ..steps import Operation
from .content import Append, Patch, Read, Scatter, Truncate, Write
from .names import Chmod, Copy, List, Mkdir, Move, Remove, Usage

OPERATIONS: tuple[type[Operation], ...] = (Read, Write, Append, Patch, Scatter, Truncate, List, Usage, Mkdir, Remove, Move, Copy, Chmod)
FIRST_OPERATIONS: dict[type[Operation], float] = {Write: 2, Mkdir: 1}
