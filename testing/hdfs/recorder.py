"""A SOCKS5 proxy between Java clients and the gateways. It records their traffic, and can alter or repeat a message."""

import socket
import socketserver
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import cast

CONNECT_TO_IPV4 = b"\x05\x01\x00\x01"
CONNECT_TO_NAME = b"\x05\x01\x00\x03"


class RecordingProxy(socketserver.ThreadingTCPServer):
    """Connects only to `ports` on loopback, from the address `source`."""

    daemon_threads = True

    def __init__(self, ports: set[int], source: str) -> None:
        super().__init__(("127.0.0.1", 0), ProxyConnection)
        self.ports = ports
        self.source = source
        # One for each direction of each connection.
        self.streams: list[bytearray] = []
        # Takes what a client has sent so far and its next bytes, and returns the bytes to forward.
        self.alter: Callable[[bytearray, bytes], bytes] = lambda _, data: data

    def properties(self) -> dict[str, str]:
        factory = "org.apache.hadoop.net.SocksSocketFactory"
        return {"hadoop.rpc.socket.factory.class.default": factory, "hadoop.socks.server": f"127.0.0.1:{self.server_address[1]}"}


class ProxyConnection(socketserver.BaseRequestHandler):
    def receive(self, length: int) -> bytes:
        return bytes(self.request.recv(length, socket.MSG_WAITALL))

    def handle(self) -> None:
        proxy = cast(RecordingProxy, self.server)
        self.receive(self.receive(2)[1])
        self.request.sendall(b"\x05\x00")
        command = self.receive(4)
        assert command in (CONNECT_TO_IPV4, CONNECT_TO_NAME), command
        self.receive(4 if command == CONNECT_TO_IPV4 else self.receive(1)[0])
        port = int.from_bytes(self.receive(2))
        assert port in proxy.ports, port
        try:
            gateway = socket.create_connection(("127.0.0.1", port), source_address=(proxy.source, 0))
        except ConnectionRefusedError:
            self.request.sendall(b"\x05\x05\x00\x01" + bytes(6))
            return
        with gateway:
            self.request.sendall(b"\x05\x00\x00\x01" + bytes(6))
            replies = threading.Thread(target=forward, args=(proxy, gateway, self.request, lambda _, data: data), daemon=True)
            replies.start()
            forward(proxy, self.request, gateway, proxy.alter)
            replies.join()


def forward(proxy: RecordingProxy, source: socket.socket, target: socket.socket, alter: Callable[[bytearray, bytes], bytes]) -> None:
    stream = bytearray()
    proxy.streams.append(stream)
    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with suppress(OSError):
        while data := source.recv(1 << 18):
            target.sendall(alter(stream, data))
            stream += data
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


@contextmanager
def recording_proxy(ports: set[int], source: str) -> Iterator[RecordingProxy]:
    with RecordingProxy(ports, source) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()
