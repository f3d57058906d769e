"""Many S3 clients in one thread. Each has a connection and one request at a time."""

import asyncio
import hashlib
import hmac
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

REQUEST_TIMEOUT = 300


@dataclass
class Outcomes:
    """The latencies of the successful requests in seconds, the number of answers 503, and the other failures."""

    latencies: list[float] = field(default_factory=list)
    refused: int = 0
    failures: list[str] = field(default_factory=list)
    seconds: float = 0


class Connection:
    def __init__(self, address: str, access_key: tuple[str, str]) -> None:
        self._address = address
        self._key_id, secret = access_key
        self._date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        self._scope = f"{self._date[:8]}/us-east-1/s3/aws4_request"
        self._signing_key = f"AWS4{secret}".encode()
        for part in self._scope.split("/"):
            self._signing_key = hmac.digest(self._signing_key, part.encode(), "sha256")
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    def _head(self, method: str, target: str, length: int) -> bytes:
        path, _, query = target.partition("?")
        headers = {"host": self._address, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": self._date}
        lines = [f"{name}:{value}" for name, value in headers.items()]
        canonical = "\n".join([method, path, query, *lines, "", ";".join(headers), "UNSIGNED-PAYLOAD"])
        text = "\n".join(["AWS4-HMAC-SHA256", self._date, self._scope, hashlib.sha256(canonical.encode()).hexdigest()])
        signature = hmac.digest(self._signing_key, text.encode(), "sha256").hex()
        authorization = f"AWS4-HMAC-SHA256 Credential={self._key_id}/{self._scope}, SignedHeaders={';'.join(headers)}, Signature={signature}"
        return "\r\n".join([f"{method} {target} HTTP/1.1", *lines, f"content-length:{length}", f"authorization:{authorization}", "", ""]).encode()

    async def request(self, method: str, target: str, piece: bytes = b"", pieces: int = 1, pause: float = 0) -> int:
        """Sends a request whose body repeats `piece`, with a pause before each repetition. Returns the status."""
        if self._streams is None:
            host, port = self._address.split(":")
            self._streams = await asyncio.open_connection(host, int(port))
        reader, writer = self._streams
        writer.write(self._head(method, target, len(piece) * pieces) + piece)
        for _ in range(pieces - 1):
            await asyncio.sleep(pause)
            writer.write(piece)
            await writer.drain()
        head = (await reader.readuntil(b"\r\n\r\n")).lower()
        await reader.readexactly(int(head.partition(b"content-length:")[2].partition(b"\r")[0] or 0))
        if b"connection: close" in head:
            self.close()
        return int(head.split()[1])

    def close(self) -> None:
        if self._streams is not None:
            self._streams[1].close()
            self._streams = None


# Sends the request with a number that is unique in its run, and returns the status.
Workload = Callable[[Connection, int], Awaitable[int]]


async def run_clients(address: str, access_key: tuple[str, str], workload: Workload, clients: int, has_more: Callable[[int], bool]) -> Outcomes:
    """Runs requests while `has_more` is true for their number. The time includes the wait for the last one."""
    outcomes = Outcomes()
    started = 0

    async def run_client() -> None:
        nonlocal started
        connection = Connection(address, access_key)
        while has_more(started):
            started += 1
            begun = time.monotonic()
            try:
                async with asyncio.timeout(REQUEST_TIMEOUT):
                    status = await workload(connection, started)
            except (OSError, EOFError) as error:
                outcomes.failures.append(repr(error))
                connection.close()
                continue
            if status == 200:
                outcomes.latencies.append(time.monotonic() - begun)
                continue
            connection.close()
            if status == 503:
                outcomes.refused += 1
            else:
                outcomes.failures.append(f"status {status}")
        connection.close()

    begun = time.monotonic()
    await asyncio.gather(*(run_client() for _ in range(clients)))
    outcomes.seconds = time.monotonic() - begun
    return outcomes
