"""Pauses a client between two of its requests to the namenode."""

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO

# RFC 9113, sections 3.4, 4.1 and 6.1.
PREFACE_LENGTH = 24
HEADER_LENGTH = 9
DATA_FRAME = 0
# RFC 8446, section 5.1.
RECORD_HEADER_LENGTH = 5
APPLICATION_DATA = 23

# The pieces of a client's stream, each with whether it counts as a request.
Pieces = Iterator[tuple[bytes, bool]]


def http2_frames(stream: BinaryIO) -> Pieces:
    yield stream.read(PREFACE_LENGTH), False
    while len(header := stream.read(HEADER_LENGTH)) == HEADER_LENGTH:
        payload = stream.read(int.from_bytes(header[:3]))
        yield header + payload, header[3] == DATA_FRAME and bool(payload)


def tls_records(stream: BinaryIO) -> Pieces:
    """Counts every encrypted record, although some hold only the handshake or control frames."""
    while len(header := stream.read(RECORD_HEADER_LENGTH)) == RECORD_HEADER_LENGTH:
        yield header + stream.read(int.from_bytes(header[3:])), header[0] == APPLICATION_DATA


class Relay:
    """Forwards connections to a loopback port, and counts the requests that `split` finds in them."""

    def __init__(self, port: int, split: Callable[[BinaryIO], Pieces]) -> None:
        self._port = port
        self._split = split
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._lock = threading.Lock()
        self._remaining = 0
        self._action: Callable[[], None] | None = None
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def arm(self, requests: int, action: Callable[[], None]) -> None:
        """Lets some requests pass, and then holds all others while the action runs."""
        with self._lock:
            self._remaining = requests
            self._action = action

    def disarm(self) -> None:
        """Cancels the action, or waits for it if it is running."""
        with self._lock:
            self._action = None

    @contextmanager
    def holding(self) -> Iterator[None]:
        """Holds all requests, as a partition does."""
        with self._lock:
            yield

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(("127.0.0.1", self._port)) as server, client.makefile("rb") as requests:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self._forward_replies, args=(server, client), daemon=True).start()
            try:
                for piece, is_request in self._split(requests):
                    if is_request:
                        self._count_request()
                    server.sendall(piece)
            finally:
                server.shutdown(socket.SHUT_RDWR)

    def _forward_replies(self, server: socket.socket, client: socket.socket) -> None:
        with suppress(OSError):
            while data := server.recv(1 << 16):
                client.sendall(data)
        # A killed namenode may reset the connection instead of closing it.
        with suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)

    def _count_request(self) -> None:
        with self._lock:
            self._remaining -= 1
            if self._action and self._remaining < 0:
                self._action()
                self._action = None
