"""A headless Chromium, driven through chromedriver."""

import json
import os
import subprocess
import tempfile
import urllib.error
import urllib.request
from contextlib import ExitStack
from typing import Any

from harness.ports import reserve_ports
from harness.wait import TIMEOUT, wait_until

FLAGS = [
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
    "--disable-sync", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


class Chromium(ExitStack):
    """One window with a new profile. It reaches only 127.0.0.1."""

    def __init__(self, *flags: str) -> None:
        super().__init__()
        port = reserve_ports()
        self._base = f"http://127.0.0.1:{port}"
        profile = self.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))
        driver = self.enter_context(subprocess.Popen(["chromedriver", f"--port={port}", "--log-level=WARNING"], stdout=subprocess.DEVNULL))
        self.callback(driver.terminate)
        wait_until("chromedriver answers", lambda: self.call("GET", "/status")["ready"], tolerate=(OSError,))
        # The sandbox does not start as root.
        arguments = [*FLAGS, *flags, f"--user-data-dir={profile}", *(["--no-sandbox"] if os.geteuid() == 0 else [])]
        capabilities = {"goog:chromeOptions": {"args": arguments}, "goog:loggingPrefs": {"browser": "ALL"}, "timeouts": {"implicit": TIMEOUT * 500}}
        self._base += "/session/" + self.call("POST", "/session", {"capabilities": {"alwaysMatch": capabilities}})["sessionId"]
        self.callback(self.call, "DELETE", "")

    def call(self, method: str, path: str, body: dict[str, Any] | None = None) -> Any:
        data = json.dumps(body or {}).encode() if method == "POST" else None
        request = urllib.request.Request(self._base + path, data, {"content-type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
                return json.load(response)["value"]
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{method} {path} {body}: {error.read().decode()[:500]}") from None

    def _element(self, selector: str) -> str:
        """Waits for an element, and returns its path in the protocol."""
        return "/element/" + next(iter(self.call("POST", "/element", {"using": "css selector", "value": selector}).values()))

    def open(self, url: str) -> None:
        self.call("POST", "/url", {"url": url})

    def type(self, selector: str, text: str) -> None:
        self.call("POST", f"{self._element(selector)}/value", {"text": text})

    def click(self, selector: str) -> None:
        self.call("POST", f"{self._element(selector)}/click")

    def script(self, text: str) -> Any:
        return self.call("POST", "/execute/sync", {"script": text, "args": []})

    def text(self, selector: str = "body") -> str:
        # A page that is loading may have no body. Any other missing element is an error.
        return self.script("return document.body?.innerText ?? ''" if selector == "body" else f"return document.querySelector({json.dumps(selector)}).innerText")

    def wait_for(self, *texts: str) -> str:
        """Returns the first of these texts that the page shows."""
        return wait_until(f"the page shows one of {texts}", lambda: next((text for text in texts if text in self.text()), ""), describe=self.text)
