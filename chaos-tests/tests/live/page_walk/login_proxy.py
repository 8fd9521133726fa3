"""Follows the guide to the login proxy, with the real proxy and a small OpenID provider on this machine.

Usage: login_proxy.py FOLDER URL ACCESS_FILE PROXY GUIDE. Screenshots go to FOLDER. The first claim that does not hold
ends it with an error.
"""

import base64
import json
import pathlib
import re
import socket
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlencode, urlsplit

from browser import PATIENCE_MS, Browser, check_screens, click, named, require, save
from playwright.sync_api import expect, sync_playwright

FOLDER, URL, ACCESS_FILE, PROXY, GUIDE = pathlib.Path(sys.argv[1]), *sys.argv[2:]
OWN = pathlib.Path(ACCESS_FILE).parent
KEY = OWN / "provider.pem"
LOGINS = []


def openssl(*arguments, given=None):
    return subprocess.run(["openssl", *arguments], input=given, capture_output=True, check=True).stdout


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def token(issuer):
    now = int(time.time())
    claims = {"iss": issuer, "aud": "clicktally", "sub": "user-1", "email": "user@acme.example", "iat": now,
              "exp": now + 3600, "role": "advertiser", "advertiser_id": "acme"}
    signed = ".".join(encoded(json.dumps(part).encode()) for part in [{"alg": "RS256", "kid": "1"}, claims])
    return f"{signed}.{encoded(openssl('dgst', '-sha256', '-sign', KEY, given=signed.encode()))}"


class Provider(BaseHTTPRequestHandler):
    """Signs everybody in as one user, without asking."""

    def do_GET(self):
        address, issuer = urlsplit(self.path), f"http://{self.headers['host']}"
        if address.path == "/authorize":
            asked = {name: values[0] for name, values in parse_qs(address.query).items()}
            LOGINS.append(asked)
            self.send_response(302)
            self.send_header("location", f"{asked['redirect_uri']}?{urlencode({'code': 1, 'state': asked['state']})}")
            self.end_headers()
        elif address.path == "/.well-known/jwks.json":
            modulus = bytes.fromhex(openssl("rsa", "-in", KEY, "-noout", "-modulus").decode().strip().split("=")[1])
            self.answer({"keys": [{"kty": "RSA", "kid": "1", "alg": "RS256", "n": encoded(modulus), "e": "AQAB"}]})
        else:
            self.answer({"issuer": issuer, "authorization_endpoint": f"{issuer}/authorize",
                         "token_endpoint": f"{issuer}/token", "jwks_uri": f"{issuer}/.well-known/jwks.json"})

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        self.answer({"access_token": "unused", "expires_in": 3600, "id_token": token(f"http://{self.headers['host']}")})

    def answer(self, body):
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


def until_answered(url, headers):
    deadline = time.monotonic() + PATIENCE_MS / 1000
    while True:
        try:
            return urllib.request.urlopen(urllib.request.Request(url, headers=headers))
        except (urllib.error.URLError, ConnectionError) as error:
            require(time.monotonic() < deadline, f"{url} answers: {error}")
            time.sleep(0.2)


def follow_the_guide(issuer):
    """Only the addresses and the secrets differ from the guide, and this machine has no TLS."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        listen = f"127.0.0.1:{free.getsockname()[1]}"
    text = pathlib.Path(GUIDE).read_text()
    for theirs, ours in [("https://login.example.com", issuer), ("https://ads.example.com", f"http://{listen}"),
                         ("127.0.0.1:4180", listen), ("http://127.0.0.1:8080", URL)]:
        text = text.replace(theirs, ours)
    issuers, settings = re.findall(r"```toml\n(.*?)```", text, re.DOTALL)
    with open(ACCESS_FILE, "a") as file:
        file.write(f"\n{issuers}")
    until_answered(f"{URL}/v1/advertisers/acme", {"authorization": f"Bearer {token(issuer)}"})
    (OWN / "oauth2-proxy.cfg").write_text(settings)
    secrets = {"OAUTH2_PROXY_CLIENT_SECRET": "secret", "OAUTH2_PROXY_COOKIE_SECRET": "0123456789abcdef"}
    command = [PROXY, "--config", OWN / "oauth2-proxy.cfg", "--cookie-secure=false"]
    return subprocess.Popen(command, env=secrets, stdout=sys.stderr), f"http://{listen}"


def advertiser_uses_its_page(page, address):
    click(page, named(page, "link", "Account"))
    check_screens(page, FOLDER / "advertiser-by-proxy")
    page.goto(f"{address}/?view=campaign&campaign=spring")
    named(page, "button", "Edit budget").click()
    save(page, {"Total budget (EUR)": "20"})
    [cookie] = [cookie for cookie in page.context.cookies() if cookie["name"] == "_oauth2_proxy"]
    require(cookie["sameSite"] == "Lax", f"no other site can post with the cookie: {cookie}")

    # The proxy's session ends while the page is open.
    expect(page.locator("#budget")).to_contain_text("€20.00")
    page.context.clear_cookies()
    named(page, "link", "Invoices").click()
    expect(page.locator("main")).to_contain_text("No invoice is issued yet")
    require(len(LOGINS) == 2, f"the page signs in again, once: {LOGINS}")
    with page.expect_event("dialog") as told:
        named(page, "button", "Sign out").click()
    require("sign out there" in told.value.message, f"the page says why it cannot sign out: {told.value.message}")
    told.value.dismiss()


def main():
    expect.set_options(timeout=PATIENCE_MS)
    openssl("genrsa", "-out", KEY, "2048")
    provider = ThreadingHTTPServer(("127.0.0.1", 0), Provider)
    threading.Thread(target=provider.serve_forever, daemon=True).start()
    proxy, address = follow_the_guide(f"http://127.0.0.1:{provider.server_port}")
    try:
        until_answered(f"{address}/ping", {})
        with sync_playwright() as playwright:
            advertiser_uses_its_page(Browser(playwright, address).open(locale="en-US"), address)
    finally:
        proxy.kill()


main()
