"""An NFS client on libnfs, whose command line tools have neither locks nor groups."""

import ctypes
import os
import select
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ctypes import byref, c_char_p, c_int, c_uint32, c_uint64, c_void_p

from file_server import ADDRESS, EXPORT, TIMEOUT, Account

# The commands of nfs_lockf.
TRY_LOCK = 1
UNLOCK = 2
# The bytes of one call, by version. libnfs 4.0 splits those of NFSv3 into concurrent requests; those of NFSv4 must fit its buffers.
WRITE_SIZES = {3: 8 << 20, 4: 3 << 10}
READ_SIZES = {3: 8 << 20, 4: 1 << 20}
CALLBACK = ctypes.CFUNCTYPE(None, c_int, c_void_p, c_void_p, c_void_p)


class EntryPrefix(ctypes.Structure):
    """The first fields of `struct nfsdirent`."""

    _fields_ = (("next", c_void_p), ("name", c_char_p))


library = ctypes.CDLL("libnfs.so.13")
library.nfs_init_context.restype = c_void_p
library.libnfs_authunix_create.restype = c_void_p
library.nfs_get_error.restype = c_char_p
library.nfs_readdir.restype = ctypes.POINTER(EntryPrefix)


class NfsClient:
    """A connection without caches. Paths are relative to the export, and errors are `OSError` with the message of libnfs."""

    def __init__(self, version: int, account: Account) -> None:
        self.version = version
        self.context = c_void_p(library.nfs_init_context())
        self.call("set_version", version)
        groups = (c_uint32 * len(account.groups))(*account.groups)
        library.nfs_set_auth(self.context, c_void_p(library.libnfs_authunix_create(b"test", account.uid, account.uid, len(groups), groups)))
        # The default name is the same for all clients that a process creates within a second.
        library.nfs4_set_client_name(self.context, uuid.uuid4().hex.encode())
        library.nfs_set_dircache(self.context, 0)
        library.nfs_set_timeout(self.context, TIMEOUT * 1000)
        self.call("mount", ADDRESS.encode(), EXPORT.encode())

    def close(self) -> None:
        library.nfs_destroy_context(self.context)

    def check(self, result: int) -> int:
        if result < 0:
            raise OSError(-result, (library.nfs_get_error(self.context) or b"").decode(errors="replace"))
        return result

    def call(self, function: str, *arguments: object) -> int:
        """Calls nfs_FUNCTION. Strings are paths."""
        encoded = [f"/{argument}".encode() if isinstance(argument, str) else argument for argument in arguments]
        return self.check(getattr(library, f"nfs_{function}")(self.context, *encoded))

    @contextmanager
    def open(self, path: str, flags: int) -> Iterator[c_void_p]:
        file = c_void_p()
        # With NFSv4, libnfs creates files only exclusively.
        try:
            self.call("open", path, flags & ~os.O_CREAT, byref(file))
        except FileNotFoundError:
            if not flags & os.O_CREAT:
                raise
            self.call("create", path, flags, 0o644, byref(file))
        try:
            yield file
        finally:
            self.call("close", file)

    def write(self, path: str, data: bytes) -> None:
        start = ctypes.cast(c_char_p(data), c_void_p).value
        with self.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC) as file:
            offset = 0
            while length := min(WRITE_SIZES[self.version], len(data) - offset):
                offset += self.call("pwrite", file, c_uint64(offset), c_uint64(length), c_void_p(start + offset))
            self.call("fsync", file)

    def read_parts(self, path: str) -> Iterator[memoryview]:
        """Yields the content in parts, each of which is valid until the next."""
        buffer = ctypes.create_string_buffer(READ_SIZES[self.version])
        with self.open(path, os.O_RDONLY) as file:
            offset = 0
            while length := self.call("pread", file, c_uint64(offset), c_uint64(len(buffer)), buffer):
                offset += length
                yield memoryview(buffer)[:length]

    def read(self, path: str) -> bytes:
        return b"".join(bytes(part) for part in self.read_parts(path))

    def size(self, path: str) -> int:
        # The fields of `struct nfs_stat_64`, of which the size is the eighth.
        fields = (c_uint64 * 17)()
        self.call("stat64", path, fields)
        return fields[7]

    def mkdir(self, path: str) -> None:
        self.call("mkdir", path)

    def rename(self, source: str, target: str) -> None:
        self.call("rename", source, target)

    def remove(self, path: str) -> None:
        self.call("unlink", path)

    @contextmanager
    def locked(self, path: str, length: int) -> Iterator[None]:
        """Holds an exclusive lock on the first bytes of a file, or fails at once.

        libnfs 4.0 sends wrong sequence numbers after a lock, so this client can neither close that file nor open another."""
        file = c_void_p()
        self.call("open", path, os.O_RDWR, byref(file))
        self.call("lockf", file, TRY_LOCK, c_uint64(length))
        yield
        self.call("lockf", file, UNLOCK, c_uint64(length))

    def names(self, path: str, before_request: Callable[[], None] = lambda: None) -> list[str]:
        """Lists a directory. `before_request` runs before each request, while the server is idle."""
        results: list[tuple[int, c_void_p]] = []
        callback = CALLBACK(lambda status, _context, data, _private: results.append((status, c_void_p(data))))
        self.call("opendir_async", path, callback, None)
        while not results:
            if self.call("which_events") & select.POLLOUT:
                before_request()
                self.call("service", select.POLLOUT)
            assert select.select([self.call("get_fd")], [], [], TIMEOUT)[0], "the server does not reply"
            self.call("service", select.POLLIN)
        status, directory = results[0]
        self.check(status)
        names = []
        while entry := library.nfs_readdir(self.context, directory):
            names.append(entry.contents.name.decode())
        library.nfs_closedir(self.context, directory)
        return sorted(name for name in names if name not in (".", ".."))
