"""A webhook on loopback whose answers a test controls."""

import json
import ssl
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote_plus

from harness.wait import wait_until

Record = dict[str, Any]
# In seconds. It exceeds the longest pause between two attempts.
DELIVERY_TIMEOUT = 120


def key_of(record: Record) -> str:
    return unquote_plus(record["s3"]["object"]["key"], errors="surrogateescape")


@dataclass(frozen=True)
class WebhookRequest:
    path: str
    headers: dict[str, str]
    body: bytes

    @property
    def records(self) -> list[Record]:
        return list(json.loads(self.body)["Records"])

    @property
    def keys(self) -> list[str]:
        return [key_of(record) for record in self.records]


class WebhookHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: "WebhookServer"

    def handle(self) -> None:
        # Tests kill gateways.
        with suppress(ConnectionError):
            super().handle()

    def do_POST(self) -> None:
        request = WebhookRequest(self.path, dict(self.headers), self.rfile.read(int(self.headers.get("content-length", 0))))
        self.server.requests.append(request)
        answer = self.server.answer(request)
        if isinstance(answer, bytes):
            self.wfile.write(answer)
            self.close_connection = True
            return
        if answer // 100 == 2:
            self.server.accepted.extend(request.records)
        self.send_response(answer)
        self.send_header("location", "/redirected")
        self.send_header("content-length", "0")
        self.end_headers()

    def do_GET(self) -> None:
        self.do_POST()

    def log_message(self, *arguments: Any, **options: Any) -> None:
        pass


class WebhookServer(ThreadingHTTPServer):
    """Serves until the end of the `with` block. `answer` returns the status of a request, or raw bytes to send instead."""

    request_queue_size = 64

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), WebhookHandler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.answer: Callable[[WebhookRequest], int | bytes] = lambda request: 200
        self.requests: list[WebhookRequest] = []
        self.accepted: list[Record] = []
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *exception: object) -> None:
        self.shutdown()
        self.server_close()

    def records(self) -> list[Record]:
        """Returns the accepted records in the order of their first arrival."""
        return list({json.dumps(record): record for record in self.accepted[:]}.values())

    def wait_for(self, key: str) -> list[Record]:
        """Returns the records once one with this key is among them."""
        wait_until(f"the webhook receives {key!r}", lambda: key in map(key_of, self.accepted), DELIVERY_TIMEOUT)
        return self.records()

    def keys_until(self, key: str) -> list[str]:
        return [key_of(record) for record in self.wait_for(key)]
