"""Vault in development mode, and a proxy that counts its requests and makes it slow or absent."""

import json
import os
import re
import secrets
import ssl
import subprocess
import threading
import time
from contextlib import ExitStack, closing, suppress
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from harness.ports import reserve_ports
from harness.settings import Table
from harness.wait import TIMEOUT, wait_until
from keyed_cluster import write_secret


class Vault(ExitStack):
    """A server on loopback with TLS and the transit engine."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.directory = directory
        # The second port is for its cluster.
        self.port = reserve_ports(2)
        self.ca_file = directory / "vault-ca.pem"
        self.log = directory / "vault.log"

    def start(self) -> None:
        options = ["-dev-tls", f"-dev-tls-cert-dir={self.directory}", f"-dev-listen-address=127.0.0.1:{self.port}", "-dev-no-store-token"]
        with self.log.open("w") as log:
            process = subprocess.Popen([os.environ["VAULT_PROGRAM"], "server", *options], env={"HOME": str(self.directory)}, stdout=log, stderr=log)
        self.callback(process.wait)
        self.callback(process.kill)
        keys = re.compile(r"Unseal Key: (\S+)\n.*Root Token: (\S+)\n", re.DOTALL)
        self.unseal_key, self.root_token = wait_until("Vault is ready", lambda: keys.findall(self.log.read_text()), TIMEOUT)[0]
        self.call("sys/mounts/transit", type="transit")

    def post(self, path: str, body: bytes, token: str) -> tuple[int, bytes]:
        with closing(HTTPSConnection("127.0.0.1", self.port, timeout=TIMEOUT, context=ssl.create_default_context(cafile=self.ca_file))) as connection:
            connection.request("POST", path, body, {"X-Vault-Token": token})
            response = connection.getresponse()
            return response.status, response.read()

    def call(self, path: str, **arguments: Any) -> Any:
        status, body = self.post(f"/v1/{path}", json.dumps(arguments).encode(), self.root_token)
        assert status < 300, body
        return json.loads(body or "null")

    def create_key(self, mount: str = "transit") -> Table:
        """Creates a transit key and a token with the policy of the manual. Returns the table `vault` of a namenode."""
        key = secrets.token_hex(4)
        self.call(f"{mount}/keys/{key}")
        rules = (f'path "{mount}/{operation}/{key}" {{ capabilities = ["update"] }}' for operation in ("encrypt", "decrypt"))
        self.call(f"sys/policies/acl/{key}", policy="\n".join(rules))
        return {"address": f"https://127.0.0.1:{self.port}/", "ca_file": self.ca_file, "key": key, "token_file": self.issue_token(key), "timeout": "30s"}

    def issue_token(self, key: str) -> Path:
        return write_secret(self.directory / f"{key}.token", self.call("auth/token/create", policies=[key])["auth"]["client_token"])


class VaultProxy(ExitStack):
    """Forwards requests after `delay` seconds, or returns `answer` instead. It refuses connections between `close` and `start`."""

    def __init__(self, vault: Vault) -> None:
        super().__init__()
        self.vault = vault
        self.port = reserve_ports()
        self.delay = 0.0
        # The number of requests after which the delay begins.
        self.undelayed = 0
        self.answer: tuple[int, bytes] | None = None
        # The namespace of each request so far.
        self.requests: list[str | None] = []
        # The last 32 characters of each secret that Vault has wrapped.
        self.ciphertexts: list[bytes] = []

    def create_key(self) -> Table:
        return self.vault.create_key() | {"address": f"http://127.0.0.1:{self.port}"}

    def start(self) -> None:
        proxy = self
        lock = threading.Lock()

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                request = self.rfile.read(int(self.headers["Content-Length"]))
                with lock:
                    delay = proxy.delay if len(proxy.requests) >= proxy.undelayed else 0
                    proxy.requests.append(self.headers["X-Vault-Namespace"])
                time.sleep(delay)
                # The namenode may have given up.
                with suppress(OSError):
                    status, body = proxy.answer or proxy.vault.post(self.path, request, self.headers["X-Vault-Token"])
                    proxy.ciphertexts += re.findall(rb'"ciphertext":"[^"]*([^"]{32})"', body)
                    self.send_response_only(status)
                    self.end_headers()
                    self.wfile.write(body)

        server = self.enter_context(ThreadingHTTPServer(("127.0.0.1", self.port), Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self.callback(server.shutdown)
