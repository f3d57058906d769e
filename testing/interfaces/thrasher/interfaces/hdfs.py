"""Hadoop RPC and the data transfer protocol, through hdfs-native."""

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache

import hdfs_native

from ..tree import name_of
from ..users import User
from ..world import World
from .base import Dialect, Interface, Listing, Reader, Visibility, Writer

# The gateway's escapes for a colon, and for the bytes that Python holds as surrogates.
ESCAPES = {ord(":"): 0xF03A} | {0xDC00 + byte: 0x10FE00 + byte for byte in range(0x80, 0x100)}
UNESCAPES = {escaped: stored for stored, escaped in ESCAPES.items()}
ERRORS = {"AccessControlException": errno.EACCES, "QuotaExceeded": errno.EDQUOT, "internal error": errno.EIO, "violated the protocol": errno.EIO}


def hadoop_error(message: str) -> OSError:
    return OSError(next((code for text, code in ERRORS.items() if text in message), errno.EINVAL), message)


@contextmanager
def translated_errors() -> Iterator[None]:
    try:
        yield
    except (OSError, RuntimeError) as error:
        raise hadoop_error(repr(error)) from error


@cache
def connect(address: str, user: User) -> hdfs_native.Client:
    """Returns the one client of each user."""
    return hdfs_native.Client(f"hdfs://{address}")


class HadoopInterface(Interface):
    """An interface of the HDFS gateway, whose paths are escaped."""

    def absolute(self, path: str) -> str:
        return super().absolute(path).translate(ESCAPES)


class Hdfs(HadoopInterface):
    dialect = Dialect(writes_atomically=False, fixed_umask=0o022, file_mode=0o644, directory_mode=0o755, preserves_links=False)

    def __init__(self, world: World, root: str, user: User) -> None:
        super().__init__(world, root, user)
        self._address = world.gateway("hdfs")

    @property
    def _client(self) -> hdfs_native.Client:
        # The client reads the variable whenever it connects.
        os.environ["HADOOP_USER_NAME"] = self.user.name
        return connect(self._address, self.user)

    def read(self, path: str) -> bytes:
        return self.open_reader(path).read(-1)

    def write(self, path: str, data: bytes) -> None:
        writer = self.open_writer(path)
        writer.write(data)
        writer.close()

    def append(self, path: str, data: bytes) -> None:
        writer = self.open_appender(path)
        writer.write(data)
        writer.close()

    @translated_errors()
    def open_reader(self, path: str) -> Reader:
        file = self._client.read(self.absolute(path))
        return Reader(translated_errors()(lambda size: bytes(file.read(size))), file.close)

    @translated_errors()
    def open_writer(self, path: str) -> Writer:
        options = hdfs_native.WriteOptions(permission=self.dialect.file_mode, overwrite=True, create_parent=False)
        return self._writer(self._client.create(self.absolute(path), options))

    @translated_errors()
    def open_appender(self, path: str) -> Writer:
        return self._writer(self._client.append(self.absolute(path)))

    def _writer(self, file: hdfs_native.FileWriter) -> Writer:
        return Writer(Visibility.EVENTUALLY, translated_errors()(file.write), translated_errors()(file.close))

    @translated_errors()
    def listing(self, path: str) -> Listing:
        return {name_of(status.path).translate(UNESCAPES): None if status.isdir else status.length for status in self._client.list_status(self.absolute(path))}

    @translated_errors()
    def usage(self, path: str) -> int:
        return int(self._client.get_content_summary(self.absolute(path)).length)

    @translated_errors()
    def mkdir(self, path: str) -> None:
        self._client.mkdirs(self.absolute(path), self.dialect.directory_mode, False)

    @translated_errors()
    def remove(self, path: str) -> None:
        if not self._client.delete(self.absolute(path), True):
            raise OSError("delete returned false")

    @translated_errors()
    def move(self, source: str, target: str) -> None:
        self._client.rename(self.absolute(source), self.absolute(target), True)

    @translated_errors()
    def chmod(self, path: str, mode: int) -> None:
        self._client.set_permission(self.absolute(path), mode)

    @translated_errors()
    def grant(self, path: str, user: User, permissions: str, is_default: bool = False) -> None:
        self._client.modify_acl_entries(self.absolute(path), [hdfs_native.AclEntry("user", "default" if is_default else "access", permissions, user.name)])
