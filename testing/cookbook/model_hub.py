"""Creates a small language model with random weights, and serves it on loopback as the Hugging Face Hub would."""

import argparse
import hashlib
import json
import sys
import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

import torch
from transformers import GPT2Config, GPT2LMHeadModel

COMMIT = "1" * 40
WEIGHTS = "model.safetensors"
# The weights are sent only when this many clients have asked for their size, so that their downloads compete.
CLIENTS = 2
TIMEOUT_SECONDS = 300


class ModelHub(ThreadingHTTPServer):
    def __init__(self, model: str, directory: Path, port: int) -> None:
        super().__init__(("127.0.0.1", port), HubHandler)
        self.model = model
        self.files = {path.name: path.read_bytes() for path in directory.iterdir()}
        self.interested_clients = threading.Semaphore(0)


class HubHandler(BaseHTTPRequestHandler):
    server: ModelHub

    def find_content(self) -> bytes | None:
        hub, path = self.server, urlsplit(self.path).path
        if path.startswith(f"/{hub.model}/resolve/"):
            return hub.files.get(path.rpartition("/")[2])
        if path.startswith(f"/api/models/{hub.model}/tree/"):
            return json.dumps([{"type": "file", "path": name, "size": len(data), "oid": etag(data)} for name, data in hub.files.items()]).encode()
        if path.startswith(f"/api/models/{hub.model}"):
            return json.dumps({"id": hub.model, "sha": COMMIT, "siblings": [{"rfilename": name} for name in hub.files]}).encode()
        return None

    def send_head(self) -> bytes:
        content = self.find_content()
        self.send_response(HTTPStatus.NOT_FOUND if content is None else HTTPStatus.OK)
        self.send_header("X-Repo-Commit", COMMIT)
        if content is None:
            self.send_header("X-Error-Code", "EntryNotFound")
        else:
            self.send_header("ETag", f'"{etag(content)}"')
        self.send_header("Content-Length", str(len(content or b"")))
        self.end_headers()
        return content or b""

    def do_HEAD(self) -> None:
        if self.path.endswith(WEIGHTS):
            self.server.interested_clients.release()
        self.send_head()

    def do_GET(self) -> None:
        content = self.send_head()
        if self.path.endswith(WEIGHTS) and not all(self.server.interested_clients.acquire(timeout=TIMEOUT_SECONDS) for _ in range(CLIENTS)):
            raise TimeoutError("a client has not asked for the weights")
        self.wfile.write(content)


def etag(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("model", help="its name on the hub")
    parser.add_argument("directory", type=Path, help="receives its files")
    parser.add_argument("port", type=int)
    arguments = parser.parse_args()
    torch.manual_seed(1)
    config = GPT2Config(vocab_size=8192, n_embd=128, n_layer=2, n_head=2, bos_token_id=0, eos_token_id=0)
    GPT2LMHeadModel(config).save_pretrained(arguments.directory)
    with ModelHub(arguments.model, arguments.directory, arguments.port) as hub:
        print("serving", file=sys.stderr, flush=True)
        hub.serve_forever()


if __name__ == "__main__":
    main()
