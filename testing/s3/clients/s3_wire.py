"""Sends HTTP requests that no client library would send."""

import base64
import datetime
import hashlib
import hmac
import http.client
import re
import urllib.parse

from harness.wait import TIMEOUT
from s3_cluster import REGION, S3Cluster

EMPTY = hashlib.sha256(b"").hexdigest()
Headers = dict[str, str]
# The status, the headers with names in lower case, and the body.
Response = tuple[int, Headers, bytes]


def mac(key: bytes, text: str) -> bytes:
    return hmac.new(key, text.encode(), hashlib.sha256).digest()


class Signer:
    """Signature version 4, step by step as Amazon describes it."""

    def __init__(self, host: str, key: str, secret: str, at: datetime.datetime | None) -> None:
        self.host = host
        self.key, self.at = key, at or datetime.datetime.now(datetime.UTC)
        self.date, self.day = self.at.strftime("%Y%m%dT%H%M%SZ"), self.at.strftime("%Y%m%d")
        self.scope = f"{self.day}/{REGION}/s3/aws4_request"
        self.signing = mac(mac(mac(mac(b"AWS4" + secret.encode(), self.day), REGION), "s3"), "aws4_request")

    def sign(self, text: str) -> str:
        return hmac.new(self.signing, text.encode(), hashlib.sha256).hexdigest()

    def headers(self, method: str, target: str, headers: Headers, digest: str) -> tuple[Headers, str]:
        """All headers of a request, signed; and the signature."""
        headers = {"host": self.host, "x-amz-date": self.date, "x-amz-content-sha256": digest} | {
            name.lower(): value for name, value in headers.items()}
        path, _, query = target.partition("?")
        pairs = sorted(urllib.parse.parse_qsl(query, keep_blank_values=True))
        query = "&".join(f"{urllib.parse.quote(name, safe='-_.~')}={urllib.parse.quote(value, safe='-_.~')}" for name, value in pairs)
        names = sorted(name for name in headers if name not in ("content-length", "transfer-encoding", "expect"))
        lines = "".join(f"{name}:{headers[name].strip()}\n" for name in names)
        canonical = f"{method}\n{path}\n{query}\n{lines}\n{';'.join(names)}\n{digest}"
        text = f"AWS4-HMAC-SHA256\n{self.date}\n{self.scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
        signature = self.sign(text)
        headers["authorization"] = (f"AWS4-HMAC-SHA256 Credential={self.key}/{self.scope}, SignedHeaders={';'.join(names)}, "
                                    f"Signature={signature}")
        return headers, signature

    def chunks(self, pieces: list[bytes], seed: str, trailer: bytes | None = None) -> bytes:
        """A body of signed chunks, and its trailer with a signature of its own."""
        body, last = b"", seed
        for piece in [*pieces, b""]:
            text = f"AWS4-HMAC-SHA256-PAYLOAD\n{self.date}\n{self.scope}\n{last}\n{EMPTY}\n{hashlib.sha256(piece).hexdigest()}"
            last = self.sign(text)
            body += f"{len(piece):x};chunk-signature={last}\r\n".encode() + piece + (b"\r\n" if piece else b"")
        if trailer is None:
            return body + b"\r\n"
        digest = hashlib.sha256(trailer + b"\n").hexdigest()
        text = f"AWS4-HMAC-SHA256-TRAILER\n{self.date}\n{self.scope}\n{last}\n{digest}"
        return body + trailer + f"\r\nx-amz-trailer-signature:{self.sign(text)}\r\n\r\n".encode()


class RawClient:
    """Sends each request over a new connection."""

    def __init__(self, cluster: S3Cluster) -> None:
        self.host = cluster.endpoint.removeprefix("http://")
        self.key, self.secret = cluster.key

    def signer(self, key: str = "", secret: str = "", at: datetime.datetime | None = None) -> Signer:
        return Signer(self.host, key or self.key, secret or self.secret, at)

    def send(self, method: str, target: str, headers: Headers, body: bytes = b"", chunked: bool = False) -> Response:
        """Sends a request with exactly these headers."""
        connection = http.client.HTTPConnection(self.host, timeout=TIMEOUT)
        connection.putrequest(method, target, skip_host=True, skip_accept_encoding=True)
        for name, value in headers.items():
            connection.putheader(name, value)
        connection.endheaders()
        if chunked:
            body = f"{len(body):x}\r\n".encode() + body + b"\r\n0\r\n\r\n"
        if body:
            connection.send(body)
        response = connection.getresponse()
        content = response.read()
        connection.close()
        return response.status, {name.lower(): value for name, value in response.getheaders()}, content

    def request(
        self, method: str, target: str, body: bytes = b"", headers: Headers | None = None, signer: Signer | None = None, digest: str = "",
        length: bool = True,
    ) -> Response:
        """Signs a request and sends it."""
        digest = digest or hashlib.sha256(body).hexdigest()
        whole, _ = (signer or self.signer()).headers(method, target, headers or {}, digest)
        if length and (body or method in ("PUT", "POST")):
            whole["content-length"] = str(len(body))
        return self.send(method, target, whole, body)


def expect(response: Response, status: int, code: str | None = None) -> Response:
    found = re.search(rb"<Code>(\w+)</Code>", response[2])
    got = found[1].decode() if found else None
    assert (response[0], got) == (status, code), f"expected {status} {code}, got {response[0]} {got}: {response[2][:300]!r}"
    return response


def content_md5(body: bytes) -> str:
    return base64.b64encode(hashlib.md5(body).digest()).decode()
