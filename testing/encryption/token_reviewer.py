"""A stand-in for the API server of Kubernetes, which Vault asks about the tokens of service accounts."""

import base64
import json
import threading
import time
import uuid
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

NAMESPACE = "ashlar"
AUDIENCES = ["vault"]


def encode(value: Any) -> str:
    return base64.urlsafe_b64encode(json.dumps(value).encode()).decode().rstrip("=")


class TokenReviewer(ExitStack):
    def __init__(self) -> None:
        super().__init__()
        self.users: dict[str, dict[str, str]] = {}

    def issue(self, account: str) -> str:
        """Returns a projected token. Vault leaves the check of its signature to the reviewer."""
        user = {"username": f"system:serviceaccount:{NAMESPACE}:{account}", "uid": str(uuid.uuid4())}
        details = {"namespace": NAMESPACE, "serviceaccount": {"name": account, "uid": user["uid"]}}
        now = int(time.time())
        claims = {"aud": AUDIENCES, "iat": now, "nbf": now, "exp": now + 3600, "iss": "kubernetes", "sub": user["username"], "kubernetes.io": details}
        token = ".".join(map(encode, ({"alg": "RS256"}, claims, "signature")))
        self.users[token] = user
        return token

    def start(self) -> str:
        """Returns the URL of the server."""
        users = self.users

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                user = users.get(review["spec"]["token"], {})
                self.send_response_only(201)
                self.end_headers()
                self.wfile.write(json.dumps({"status": {"authenticated": bool(user), "user": user, "audiences": AUDIENCES}}).encode())

        server = self.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self.callback(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"
