"""What a person sees and does on the web page, in a headless Chromium; started by web-page.sh."""

import base64
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

from ports import reserve_ports

PAGE = os.environ["PAGE"].rstrip("/")
SHOTS = pathlib.Path(os.environ["SCREENSHOTS"])
DEADLINE = 30
FLAGS = [
    "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--hide-scrollbars",
]


class Browser:
    """One window, driven through chromedriver."""

    def __init__(self, port, profile):
        self.base = f"http://127.0.0.1:{port}"
        options = {"args": FLAGS + [f"--user-data-dir={profile}"], "binary": "/usr/bin/chromium"}
        always = {"goog:chromeOptions": options, "goog:loggingPrefs": {"browser": "ALL"}}
        session = self.call("POST", "/session", {"capabilities": {"alwaysMatch": always}})
        self.base += f"/session/{session['sessionId']}"

    def call(self, method, path, body=None):
        data = json.dumps(body or {}).encode() if method == "POST" else None
        request = urllib.request.Request(self.base + path, data, {"content-type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=90) as answer:
                return json.load(answer)["value"]
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{method} {path}: {error.read().decode()[:500]}") from None

    def devtools(self, command, **parameters):
        return self.call("POST", "/goog/cdp/execute", {"cmd": command, "params": parameters})

    def open(self, path):
        self.call("POST", "/url", {"url": PAGE + path})

    def script(self, text):
        return self.call("POST", "/execute/sync", {"script": text, "args": []})

    def find(self, selector):
        found = self.call("POST", "/element", {"using": "css selector", "value": selector})
        return next(iter(found.values()))

    def type(self, selector, text):
        self.call("POST", f"/element/{self.find(selector)}/value", {"text": text})

    def click(self, selector):
        self.call("POST", f"/element/{self.find(selector)}/click")

    def text(self):
        return self.script("return document.body.innerText")

    def path(self):
        """Of the page, once all of it is there."""
        return self.script("return document.readyState === 'complete' ? location.pathname : null")

    def complaints(self):
        """What the browser holds against the page: errors of scripts, refused sources."""
        return [entry["message"] for entry in self.call("POST", "/se/log", {"type": "browser"})
                if entry["level"] in ("SEVERE", "WARNING")]

    def look(self, width, height, scheme, mobile):
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=mobile)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def shoot(self, name):
        size = self.devtools("Page.getLayoutMetrics")["cssContentSize"]
        clip = {"x": 0, "y": 0, "width": size["width"], "height": min(size["height"], 3000), "scale": 1}
        shot = self.devtools("Page.captureScreenshot", format="png", captureBeyondViewport=True, clip=clip)
        (SHOTS / f"{name}.png").write_bytes(base64.b64decode(shot["data"]))

    def close(self):
        self.call("DELETE", "")


def until(what, condition):
    start = time.monotonic()
    while not condition():
        assert time.monotonic() - start < DEADLINE, f"it did not come true that {what}"
        time.sleep(0.1)


def claim(what, holds):
    assert holds, what
    print(f"ok  {what}")


def ashlar(*arguments, **options):
    return subprocess.run([os.environ["ASHLAR"], *arguments], check=True, capture_output=True, **options).stdout


def sign_in(browser, key, secret=None):
    browser.open("/sign-in")
    browser.type("input[name=access_key]", key["access_key"])
    browser.type("input[name=secret_key]", secret or key["secret_key"])
    browser.click("main button[type=submit]")


LOOKS = {
    "light": (1280, 900, "light", False),
    "dark": (1280, 900, "dark", False),
    "phone": (360, 780, "light", True),
    "phone-dark": (360, 780, "dark", True),
}
PAGES = {
    "overview": "/", "datanodes": "/datanodes", "namenodes": "/namenodes", "jobs": "/jobs", "files": "/files/photos/2026",
    "file": "/files/photos/2026/arch.raw", "names": "/files/names", "trash": "/trash", "audit": "/audit",
}
# What does not fit into its place: then something is cut off, covered, or has to be scrolled sideways.
TOO_WIDE = """
    const seen = element => !element.closest("svg, .visually-hidden, .skip, input") && getComputedStyle(element).display !== "inline";
    return [...document.querySelectorAll("body *")].filter(element => seen(element) && element.scrollWidth > element.clientWidth + 1)
        .map(element => `${element.tagName} ${element.className}: ${element.innerText.slice(0, 60)}`);
"""
# Files with any names, as if somebody had chosen them.
CHOOSE = """
    const chosen = new DataTransfer();
    for (const name of NAMES) chosen.items.add(new File([name], name));
    document.querySelector("input[type=file]").files = chosen.files;
"""
NAMES = ['say "so"', "<b>100%#1", "a%22b", "back\\slash", "two\nlines", "caf\u00e9 \u20ac", "?after=x&y"]


def tour(browser, name, path):
    for look, size in LOOKS.items():
        browser.look(*size)
        browser.open(path)
        wide = browser.script("return document.documentElement.scrollWidth - window.innerWidth")
        assert wide <= 0, f"{name} is {wide} pixels too wide for {look}"
        cut = browser.script(TOO_WIDE)
        assert not cut, f"{name} has something too wide for {look}: {cut}"
        browser.shoot(f"{name}-{look}")
    browser.look(*LOOKS["light"])


def carry_names(browser):
    """Uploads files whose names a form could spoil, and downloads them."""
    browser.script(CHOOSE.replace("NAMES", json.dumps(NAMES)))
    browser.click("form[action^='/upload/'] button")
    until("the files are listed", lambda: len(browser.script("return document.querySelectorAll('td.name a')")) == len(NAMES))
    for name in NAMES:
        content = ashlar("fs", "cat", f"/photos/made here/{name}").decode()
        claim(f"{name!r} keeps its name", content == name)
    links = browser.script("return [...document.querySelectorAll('td.name a')].map(a => a.getAttribute('href'))")
    fetched = "return fetch(LINK).then(answer => answer.text())"
    texts = [browser.script(fetched.replace("LINK", json.dumps(link.replace("/files/", "/download/", 1)))) for link in links]
    claim("each is downloaded by its link", sorted(texts) == sorted(NAMES))


def snapshots(browser):
    ashlar("fs", "mkdir", "/kept")
    ashlar("fs", "put", "-", "/kept/report", input=b"first")
    ashlar("fs", "snapshot", "allow", "/kept")
    browser.open("/files/kept")
    browser.type("form[action^='/take-snapshot/'] input[name=name]", "<b> & 100%")
    browser.click("form[action^='/take-snapshot/'] button")
    until("the snapshot is listed", lambda: "All snapshots" in browser.text())
    browser.shoot("snapshots")
    ashlar("fs", "rm", "--skip-trash", "/kept/report")
    browser.click("form[action^='/take-snapshot/'] li a")
    until("the snapshot opens", lambda: "Snapshots are read-only" in browser.text())
    claim("it has the removed file, and no forms", "report" in browser.text() and "Upload" not in browser.text())
    browser.click("table.files td.name a")
    until("the file opens", lambda: "Download" in browser.text())
    claim("it cannot be moved or removed", "Move or rename" not in browser.text() and "Remove" not in browser.text())


def change(browser):
    """Renames, removes and restores."""
    browser.open("/files/logs/2026-11-03.log")
    browser.script("document.querySelector('input[name=to]').value = '/logs/2026-11-02.log'")
    browser.click("form[action^='/rename/'] button")
    until("the path is refused", lambda: "already exists" in browser.text())
    browser.script("document.querySelector('input[name=to]').value = '/logs/renamed.log'")
    browser.click("form[action^='/rename/'] button")
    until("the new path is shown", lambda: browser.path() == "/files/logs/renamed.log")
    browser.click("form[action^='/remove/'] summary")
    browser.click("form[action^='/remove/'] button")
    until("the directory is shown", lambda: browser.path() == "/files/logs")
    claim("a file is renamed and removed", "renamed.log" not in browser.text())
    browser.open("/trash")
    browser.click("button[value=restore]")
    until("it is back", lambda: browser.path() == "/files/logs/renamed.log")
    claim("and restored from the trash", ashlar("fs", "cat", "/logs/renamed.log") == b"all is well\n")


def claims(browser, directory):
    root, other = json.loads(os.environ["ROOT_KEY"]), json.loads(os.environ["OTHER_KEY"])

    browser.open("/datanodes")
    claim("without a session one is led to sign in", browser.path() == "/sign-in")
    tour(browser, "sign-in", "/sign-in")
    sign_in(browser, root, "not the secret")
    until("a wrong secret is refused", lambda: "invalid access key or secret key" in browser.text())
    browser.complaints()  # The browser notes the 401 itself.
    sign_in(browser, root)
    until("the overview is shown", lambda: browser.path() == "/")
    claim("the right one shows the health", "healthy" in browser.text().lower())
    claim("a script cannot read the session's cookie", browser.script("return document.cookie") == "")

    ashlar("admin", "maintenance", "dn1", "--for", "2h", "--yes")
    for name, path in PAGES.items():
        tour(browser, name, path)
    claim("every page fits in light, dark and on a phone", True)
    claim("no page makes the browser complain", not browser.complaints())

    browser.open("/jobs")
    claim("a job is shown with who asked for it", "maintenance of datanode" in browser.text())
    claim("what is always refused has no button", "Pause" not in browser.text())
    browser.click("form[action='/jobs'] summary")
    claim("a job is cancelled after a question only", "returns to service" in browser.text())
    browser.click("form[action='/jobs'] button[value=cancel]")
    until("the job is cancelled", lambda: "cancelled" in browser.text())
    claim("a job is cancelled from the page", "No jobs are running" in browser.text())

    browser.open("/files/names")
    listing = browser.text()
    claim("names are shown as they are", "<script>window.obeyed=1<?script>" in listing and "onerror=window.obeyed" in listing)
    claim("bytes that are no text are written out", "no \\xff\\xfe text" in listing and "two\\nlines" in listing)
    links = browser.script("return [...document.querySelectorAll('td.name a')].map(a => a.getAttribute('href'))")
    claim("all of them are listed", len(links) == 5)
    for link in links:
        browser.open(link)
        claim(f"{link} opens", "replication factor" in browser.text())
        claim("and nothing of its name is obeyed", browser.script("return window.obeyed === undefined"))

    browser.open("/files/photos/2026/arch.raw")
    claim("the blocks of a file are shown with their datanodes", "3 replicas" in browser.text() and "dn1" in browser.text())

    local = pathlib.Path(directory) / "carried <up>.bin"
    local.write_bytes(os.urandom(1_500_000))
    browser.open("/files/photos")
    browser.type("input[type=file]", str(local))
    browser.click("form[action^='/upload/'] button")
    until("the file is listed", lambda: "carried <up>.bin" in browser.text())
    claim("an upload arrives whole", ashlar("fs", "cat", "/photos/carried <up>.bin") == local.read_bytes())
    browser.type("input[name=name]", "2026")
    browser.click("form[action^='/make-directory/'] button")
    until("the name is refused", lambda: "2026 already exists" in browser.text())
    claim("the place and what was typed are still there", "carried <up>.bin" in browser.text()
          and browser.script("return document.activeElement.value") == "2026")
    browser.script("document.activeElement.value = ''")
    browser.type("input[name=name]", "made here")
    browser.click("form[action^='/make-directory/'] button")
    until("the new directory is shown", lambda: browser.path() == "/files/photos/made%20here")
    claim("a directory is made", True)
    carry_names(browser)
    change(browser)
    snapshots(browser)

    browser.open("/")
    before = browser.script("return performance.timeOrigin")
    for number in range(7):
        ashlar("fs", "put", "-", f"/logs/more-{number}", input=b"x")
    files = "return [...document.querySelectorAll('.card')].find(c => c.innerText.startsWith('Files')).innerText"
    count = json.loads(ashlar("admin", "status", "--json"))["files"]
    until("the overview counts them", lambda: f"\n{count}\n" in browser.script(files))
    claim("the overview is brought up to date without being loaded again",
          browser.script("return performance.timeOrigin") == before)

    browser.open("/audit")
    claim("the audit page has what was done", "/photos/made here" in browser.text())

    browser.devtools("Emulation.setScriptExecutionDisabled", value=True)
    browser.open("/files/logs")
    browser.devtools("Emulation.setScriptExecutionDisabled", value=False)
    claim("pages are whole without scripts", "2026-11-01.log" in browser.text())

    browser.click("form[action='/sign-out'] button")
    until("the page to sign in is shown", lambda: browser.path() == "/sign-in")
    browser.open("/")
    claim("who has signed out is out", browser.path() == "/sign-in")

    sign_in(browser, other)
    until("the overview is shown", lambda: browser.path() == "/")
    claim("others have no audit page", "Audit" not in browser.script("return document.querySelector('nav').innerText"))
    browser.open("/files/logs")
    claim("and see of the files what they may", "permission denied" in browser.text().lower())
    browser.shoot("denied-light")


def main():
    SHOTS.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as profile:
        port = reserve_ports()
        driver = subprocess.Popen(["chromedriver", f"--port={port}", "--log-level=WARNING"], stdout=subprocess.DEVNULL)
        try:
            until("the driver answers", lambda: answers(port))
            browser = Browser(port, profile)
            try:
                claims(browser, sys.argv[1])
            except AssertionError:
                browser.shoot("failed")
                print(browser.text()[:2000], file=sys.stderr)
                raise
            finally:
                browser.close()
        finally:
            driver.terminate()
            driver.wait()
    print(f"screenshots are in {SHOTS}")


def answers(port):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/status", timeout=2) as answer:
            return json.load(answer)["value"]["ready"]
    except OSError:
        return False


if __name__ == "__main__":
    main()
