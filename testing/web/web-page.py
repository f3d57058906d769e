"""Tests the web page in a headless Chromium; started by web-page.sh."""

import base64
import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

from harness.ports import reserve_ports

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

    def text(self, selector="body"):
        return self.script(f"return document.querySelector({json.dumps(selector)}).innerText")

    def read(self, path, selector="body"):
        self.open(path)
        return self.text(selector)

    def path(self):
        """Returns the path of the page, or None while it is loading."""
        return self.script("return document.readyState === 'complete' ? location.pathname : null")

    def complaints(self):
        """Returns and clears the console errors, such as failed scripts and blocked resources."""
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
        assert time.monotonic() - start < DEADLINE, f"timed out waiting until {what}"
        time.sleep(0.1)


def claim(what, holds):
    assert holds, what
    print(f"ok  {what}")


def ashlar(*arguments, check=True, **options):
    return subprocess.run([os.environ["ASHLAR"], *arguments], check=check, capture_output=True, **options).stdout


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
    "status": "/", "datanodes": "/datanodes", "namenodes": "/namenodes", "jobs": "/jobs", "files": "/files/photos/2026",
    "file": "/files/photos/2026/arch.raw", "names": "/files/names", "trash": "/trash", "audit": "/audit",
    "clients": "/clients", "directory": "/files/projects/site",
}
# Finds elements whose content overflows horizontally.
TOO_WIDE = """
    const seen = element => !element.closest("svg, .visually-hidden, .skip, input") && getComputedStyle(element).display !== "inline";
    return [...document.querySelectorAll("body *")].filter(element => seen(element) && element.scrollWidth > element.clientWidth + 1)
        .map(element => `${element.tagName} ${element.className}: ${element.innerText.slice(0, 60)}`);
"""
# Selects files with arbitrary names in the upload form.
CHOOSE = """
    const chosen = new DataTransfer();
    for (const name of NAMES) chosen.items.add(new File([name], name));
    document.querySelector("input[type=file]").files = chosen.files;
"""
NAMES = ['say "so"', "<b>100%#1", "a%22b", "back\\slash", "two\nlines", "caf\u00e9 \u20ac", "?after=x&y"]


def tour(browser, name, path, looks=("light", "phone-dark")):
    browser.open(path)
    for look in looks:
        browser.look(*LOOKS[look])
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
    browser.click("#snapshots td a")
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


def status():
    """Returns `admin status`, whose exit code is not 0 for a degraded cluster."""
    return json.loads(ashlar("admin", "status", "--json", check=False))


def spawn(stack, *arguments):
    """Runs ashlar until `stack` is closed, which kills it."""
    command = [os.environ["ASHLAR"], *arguments]
    process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    stack.callback(process.kill)


def start_rack(rack, directory):
    """Adds two datanodes in a second rack. Closing `rack` kills them."""
    before = status()
    for name in ("r2a", "r2b"):
        home = pathlib.Path(directory) / name
        ashlar("init", home, "--join", before["members"][0]["address"], "--datanode", name, "--rack", "/r2",
               "--listen", f"127.0.0.1:{reserve_ports()}")
        spawn(rack, "datanode", "-c", home / f"node-{name}.toml", "--set", "http.listen=127.0.0.1:0")
    until("the rack has joined", lambda: status()["datanodes"]["alive"] == before["datanodes"]["alive"] + 2)


def create_projects():
    """Creates a directory with quotas, a coded class, snapshots and a mirror."""
    ashlar("admin", "class", "set", "WIDE", "any:3+2", "--ignore-racks")
    ashlar("fs", "mkdir", "-p", "/projects/site")
    ashlar("fs", "put", "-", "/projects/site/draft", input=os.urandom(1 << 20))
    ashlar("admin", "policy", "set", "class", "WIDE", "--path", "/projects")
    ashlar("fs", "put", "--block-size", "1MiB", "-", "/projects/coded", input=os.urandom(6 << 20))
    ashlar("fs", "quota", "--space", "100MiB", "/projects")
    ashlar("fs", "quota", "--inodes", "10", "/projects/site")
    ashlar("fs", "snapshot", "allow", "/projects/site")
    ashlar("fs", "snapshot", "create", "/projects/site", "monday")
    ashlar("fs", "truncate", "--size", "0", "/projects/site/draft")
    ashlar("fs", "snapshot", "schedule", "/projects/site", "--every", "1h", "--keep", "24")
    ashlar("mirror", "/projects/site", "--to", os.environ["ASHLAR_CONFIG"] + ":/<i>standby")


def operator_pages(browser):
    quota = browser.read("/files/projects/site", "#quota")
    claim("own and inherited quotas are shown", all(part in quota for part in ("of 10 files", "of 100MiB", "set on /projects")))
    claim("the inherited class is shown", "WIDE any:3+2" in browser.text("#class"))
    claim("the schedule is shown", "Every 1h, keeping 24" in browser.text("#snapshots"))
    claim("a snapshot has its size", re.search(r"monday.*3\.00MiB\s+3\.00MiB", browser.text("#snapshots")))
    until("the gateway is listed", lambda: "running" in browser.read("/clients", "#gateways"))
    claim("the mirror has its lag and an escaped path", re.search(r"/<i>standby\s+not scheduled\s+\d+ ", browser.text("#mirrors")))
    session = json.loads(ashlar("admin", "session", "ls", "--json"))[0]
    row = f"\n{session['session']}\t{session['client']}"
    claim("sessions are listed", row in browser.read("/clients", "#sessions"))
    claim("a later page omits earlier sessions", row not in browser.read(f"/clients?after={session['session']}", "#sessions"))
    tasks = browser.read("/jobs", "#tasks")
    claim("all tasks are listed", all(task["name"] in tasks for task in json.loads(ashlar("admin", "job", "tasks", "--json"))))


def lost_rack(browser):
    until("the rack is dead", lambda: status()["datanodes"]["dead"] == 2)
    backlog = r"under-replicated block.*degraded stripe"
    until("blocks and stripes are outstanding", lambda: re.search(backlog, browser.read("/jobs", "#tasks")))
    claim("a paused task is marked", re.search(r"repair\s+paused", browser.text("#tasks")))

    def has_remedies():
        findings = json.loads(ashlar("admin", "doctor", "--json", check=False))
        page = browser.read("/", ".findings")
        return findings and all(text in page for finding in findings for text in (finding["way_out"], *finding["commands"]))

    until("the overview has every remedy of doctor", has_remedies)
    until("the space of snapshots is not offered for reclaiming", lambda: "Snapshots hold" in browser.text())
    claim("the lost datanodes are named", "r2a" in browser.text(".findings") and "Degraded" in browser.text(".hero"))
    browser.complaints()  # Earlier steps have provoked errors.
    for name in ("status", "datanodes", "namenodes", "jobs", "clients", "directory", "file"):
        tour(browser, f"lost-rack-{name}", PAGES[name])
    claim("the pages load and fit after the loss of a rack", not browser.complaints())

    def repaired():
        return int(re.search(r"\nrepair\t.*?\t\d+\t(\d+)", browser.read("/jobs", "#tasks"))[1])

    before = repaired()
    ashlar("admin", "job", "resume", "repair")
    until("repair shows progress", lambda: repaired() > before)


def claims(browser, directory, rack):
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

    tour(browser, "overview", "/", LOOKS)  # Includes the picture of the README.
    create_projects()
    operator_pages(browser)
    until("a stripe exists", lambda: "of 3+2" in browser.read("/"))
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
    claim("the blocks of a file are shown with their datanodes", re.search(r"(?s)3 replicas.*dn\d", browser.text(".blocks")))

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

    # The next steps use only metadata, and run while the leader detects the loss. The pause keeps the backlog visible.
    ashlar("admin", "job", "pause", "repair")
    rack.close()

    browser.open("/")
    before = browser.script("return performance.timeOrigin")
    for number in range(7):
        ashlar("fs", "put", "-", f"/logs/more-{number}", input=b"x")
    files = "return [...document.querySelectorAll('.card')].find(c => c.innerText.startsWith('Files')).innerText"
    count = status()["files"]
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
    claim("others cannot see clients", "requires uid 0" in browser.read("/clients") and "Clients" not in browser.text("nav"))
    claim("others see the class of a readable directory", "WIDE" in browser.read("/files/projects/site", "#class"))

    browser.call("DELETE", "/cookie")
    sign_in(browser, root)
    until("the overview is shown", lambda: browser.path() == "/")
    lost_rack(browser)


def main():
    SHOTS.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as profile, contextlib.ExitStack() as rack:
        start_rack(rack, sys.argv[1])
        ashlar("fs", "put", "-r", f"{sys.argv[1]}/tree/photos", "/photos")
        port = reserve_ports()
        driver = subprocess.Popen(["chromedriver", f"--port={port}", "--log-level=WARNING"], stdout=subprocess.DEVNULL)
        try:
            until("the driver answers", lambda: answers(port))
            browser = Browser(port, profile)
            try:
                claims(browser, sys.argv[1], rack)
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
