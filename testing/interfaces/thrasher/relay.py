"""Pauses a client between two of its requests to the namenode."""

import socket
import threading
from collections.abc import Callable
from contextlib import suppress

# RFC 9113, sections 3.4, 4.1 and 6.1.
PREFACE_LENGTH = 24
HEADER_LENGTH = 9
DATA_FRAME = 0


class Relay:
    """Forwards HTTP/2 connections to a loopback port, and counts the DATA frames of clients as requests."""

    def __init__(self, port: int) -> None:
        self._port = port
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
                server.sendall(requests.read(PREFACE_LENGTH))
                while len(header := requests.read(HEADER_LENGTH)) == HEADER_LENGTH:
                    payload = requests.read(int.from_bytes(header[:3]))
                    if header[3] == DATA_FRAME and payload:
                        self._count_request()
                    server.sendall(header + payload)
            finally:
                server.shutdown(socket.SHUT_RDWR)

    def _forward_replies(self, server: socket.socket, client: socket.socket) -> None:
        with suppress(OSError):
            while data := server.recv(1 << 16):
                client.sendall(data)
            client.shutdown(socket.SHUT_RDWR)

    def _count_request(self) -> None:
        with self._lock:
            self._remaining -= 1
            if self._action and self._remaining < 0:
                self._action()
                self._action = None
