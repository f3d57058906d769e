"""Signing in to the web page at a provider, with an HTTP client in place of the browser."""

import html
import re
import time
from contextlib import closing
from dataclasses import dataclass
from email.message import Message
from http.client import HTTPConnection
from http.cookies import SimpleCookie
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

import pytest
from harness.issuer import Issuer, Reply, next_second
from harness.wait import TIMEOUT, wait_until


@dataclass
class Page:
    status: int
    headers: Message
    text: str

    def button(self, provider):
        return html.unescape(re.search(f'href="([^"]*)">Sign in with {provider}<', self.text)[1])

    def cookie(self, name):
        return next(line for line in self.headers.get_all("Set-Cookie") if line.startswith(f"{name}="))


class Browser:
    """Keeps the cookies of the web page, and follows no redirect."""

    def __init__(self, cluster):
        self.site = cluster.web_page()
        self.cookies = {}

    def open(self, url, form=None, headers=None):
        parts = urlsplit(self.site + url if url.startswith("/") else url)
        cookies = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        headers = {"Cookie": cookies, "Content-Type": "application/x-www-form-urlencoded"} | (headers or {})
        with closing(HTTPConnection(parts.netloc, timeout=TIMEOUT)) as connection:
            connection.request("POST" if form else "GET", f"{parts.path}?{parts.query}".rstrip("?"), form and urlencode(form), headers)
            response = connection.getresponse()
            page = Page(response.status, response.headers, response.read().decode())
        for line in page.headers.get_all("Set-Cookie", []):
            self.cookies |= {name: cookie.value for name, cookie in SimpleCookie(line).items()}
        return page

    def visit_provider(self, issuer, name, start="/sign-in/corp"):
        """Returns the callback to which the provider redirects."""
        issuer.browser_user = name
        return self.open(self.open(start).headers["Location"]).headers["Location"]

    def sign_in(self, issuer, name, start="/sign-in/corp"):
        return self.open(self.visit_provider(issuer, name, start))

    def is_signed_in(self):
        status = self.open("/api/v1/files/").status
        assert status in (200, 401)
        return status == 200


@pytest.fixture(scope="module")
def partner():
    with Issuer("ES256") as started:
        yield started


@pytest.fixture(scope="module")
def cluster(start_cluster, issuer, partner):
    pods = issuer.provider("pods", issuer="https://pods.invalid", client_id=None, audiences=["ashlar"], jwks_file=issuer.jwks_file())
    started = start_cluster(issuer.provider(admin_group="admins") + partner.provider("partner", create_users=False) + pods)
    wait_until("the page lists the providers", lambda: "Sign in with corp" in Browser(started).open("/sign-in").text, TIMEOUT)
    return started


@pytest.fixture
def browser(cluster):
    return Browser(cluster)


def assert_refused(browser, page, status, reason):
    assert (page.status, reason in html.unescape(page.text)) == (status, True), page.text
    assert "eyJ" not in page.text
    assert not browser.is_signed_in()


def test_button_signs_in_and_returns_to_the_requested_page(cluster, issuer, browser, name):
    cluster.shared_directory("/shared")
    page = browser.open(browser.open("/files/shared").headers["Location"])
    assert "Sign in with partner" in page.text and "pods" not in page.text
    assert "SameSite=Lax; HttpOnly" in browser.open(page.button("corp")).cookie("ashlar_sign_in")
    signed_in = browser.sign_in(issuer, name, page.button("corp"))
    assert (signed_in.status, signed_in.headers["Refresh"]) == (200, "0; url=/files/shared")
    assert "SameSite=Strict; HttpOnly" in signed_in.cookie("ashlar_session")
    assert "Max-Age=0" in signed_in.cookie("ashlar_sign_in")

    requests = issuer.requests.total()
    form_token = re.search('name="form_token" value="([^"]*)"', browser.open("/files/shared").text)[1]
    assert browser.open("/make-directory/shared", {"form_token": form_token, "name": "mine"}).status == 303
    assert re.search(rf"{name} \(1\d{{6}}:", browser.open("/files/shared").text)
    assert browser.open("/make-directory/", {"form_token": form_token, "name": "mine"}).status == 403
    assert browser.open("/audit").status == 403
    assert issuer.requests.total() == requests
    browser.open("/sign-out", {"form_token": form_token})
    assert not browser.is_signed_in()


def test_session_follows_the_groups_of_its_user(cluster, issuer, browser, name):
    cluster.run("admin", "supergroup", "900")
    issuer.claims[name] = {"groups": ["admins", "masons"]}
    browser.sign_in(issuer, name)
    assert browser.open("/audit").status == 200
    cluster.run("fs", "mkdir", "/team")
    cluster.run("fs", "chown", f"{name}:masons", "/team")
    assert f"{name}:masons (" in browser.open("/files/").text
    issuer.claims[name] = {"groups": ["masons"]}
    Browser(cluster).sign_in(issuer, name)
    wait_until("the first session has lost the supergroup", lambda: browser.open("/audit").status == 403, TIMEOUT)


def test_logout_ends_the_session_and_demands_new_credentials(cluster, issuer, browser, name):
    issuer.claims[name] = {"auth_time": int(time.time()) - 10}
    browser.sign_in(issuer, name)
    assert browser.is_signed_in()
    cluster.run("admin", "user", "logout", name)
    wait_until("the session has ended", lambda: not browser.is_signed_in(), TIMEOUT)
    refusal = browser.sign_in(issuer, name)
    assert_refused(browser, refusal, 403, "signed out")
    assert "prompt=login" in browser.open(refusal.button("corp")).headers["Location"]
    del issuer.claims[name]
    next_second()
    browser.sign_in(issuer, name, refusal.button("corp"))
    assert browser.is_signed_in()


def test_enabling_a_user_does_not_revive_its_session(cluster, issuer, browser, name):
    idle = Browser(cluster)
    for each in (browser, idle):
        assert each.sign_in(issuer, name).status == 200
    cluster.run("admin", "user", "disable", name)
    wait_until("the session has ended", lambda: not browser.is_signed_in(), TIMEOUT)
    assert_refused(browser, browser.sign_in(issuer, name), 403, "disabled")
    cluster.run("admin", "user", "enable", name)
    assert not idle.is_signed_in()


def test_callback_works_once_and_only_where_it_was_started(cluster, issuer, browser, name):
    callback = browser.visit_provider(issuer, name)
    pending = dict(browser.cookies)
    exchanges = issuer.requests["/token"]
    other = Browser(cluster)
    assert_refused(other, other.open(callback), 400, "another browser")
    other.open("/sign-in/corp")
    assert_refused(other, other.open(callback), 400, "another browser")
    for forged in (callback.replace("state=", "state=x"), callback.replace("state=", "x="), callback.replace("/corp/", "/partner/")):
        assert_refused(browser, browser.open(forged), 400, "another browser")
    assert issuer.requests["/token"] == exchanges
    assert browser.open(callback).status == 200
    other.cookies = pending
    assert_refused(other, other.open(callback), 401, "invalid_grant")


def test_code_of_another_sign_in_is_refused(cluster, issuer, browser, name):
    foreign = dict(parse_qsl(urlsplit(Browser(cluster).visit_provider(issuer, name)).query))
    callback = re.sub("code=[^&]*", f"code={foreign['code']}", browser.visit_provider(issuer, name))
    assert_refused(browser, browser.open(callback), 401, "invalid_grant")


@pytest.mark.parametrize(("claims", "reason"), [({"nonce": "old"}, "nonce"), ({"nonce": None}, "nonce"), ({"aud": "x"}, "audience"), ({"exp": 1}, "expired")])
def test_bad_token_is_refused(issuer, browser, name, claims, reason):
    issuer.claims[name] = claims
    assert_refused(browser, browser.sign_in(issuer, name), 401, reason)


def test_provider_cannot_pass_on_the_token_of_another(issuer, partner, browser, name, monkeypatch):
    partner.browser_user = name
    authorization = browser.open("/sign-in/partner").headers["Location"]
    token = issuer.token(name, nonce=dict(parse_qsl(urlsplit(authorization).query))["nonce"])
    monkeypatch.setitem(partner.routes, "/token", lambda _: Reply(200, {"id_token": token, "access_token": "a", "token_type": "Bearer"}))
    assert_refused(browser, browser.open(browser.open(authorization).headers["Location"]), 401, "another provider")


def test_subject_needs_trust_without_create_users(cluster, partner, browser, name):
    assert_refused(browser, browser.sign_in(partner, name, "/sign-in/partner"), 403, f"sub-{name}")
    cluster.run("admin", "user", "add", name, "--uid=4242")
    cluster.run("admin", "user", "trust", name, "--provider=partner", f"--subject=sub-{name}")
    browser.sign_in(partner, name, "/sign-in/partner")
    assert f"{name} &middot; uid 4242" in browser.open("/").text


def test_error_of_the_provider_stays_text(issuer, browser):
    page = browser.open(browser.visit_provider(issuer, None) + "&error_description=" + quote("<b>no\n"))
    assert_refused(browser, page, 401, "access_denied <b>no")
    assert "<b>" not in page.text


def test_rubbish_is_refused(browser):
    for path in ("pods", "nobody", "%3Cb%3E", "%ff", "corp?reauthenticate=7", "corp/callback", "corp/callback?state=a&state=b"):
        for cookie in ("", "*", "AAAA", "A" * 4000):
            browser.cookies = {"ashlar_sign_in": cookie}
            assert browser.open(f"/sign-in/{path}").status in (400, 404)


def test_outage_of_the_provider_ends_no_session(cluster, issuer, browser, name):
    browser.sign_in(issuer, name)
    other = Browser(cluster)
    callback = other.visit_provider(issuer, name)
    with issuer.outage():
        assert_refused(other, other.open(callback), 503, "provider corp is unreachable")
        assert browser.is_signed_in()
        key, secret = cluster.access_key(name)
        other.open("/sign-in", {"access_key": key, "secret_key": secret})
        assert other.is_signed_in()


@pytest.mark.parametrize("target", ["//other.invalid", "/\t/other.invalid", "/\\other.invalid", "https://other.invalid", "/\0", "/\r\nx: y"])
def test_sign_in_never_leads_to_another_site(cluster, issuer, browser, name, target):
    query = urlencode({"next": target})
    assert browser.sign_in(issuer, name, f"/sign-in/corp?{query}").headers["Refresh"] == "0; url=/"
    assert browser.open(f"/sign-in?{query}").headers["Location"] == "/"
    key, secret = cluster.access_key(name)
    assert Browser(cluster).open("/sign-in", {"access_key": key, "secret_key": secret, "next": target}).headers["Location"] == "/"


def test_callback_has_the_address_of_the_proxy(browser):
    page = browser.open("/sign-in/corp", headers={"Host": "storage.invalid", "X-Forwarded-Proto": "https", "X-Forwarded-For": "127.0.0.3"})
    assert dict(parse_qsl(urlsplit(page.headers["Location"]).query))["redirect_uri"] == "https://storage.invalid/sign-in/corp/callback"
    assert "; Secure" in page.cookie("__Host-ashlar_sign_in")


def test_attempts_are_limited_for_each_address(issuer, browser, name):
    admitted = 0
    with closing(HTTPConnection(urlsplit(browser.site).netloc, timeout=TIMEOUT, source_address=("127.0.0.2", 0))) as connection:

        def refusal():
            nonlocal admitted
            connection.request("GET", "/sign-in/corp")
            response = connection.getresponse()
            response.read()
            if response.status != 303:
                return response
            admitted += 1
            return None

        # With pauses, the attempts could stay below the rate limit.
        response = wait_until("an attempt is refused", refusal, interval=0)
    assert (response.status, response.headers["Retry-After"]) == (429, "1")
    assert admitted >= 200
    assert browser.sign_in(issuer, name).status == 200
