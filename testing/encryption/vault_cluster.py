"""Three servers of Vault with integrated storage, of which two are standbys."""

import json
import os
import subprocess
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from harness.ports import reserve_ports
from harness.wait import TIMEOUT, wait_until
from vault import Vault

SERVERS = 3


class VaultCluster(Vault):
    """Listens on loopback without TLS. `call` goes to `port`, which is that of the first server."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.ports = [self.port, *(reserve_ports(2) for _ in range(SERVERS - 1))]
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.root_token = ""

    def start(self) -> None:
        for port in self.ports:
            self._spawn(port)
        secrets = self._request(self.port, "POST", "sys/init", secret_shares=1, secret_threshold=1)
        self.unseal_key, self.root_token = secrets["keys"][0], secrets["root_token"]
        self._unseal(self.port)
        wait_until("the first server is active", lambda: self.active_port() == self.port, TIMEOUT)
        for port in self.ports[1:]:
            self._request(port, "POST", "sys/storage/raft/join", leader_api_addr=address_of(self.port))
            self._unseal(port)
        wait_until("all servers vote", lambda: self._voters() == SERVERS, 2 * TIMEOUT)
        self.call("sys/mounts/transit", type="transit")

    def _spawn(self, port: int) -> None:
        storage = self.directory / str(port)
        storage.mkdir()
        settings = {
            "storage": {"raft": {"path": str(storage), "node_id": str(port), "performance_multiplier": "1"}},
            "listener": {"tcp": {"address": f"127.0.0.1:{port}", "tls_disable": True}},
            "api_addr": address_of(port),
            "cluster_addr": f"https://127.0.0.1:{port + 1}",
            "disable_mlock": True,
        }
        config = storage.with_suffix(".json")
        config.write_text(json.dumps(settings))
        with storage.with_suffix(".log").open("w") as log:
            process = subprocess.Popen([os.environ["VAULT_PROGRAM"], "server", f"-config={config}"], env={"HOME": str(storage)}, stdout=log, stderr=log)
        self.callback(process.wait)
        self.callback(process.kill)
        self.processes[port] = process
        wait_until("the server listens", lambda: self._health(port), TIMEOUT)

    def _unseal(self, port: int) -> None:
        self._request(port, "POST", "sys/unseal", key=self.unseal_key)
        wait_until("the server is unsealed", lambda: self._health(port).get("sealed") is False, TIMEOUT)

    def _voters(self) -> int:
        return sum(server["voter"] for server in self._request(self.port, "GET", "sys/storage/raft/configuration")["data"]["config"]["servers"])

    def _health(self, port: int) -> dict[str, Any]:
        with suppress(OSError):
            return dict(self._request(port, "GET", "sys/health"))
        return {}

    def _request(self, port: int, method: str, path: str, **arguments: Any) -> Any:
        return json.loads(exchange(port, method, f"/v1/{path}", json.dumps(arguments).encode(), self.root_token)[1])

    def post(self, path: str, body: bytes, token: str) -> tuple[int, bytes]:
        return exchange(self.port, "POST", path, body, token)

    def active_port(self) -> int | None:
        return next((port for port in self.ports if self._health(port).get("standby") is False), None)


def address_of(port: int) -> str:
    return f"http://127.0.0.1:{port}"


def exchange(port: int, method: str, path: str, body: bytes, token: str) -> tuple[int, bytes]:
    with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)) as connection:
        connection.request(method, path, body, {"X-Vault-Token": token})
        response = connection.getresponse()
        return response.status, response.read()
