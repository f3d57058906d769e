"""Single requests of NFSv3 (RFC 1813), for what libnfs hides: file handles, cookies and write verifiers."""

import ctypes
import io
import itertools
import socket
import struct

from file_server import ADDRESS, ANN, EXPORT, TIMEOUT

# The number and the port of each program.
NFS = (100003, 2049)
MOUNT = (100005, 20048)
PROCEDURES = {"MNT": 1, "LOOKUP": 3, "READ": 6, "WRITE": 7, "READDIR": 16}
STATUSES = {69: "DQUOT", 70: "STALE"}
LAST_FRAGMENT = 1 << 31
AUTH_SYS = 1
UNSTABLE = 0
FILE_SYNC = 2
ATTRIBUTES_SIZE = 84
PREVIOUS_ATTRIBUTES_SIZE = 24
REPLY_SIZE = 4096
request_ids = itertools.count(1)


def words(*values: int) -> bytes:
    return struct.pack(f">{len(values)}I", *values)


def opaque(data: bytes) -> bytes:
    return words(len(data)) + data + bytes(-len(data) % 4)


class Reply(io.BytesIO):
    def word(self) -> int:
        return struct.unpack(">I", self.read(4))[0]

    def opaque(self) -> bytes:
        length = self.word()
        return self.read(length + -length % 4)[:length]

    def skip_optional(self, size: int) -> None:
        self.read(size if self.word() else 0)


def call(program: tuple[int, int], procedure: str, arguments: bytes) -> Reply:
    """Sends a request as ann on a new connection. Returns the reply after its status."""
    number, port = program
    credentials = words(AUTH_SYS) + opaque(words(0) + opaque(b"test") + words(ANN.uid, ANN.uid, 0))
    request = words(next(request_ids), 0, 2, number, 3, PROCEDURES[procedure]) + credentials + words(0, 0) + arguments
    with socket.socket() as connection, connection.makefile("rb") as stream:
        # There are few privileged ports, so none may remain in TIME_WAIT.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        assert ctypes.CDLL(None).bindresvport(connection.fileno(), None) == 0
        connection.settimeout(TIMEOUT)
        connection.connect((ADDRESS, port))
        connection.sendall(words(LAST_FRAGMENT | len(request)) + request)
        reply = Reply(stream.read(Reply(stream.read(4)).word() - LAST_FRAGMENT))
    assert reply.read(24) == request[:4] + words(1, 0, 0, 0, 0), "the call was not accepted"
    if status := reply.word():
        raise OSError(f"{procedure}: {STATUSES.get(status, status)}")
    return reply


def lookup(directory: bytes, name: str) -> bytes:
    return call(NFS, "LOOKUP", opaque(directory) + opaque(name.encode())).opaque()


def resolve(path: str) -> bytes:
    handle = call(MOUNT, "MNT", opaque(EXPORT.encode())).opaque()
    for name in path.split("/"):
        handle = lookup(handle, name)
    return handle


def read(file: bytes) -> bytes:
    """Returns the content of a small file."""
    reply = call(NFS, "READ", opaque(file) + struct.pack(">QI", 0, REPLY_SIZE))
    reply.skip_optional(ATTRIBUTES_SIZE)
    _count_and_end = reply.read(8)
    return reply.opaque()


def write(file: bytes, data: bytes, stability: int) -> bytes:
    """Writes at the start of a file, and returns the server's write verifier."""
    reply = call(NFS, "WRITE", opaque(file) + struct.pack(">QII", 0, len(data), stability) + opaque(data))
    reply.skip_optional(PREVIOUS_ATTRIBUTES_SIZE)
    reply.skip_optional(ATTRIBUTES_SIZE)
    assert reply.word() == len(data) and reply.word() >= stability
    return reply.read(8)


def read_page(directory: bytes, position: bytes = bytes(16)) -> tuple[list[str], bytes | None]:
    """Returns some names, and the position of the next page unless this is the last. A position is a cookie and its verifier."""
    reply = call(NFS, "READDIR", opaque(directory) + position + words(REPLY_SIZE))
    reply.skip_optional(ATTRIBUTES_SIZE)
    verifier = reply.read(8)
    names = []
    while reply.word():
        _inode = reply.read(8)
        names.append(reply.opaque().decode())
        position = reply.read(8) + verifier
    return [name for name in names if name not in (".", "..")], None if reply.word() else position
