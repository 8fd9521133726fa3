"""Twenty people click one pasted tracker on a publisher's page, and two of them buy in the shop.

Usage: tracker.py FOLDER TRACKER POSTBACK PORT. This script serves the page and the shop at PORT.
"""

import html
import pathlib
import sys
import threading
import urllib.parse
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from browser import Browser, check_accessible, check_width, require
from playwright.sync_api import expect, sync_playwright

FOLDER, (TRACKER, POSTBACK, PORT) = pathlib.Path(sys.argv[1]), sys.argv[2:]
SITE, PEOPLE = f"http://127.0.0.1:{PORT}", 20
AGENT = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/{}.0.0.0 Safari/537.36"
PREFETCH = """<script type="speculationrules">
{"prefetch": [{"where": {"selector_matches": "a"}, "eagerness": "immediate"}]}</script>"""
click_ids = {}


class Site(BaseHTTPRequestHandler):
    def do_GET(self):
        path, _, query = self.path.partition("?")
        asked, body = dict(urllib.parse.parse_qsl(query)), ""
        if path == "/news":
            # For every second person the ad server fills no macro. The page asks the browser to prefetch its link.
            person = int(asked["person"])
            url = TRACKER if person % 2 else TRACKER.replace("{random}", f"r{person}").replace("{zoneid}", "7")
            body = f'{PREFETCH}<a href="{html.escape(url)}&amp;gclid=g{person}">Shoes</a>'
        elif path == "/shop":
            click_ids.setdefault(asked["gclid"], set()).add(asked["ct"])
        elif path == "/thanks":
            pixel = f"{POSTBACK}&click_id={asked['ct']}&event_id=order-1&value=19.99&currency=USD&goal=purchase"
            body = f'<img src="{html.escape(pixel)}" alt="">'
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


def click(page, person):
    page.goto(f"{SITE}/news?person={person}")
    if person % 5:
        page.get_by_role("link").click()
        page.wait_for_url("**/shop?*")
    else:
        with page.expect_response(lambda response: response.url.startswith(f"{SITE}/shop")):
            page.evaluate("navigator.sendBeacon(document.links[0].href)")


def main():
    threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", int(PORT)), Site).serve_forever, daemon=True).start()
    with sync_playwright() as playwright:
        browser = Browser(playwright, SITE)
        for person in range(PEOPLE):
            page = browser.browser.new_page(user_agent=AGENT.format(120 + person))
            for _ in range(1 if person % 3 else 2):
                click(page, person)
            page.close()
        require(set(click_ids) == {f"g{person}" for person in range(PEOPLE)}, f"the shop gets each gclid: {click_ids}")

        page = browser.open(320, 640)
        page.goto(f"{SITE}/thanks?ct={min(click_ids['g1'])}")
        require(page.evaluate("document.images[0].naturalWidth") == 1, "the pixel is an image")
        lead = f"{POSTBACK}&click_id={min(click_ids['g5'])}&event_id=lead-1&goal=signup"
        # The first report knows no click.
        for url in [f"{POSTBACK}&click_id=undefined&event_id=lead-1&goal=signup", lead, lead]:
            urllib.request.urlopen(url).close()

        page.goto(TRACKER.replace("127.0.0.1%3A", "127.0.0.1.evil.invalid%3A"))
        expect(page.get_by_role("heading")).to_have_text("This link does not work")
        page.screenshot(path=FOLDER / "broken-link.png")
        check_accessible(page, "the page of a broken link")
        check_width(page, "a phone")


main()
