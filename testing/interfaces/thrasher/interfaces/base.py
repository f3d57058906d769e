"""What the thrasher can ask of an interface."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto
from typing import ClassVar

from ..relay import Relay
from ..users import User
from ..world import World

# The length of each file by its name, and None for a directory.
Listing = dict[str, int | None]
# Offsets with their data.
Pieces = list[tuple[int, bytes]]

ANY_NAME = re.compile(r".*", re.DOTALL)
UTF8_NAME = re.compile(r"[^\udc80-\udcff]*")


@dataclass(frozen=True)
class Dialect:
    """The documented differences between an interface and the system calls of Linux."""

    names: re.Pattern[str] = ANY_NAME
    # Writing a whole file makes a new inode, which takes the name.
    replaces_files: bool = True
    # A failed write of a whole file leaves the old one.
    writes_atomically: bool = True
    # The methods that create missing parents.
    creates_parents: tuple[str, ...] = ()
    # No write goes beyond the end of a file.
    has_fixed_sizes: bool = False
    # An append to a short file needs read permission too.
    reads_before_appending: bool = False
    # `truncate` can also extend a file.
    extends_files: bool = True
    # A directory as the target of a move or a copy receives the source, as with mv(1).
    enters_directories: bool = False
    expands_patterns: bool = False
    # After these errors, data that was accepted before may still be stored at any time.
    keeps_data_after: tuple[int, ...] = ()
    # S3 refuses to make a version of a file that this client has open for writing.
    protects_writers: bool = True
    # The errors of known faults in a released client, which cannot be fixed. They end a trial.
    faulty_errors: tuple[int, ...] = ()
    # The umask that applies instead of the process's umask.
    fixed_umask: int | None = None
    # The modes that the client requests. They differ from a umask below a default ACL.
    file_mode: int = 0o666
    directory_mode: int = 0o777
    # An open reader sees later changes of its file, as a descriptor does.
    reads_in_place: bool = False
    # A path may lead through symbolic links.
    follows_links: bool = True
    # Writing a whole file at a symbolic link writes the file behind it.
    writes_behind_links: bool = False
    # Listings and copies of a directory have its symbolic links, instead of the files behind them.
    preserves_links: bool = True


class Visibility(Enum):
    """When other clients see the data of an open writer."""

    AT_ONCE = auto()
    # Any prefix may be visible before the writer closes.
    EVENTUALLY = auto()
    # The file takes its name when the writer closes.
    AT_CLOSE = auto()


@dataclass
class Reader:
    # Returns that many bytes, or the rest for -1.
    read: Callable[[int], bytes]
    close: Callable[[], object]


@dataclass
class Writer:
    visibility: Visibility
    write: Callable[[bytes], object]
    close: Callable[[], object]
    # Leaves the writer to the garbage collector.
    drop: Callable[[], object] | None = None


def acl_entry(user: str | int, permissions: str, is_default: bool) -> str:
    """Returns an entry in the text form of acl(5)."""
    return f"{'default:' if is_default else ''}user:{user}:{permissions}"


class Interface:
    """A client of one user for the directory of one trial. A subclass overrides the methods that it offers.

    Every failure is an `OSError`: EACCES or EPERM for a missing permission, EDQUOT for a quota, and EIO for an internal error.
    """

    dialect: ClassVar[Dialect]
    # Set if the requests to the namenode can be paused.
    relay: Relay | None = None

    def __init__(self, world: World, root: str, user: User) -> None:
        self.world = world
        self.root = root
        self.user = user

    @classmethod
    def offers(cls, method: str) -> bool:
        return getattr(cls, method, None) is not getattr(Interface, method, None)

    @classmethod
    def reaches(cls, is_volume: bool) -> bool:
        """Returns whether the interface can take part in a trial in a volume of the CSI driver, or else in a bucket."""
        return True

    def accepts(self, method: str, paths: tuple[str, ...], sizes: Listing) -> bool:
        """Returns whether the interface can express a call. `sizes` describes the present tree."""
        return True

    def absolute(self, path: str) -> str:
        return f"{self.root}/{path}" if path else self.root

    def read(self, path: str) -> bytes:
        raise NotImplementedError

    def write(self, path: str, data: bytes) -> None:
        raise NotImplementedError

    def append(self, path: str, data: bytes) -> None:
        raise NotImplementedError

    def patch(self, path: str, pieces: Pieces) -> None:
        raise NotImplementedError

    def punch(self, path: str, offset: int, size: int) -> None:
        raise NotImplementedError

    def truncate(self, path: str, size: int) -> None:
        raise NotImplementedError

    def open_reader(self, path: str) -> Reader:
        raise NotImplementedError

    def open_writer(self, path: str) -> Writer:
        raise NotImplementedError

    def open_appender(self, path: str) -> Writer:
        raise NotImplementedError

    def listing(self, path: str) -> Listing:
        raise NotImplementedError

    def usage(self, path: str) -> int:
        """Returns the sum of the lengths of the files below a directory."""
        raise NotImplementedError

    def mkdir(self, path: str) -> None:
        raise NotImplementedError

    def remove(self, path: str) -> None:
        """Removes a file or a whole tree."""
        raise NotImplementedError

    def move(self, source: str, target: str) -> None:
        raise NotImplementedError

    def copy(self, source: str, target: str) -> None:
        """Copies a file or a whole tree."""
        raise NotImplementedError

    def link(self, source: str, target: str) -> None:
        raise NotImplementedError

    def symlink(self, path: str, target: str) -> None:
        raise NotImplementedError

    def chmod(self, path: str, mode: int) -> None:
        raise NotImplementedError

    def grant(self, path: str, user: User, permissions: str, is_default: bool = False) -> None:
        """Sets the entry of a user in the access ACL or the default ACL, such as `r-x`."""
        raise NotImplementedError

    def create_snapshot(self, name: str) -> None:
        raise NotImplementedError

    def delete_snapshot(self, name: str) -> None:
        raise NotImplementedError
