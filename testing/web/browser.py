"""A browser for the web page of one namenode."""

import base64
from pathlib import Path
from typing import Any

from harness.chromium import Chromium


class Browser(Chromium):
    def __init__(self, site: str, screenshots: Path) -> None:
        super().__init__("--no-sandbox", "--hide-scrollbars")
        self.site = site
        self.screenshots = screenshots
        screenshots.mkdir(parents=True, exist_ok=True)

    def devtools(self, command: str, **parameters: Any) -> Any:
        return self.call("POST", "/goog/cdp/execute", {"cmd": command, "params": parameters})

    def open(self, url: str) -> None:
        """Opens a URL that is relative to the site."""
        super().open(self.site + url)

    def read(self, path: str, selector: str = "body") -> str:
        self.open(path)
        return self.text(selector)

    def path(self) -> str | None:
        """Returns the path of the page, or None while it is loading."""
        return self.script("return document.readyState === 'complete' ? location.pathname : null")

    def complaints(self) -> list[str]:
        """Returns and clears the console errors, such as failed scripts and blocked resources."""
        return [entry["message"] for entry in self.call("POST", "/se/log", {"type": "browser"})
                if entry["level"] in ("SEVERE", "WARNING")]

    def look(self, width: int, height: int, scheme: str, mobile: bool) -> None:
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=mobile)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def shoot(self, name: str) -> None:
        size = self.devtools("Page.getLayoutMetrics")["cssContentSize"]
        clip = {"x": 0, "y": 0, "width": size["width"], "height": min(size["height"], 3000), "scale": 1}
        shot = self.devtools("Page.captureScreenshot", format="png", captureBeyondViewport=True, clip=clip)
        (self.screenshots / f"{name}.png").write_bytes(base64.b64decode(shot["data"]))
