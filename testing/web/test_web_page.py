"""Tests the web page in a headless Chromium. The tests run in order: each continues the session of the one before."""

import json
import os
import re
import subprocess

from harness.commands import TOOLS
from harness.wait import wait_until


def ashlar(*arguments, check=True, **options):
    return subprocess.run([os.environ["ASHLAR"], *arguments], check=check, capture_output=True, **options).stdout


def sign_in(browser, access_key, secret_key):
    browser.open("/sign-in")
    browser.type("input[name=access_key]", access_key)
    browser.type("input[name=secret_key]", secret_key)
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
ACCOUNT_PAGES = {
    "users": "/users", "user": "/users/ann", "groups": "/groups", "keys": "/keys", "buckets": "/buckets", "bucket": "/buckets/reports", "usage": "/usage",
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


def test_sign_in_needs_the_right_secret(cluster, browser):
    root = cluster.access_key(0)
    browser.open("/datanodes")
    assert browser.path() == "/sign-in", "without a session one is led to sign in"
    tour(browser, "sign-in", "/sign-in")
    sign_in(browser, root[0], "not the secret")
    wait_until("a wrong secret is refused", lambda: "invalid access key or secret key" in browser.text())
    browser.complaints()  # The browser notes the 401 itself.
    sign_in(browser, *root)
    wait_until("the overview is shown", lambda: browser.path() == "/")
    assert "healthy" in browser.text().lower(), "the right one shows the health"
    assert browser.script("return document.cookie") == "", "a script cannot read the session's cookie"


def test_overview_fits_in_all_looks(browser):
    tour(browser, "overview", "/", LOOKS)  # Includes the picture of the README.


def test_pages_show_policies_clients_and_tasks(browser):
    create_projects()
    quota = browser.read("/files/projects/site", "#quota")
    assert all(part in quota for part in ("of 10 files", "of 100MiB", "set on /projects")), "own and inherited quotas are shown"
    assert "WIDE any:3+2" in browser.text("#class"), "the inherited class is shown"
    assert "Every 1h, keeping 24" in browser.text("#snapshots"), "the schedule is shown"
    assert re.search(r"monday.*3\.00MiB\s+3\.00MiB", browser.text("#snapshots")), "a snapshot has its size"
    wait_until("the gateway is listed", lambda: "running" in browser.read("/clients", "#gateways"))
    assert re.search(r"/<i>standby\s+not scheduled\s+\d+ ", browser.text("#mirrors")), "the mirror has its lag and an escaped path"
    session = json.loads(ashlar("admin", "session", "ls", "--json"))[0]
    row = f"\n{session['session']}\t{session['client']}"
    assert row in browser.read("/clients", "#sessions"), "sessions are listed"
    assert row not in browser.read(f"/clients?after={session['session']}", "#sessions"), "a later page omits earlier sessions"
    tasks = browser.read("/jobs", "#tasks")
    assert all(task["name"] in tasks for task in json.loads(ashlar("admin", "job", "tasks", "--json"))), "all tasks are listed"


def test_every_page_fits_without_browser_errors(browser):
    wait_until("a stripe exists", lambda: "of 3+2" in browser.read("/"))
    ashlar("admin", "maintenance", "dn1", "--for", "2h", "--yes")
    for name, path in PAGES.items():
        tour(browser, name, path)
    assert not browser.complaints(), "no page makes the browser complain"


def aws(key, *arguments, **options):
    variables = {"AWS_ACCESS_KEY_ID": key[0], "AWS_SECRET_ACCESS_KEY": key[1], "AWS_DEFAULT_REGION": "us-east-1"}
    return subprocess.run([TOOLS / "s3-clients/bin/aws", *arguments], env=os.environ | variables, check=False, capture_output=True, text=True, **options)


def submit(browser, form, button="button", **fields):
    """Fills in a form, and waits for the next page."""
    before = browser.script("return performance.timeOrigin")
    for name, value in fields.items():
        browser.script(f"document.querySelector('{form} [name={name}]').value = ''")
        browser.type(f"{form} [name={name}]", value)
    browser.click(f"{form} {button}")
    wait_until("the form is answered", lambda: browser.script("return document.readyState == 'complete' && performance.timeOrigin") not in (before, False))


def test_new_user_key_and_bucket_work_with_the_aws_cli(browser):
    browser.open("/groups")
    submit(browser, "#new-group", name="analysts")
    browser.open("/users")
    submit(browser, "#new-user", name="<b>ann")
    assert browser.text("[role=alert]") and browser.script("return document.querySelector('#new-user [name=name]').value") == "<b>ann"
    submit(browser, "#new-user", name="ann")
    submit(browser, "#rights", groups="analysts")
    assert re.search(r"analysts\s+\d+\s+ann", browser.read("/groups", "#groups")), "the group has its member"
    browser.open("/keys")
    submit(browser, "#new-key", user="ann", lifetime="90d")
    key = browser.text("#access-key"), browser.text("#secret-key")
    browser.shoot("new-key-light")
    assert key[0] in browser.read("/keys") and key[1] not in browser.text(), "the secret is shown once"
    browser.open("/buckets")
    submit(browser, "#new-bucket", name="reports", owner="ann")
    submit(browser, "#quota", space="1MiB")
    submit(browser, "#versioning")

    assert aws(key, "s3", "cp", "-", "s3://reports/today", input="x" * 330_000).returncode == 0
    assert "Enabled" in aws(key, "s3api", "get-bucket-versioning", "--bucket=reports").stdout
    assert "Quota" in aws(key, "s3", "cp", "-", "s3://reports/too-much", input="x" * 100_000).stderr
    public_read = ["--no-sign-request", "s3", "cp", "s3://reports/today", "-"]
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::reports/*"}
    submit(browser, "#policy", policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}, indent=2))
    wait_until("the policy applies", lambda: aws(key, *public_read).stdout == "x" * 330_000)
    assert re.search(r"reports\s+ann.*94 ?%", browser.read("/usage", "#directories")), "the bucket is nearly full"
    assert browser.read("/", "#charts") and browser.script("return document.querySelectorAll('#charts svg').length") == 3

    for name, path in ACCOUNT_PAGES.items():
        tour(browser, name, path)
    browser.open("/keys?search=ann")
    browser.click("#keys summary")
    submit(browser, "#keys", "button[value=revoke]")
    wait_until("the key is refused", lambda: "InvalidAccessKeyId" in aws(key, "s3", "ls").stderr)


def test_job_is_cancelled_after_a_question(browser):
    browser.open("/jobs")
    assert "maintenance of datanode" in browser.text(), "a job is shown with who asked for it"
    assert "Pause" not in browser.text(), "what is always refused has no button"
    browser.click("form[action='/jobs'] summary")
    assert "returns to service" in browser.text(), "a job is cancelled after a question only"
    browser.click("form[action='/jobs'] button[value=cancel]")
    wait_until("the job is cancelled", lambda: "cancelled" in browser.text())
    assert "No jobs are running" in browser.text(), "a job is cancelled from the page"


def test_names_are_escaped(browser):
    browser.open("/files/names")
    listing = browser.text()
    assert "<script>window.obeyed=1<?script>" in listing and "onerror=window.obeyed" in listing, "names are shown as they are"
    assert "no \\xff\\xfe text" in listing and "two\\nlines" in listing, "bytes that are no text are written out"
    links = browser.script("return [...document.querySelectorAll('td.name a')].map(a => a.getAttribute('href'))")
    assert len(links) == 5, "all of them are listed"
    for link in links:
        browser.open(link)
        assert "replication factor" in browser.text(), f"{link} opens"
        assert browser.script("return window.obeyed === undefined"), "and nothing of its name is obeyed"


def test_file_shows_its_blocks(browser):
    browser.open("/files/photos/2026/arch.raw")
    assert re.search(r"(?s)3 replicas.*dn\d", browser.text(".blocks")), "the blocks of a file are shown with their datanodes"


def test_forms_upload_a_file_and_create_a_directory(browser, tmp_path):
    local = tmp_path / "carried <up>.bin"
    local.write_bytes(os.urandom(1_500_000))
    browser.open("/files/photos")
    browser.type("input[type=file]", str(local))
    browser.click("form[action^='/upload/'] button")
    wait_until("the file is listed", lambda: "carried <up>.bin" in browser.text())
    assert ashlar("fs", "cat", "/photos/carried <up>.bin") == local.read_bytes(), "an upload arrives whole"
    browser.type("input[name=name]", "2026")
    browser.click("form[action^='/make-directory/'] button")
    wait_until("the name is refused", lambda: "2026 already exists" in browser.text())
    assert "carried <up>.bin" in browser.text() and browser.script("return document.activeElement.value") == "2026", "the place and what was typed are still there"
    browser.script("document.activeElement.value = ''")
    browser.type("input[name=name]", "made here")
    browser.click("form[action^='/make-directory/'] button")
    wait_until("the new directory is shown", lambda: browser.path() == "/files/photos/made%20here")


def test_uploads_keep_unusual_names(browser):
    """Uploads files whose names a form could spoil, and downloads them."""
    browser.script(CHOOSE.replace("NAMES", json.dumps(NAMES)))
    browser.click("form[action^='/upload/'] button")
    wait_until("the files are listed", lambda: len(browser.script("return document.querySelectorAll('td.name a')")) == len(NAMES))
    for name in NAMES:
        content = ashlar("fs", "cat", f"/photos/made here/{name}").decode()
        assert content == name, f"{name!r} keeps its name"
    links = browser.script("return [...document.querySelectorAll('td.name a')].map(a => a.getAttribute('href'))")
    fetched = "return fetch(LINK).then(answer => answer.text())"
    texts = [browser.script(fetched.replace("LINK", json.dumps(link.replace("/files/", "/download/", 1)))) for link in links]
    assert sorted(texts) == sorted(NAMES), "each is downloaded by its link"


def test_file_is_renamed_removed_and_restored(browser):
    browser.open("/files/logs/2026-11-03.log")
    browser.script("document.querySelector('input[name=to]').value = '/logs/2026-11-02.log'")
    browser.click("form[action^='/rename/'] button")
    wait_until("the path is refused", lambda: "already exists" in browser.text())
    browser.script("document.querySelector('input[name=to]').value = '/logs/renamed.log'")
    browser.click("form[action^='/rename/'] button")
    wait_until("the new path is shown", lambda: browser.path() == "/files/logs/renamed.log")
    browser.click("form[action^='/remove/'] summary")
    browser.click("form[action^='/remove/'] button")
    wait_until("the directory is shown", lambda: browser.path() == "/files/logs")
    assert "renamed.log" not in browser.text(), "a file is renamed and removed"
    browser.open("/trash")
    browser.click("button[value=restore]")
    wait_until("it is back", lambda: browser.path() == "/files/logs/renamed.log")
    assert ashlar("fs", "cat", "/logs/renamed.log") == b"all is well\n", "and restored from the trash"


def test_snapshot_is_created_and_read_only(browser):
    ashlar("fs", "mkdir", "/kept")
    ashlar("fs", "put", "-", "/kept/report", input=b"first")
    ashlar("fs", "snapshot", "allow", "/kept")
    browser.open("/files/kept")
    browser.type("form[action^='/take-snapshot/'] input[name=name]", "<b> & 100%")
    browser.click("form[action^='/take-snapshot/'] button")
    wait_until("the snapshot is listed", lambda: "All snapshots" in browser.text())
    browser.shoot("snapshots")
    ashlar("fs", "rm", "--skip-trash", "/kept/report")
    browser.click("#snapshots td a")
    wait_until("the snapshot opens", lambda: "Snapshots are read-only" in browser.text())
    assert "report" in browser.text() and "Upload" not in browser.text(), "it has the removed file, and no forms"
    browser.click("table.files td.name a")
    wait_until("the file opens", lambda: "Download" in browser.text())
    assert "Move or rename" not in browser.text() and "Remove" not in browser.text(), "it cannot be moved or removed"


def test_overview_updates_without_reloading(cluster, browser):
    # The next tests use only metadata, and run while the leader detects the loss. The pause keeps the backlog visible.
    ashlar("admin", "job", "pause", "repair")
    cluster.kill("r2a", "r2b")

    browser.open("/")
    before = browser.script("return performance.timeOrigin")
    for number in range(7):
        ashlar("fs", "put", "-", f"/logs/more-{number}", input=b"x")
    files = "return [...document.querySelectorAll('.card')].find(c => c.innerText.startsWith('Files')).innerText"
    count = cluster.status()["files"]
    wait_until("the overview counts them", lambda: f"\n{count}\n" in browser.script(files))
    assert browser.script("return performance.timeOrigin") == before, "the overview is brought up to date without being loaded again"


def test_audit_page_lists_changes(browser):
    browser.open("/audit")
    assert "/photos/made here" in browser.text(), "the audit page has what was done"


def test_pages_work_without_scripts(browser):
    browser.devtools("Emulation.setScriptExecutionDisabled", value=True)
    browser.open("/files/logs")
    browser.devtools("Emulation.setScriptExecutionDisabled", value=False)
    assert "2026-11-01.log" in browser.text(), "pages are whole without scripts"


def test_sign_out_ends_the_session(browser):
    browser.click("form[action='/sign-out'] button")
    wait_until("the page to sign in is shown", lambda: browser.path() == "/sign-in")
    browser.open("/")
    assert browser.path() == "/sign-in", "who has signed out is out"


def test_ordinary_user_sees_only_permitted_pages(cluster, browser):
    sign_in(browser, *cluster.access_key(4242))
    wait_until("the overview is shown", lambda: browser.path() == "/")
    assert "Audit" not in browser.script("return document.querySelector('nav').innerText"), "others have no audit page"
    browser.open("/files/logs")
    assert "permission denied" in browser.text().lower(), "and see of the files what they may"
    browser.shoot("denied-light")
    assert "requires uid 0" in browser.read("/clients") and "Clients" not in browser.text("nav"), "others cannot see clients"
    assert "WIDE" in browser.read("/files/projects/site", "#class"), "others see the class of a readable directory"
    assert "reports" not in browser.read("/usage") + browser.read("/buckets"), "others see no foreign bucket"
    browser.open("/keys")
    submit(browser, "#new-key")
    assert aws((browser.text("#access-key"), browser.text("#secret-key")), "s3", "ls").returncode == 0, "and create their own keys"


def test_pages_explain_the_lost_rack(cluster, browser):
    browser.call("DELETE", "/cookie")
    sign_in(browser, *cluster.access_key(0))
    wait_until("the overview is shown", lambda: browser.path() == "/")
    wait_until("the rack is dead", lambda: cluster.status()["datanodes"]["dead"] == 2)
    backlog = r"under-replicated block.*degraded stripe"
    wait_until("blocks and stripes are outstanding", lambda: re.search(backlog, browser.read("/jobs", "#tasks")))
    assert re.search(r"repair\s+paused", browser.text("#tasks")), "a paused task is marked"

    def has_remedies():
        findings = json.loads(ashlar("admin", "doctor", "--json", check=False))
        page = browser.read("/", ".findings")
        return findings and all(text in page for finding in findings for text in (finding["way_out"], *finding["commands"]))

    wait_until("the overview has every remedy of doctor", has_remedies)
    wait_until("the space of snapshots is not offered for reclaiming", lambda: "Snapshots hold" in browser.text())
    assert "r2a" in browser.text(".findings") and "Degraded" in browser.text(".hero"), "the lost datanodes are named"
    browser.complaints()  # Earlier steps have provoked errors.
    for name in ("status", "datanodes", "namenodes", "jobs", "clients", "directory", "file"):
        tour(browser, f"lost-rack-{name}", PAGES[name])
    assert not browser.complaints(), "the pages load and fit after the loss of a rack"

    def repaired():
        return int(re.search(r"\nrepair\t.*?\t\d+\t(\d+)", browser.read("/jobs", "#tasks"))[1])

    before = repaired()
    ashlar("admin", "job", "resume", "repair")
    wait_until("repair shows progress", lambda: repaired() > before)
