"""Prebid.js renders a banner and a native ad from an OpenRTB answer, and a person clicks both.

Usage: prebid.py FOLDER MODULES LINK CLICKTRACKER PORT. This script is the publisher, the exchange and the shop at PORT.
"""

import html
import json
import pathlib
import shutil
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from browser import ARGUMENTS, BROWSERS, PATIENCE_MS, require
from playwright.sync_api import sync_playwright

FOLDER, (MODULES, LINK, CLICKTRACKER, PORT) = pathlib.Path(sys.argv[1]), sys.argv[2:]
SITE = f"http://127.0.0.1:{PORT}"
AGENT = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36"
PAGE = """<!doctype html><title>News</title><script src="/prebid.js"></script>
<iframe id="banner"></iframe><iframe id="native"></iframe>
<script>
const adTemplate = '<a class="pb-click" target="_blank" href="##hb_native_linkurl##">##hb_native_asset_id_1##</a>';
const native = {adTemplate, ortb: {assets: [{id: 1, required: 1, title: {len: 80}}]}};
const bids = [{bidder: "dsp", params: {}}];
pbjs.que.push(() => {
  const endpoint = location.origin + "/auction";
  pbjs.setConfig({s2sConfig: {accountId: "1", enabled: true, adapter: "prebidServer", bidders: ["dsp"], timeout: 50000,
    endpoint: {p1Consent: endpoint, noP1Consent: endpoint}, allowUnknownBidderCodes: true},
    userSync: {syncEnabled: false}});
  pbjs.requestBids({
    adUnits: [{code: "banner", mediaTypes: {banner: {sizes: [[300, 100]]}}, bids},
      {code: "native", mediaTypes: {native}, bids}],
    timeout: 60000,
    bidsBackHandler: () => pbjs.getHighestCpmBids().forEach(({adUnitCode, adId}) =>
      pbjs.renderAd(document.getElementById(adUnitCode).contentDocument, adId)),
  });
});
</script>"""
fetched = []


def bid(auction, impression):
    """The exchange fills in the macros of the auction."""
    link, tracker = (url.replace("${AUCTION_ID}", auction).replace("${AUCTION_IMP_ID}", impression["id"])
                     for url in (LINK, CLICKTRACKER))
    kind, markup = "banner", f'<a target="_blank" href="{html.escape(link)}">Banner</a>'
    if "native" in impression:
        assets = [{"id": 1, "title": {"text": "Native"}}]
        kind, markup = "native", json.dumps({"assets": assets, "link": {"url": link, "clicktrackers": [tracker]}})
    return {"id": kind, "impid": impression["id"], "price": 1, "adm": markup, "crid": kind, "w": 300, "h": 100,
            "ext": {"prebid": {"type": kind}}}


class Site(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/prebid.js":
            script = pathlib.Path(MODULES, "prebid.js/dist/not-for-prod/prebid.js").read_text()
            self.answer("text/javascript", script)
        else:
            self.answer("text/html", PAGE if self.path == "/news" else "<h1>Shop</h1>")

    def do_POST(self):
        asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        seat = {"seat": "dsp", "bid": [bid(asked["id"], impression) for impression in asked["imp"]]}
        self.answer("application/json", json.dumps({"id": asked["id"], "cur": "USD", "seatbid": [seat]}))

    def answer(self, content_type, body):
        self.send_response(200)
        self.send_header("Content-Type", f"{content_type}; charset=utf-8")
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


def main():
    threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", int(PORT)), Site).serve_forever, daemon=True).start()
    with sync_playwright() as playwright:
        only_loopback = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
        program = next(filter(None, map(shutil.which, BROWSERS)))
        browser = playwright.chromium.launch(executable_path=program, args=ARGUMENTS + only_loopback)
        context = browser.new_context(user_agent=AGENT)
        context.set_default_timeout(PATIENCE_MS)
        context.on("request", lambda request: fetched.append(request.url))
        page = context.new_page()
        page.goto(f"{SITE}/news")
        for name in ["Banner", "Native"]:
            # Prebid.js may put an ad into a frame of its own.
            while not (links := [frame.get_by_role("link", name=name) for frame in page.frames
                                 if frame.get_by_role("link", name=name).count()]):
                page.wait_for_timeout(200)
                require(page.evaluate("performance.now()") < PATIENCE_MS, f"the ad {name} is rendered")
            with context.expect_page() as opened:
                links[0].click()
            opened.value.wait_for_url(f"{SITE}/shop?ct=*")
        page.screenshot(path=FOLDER / "prebid.png")
        require(any(url.startswith(CLICKTRACKER.split("&")[0]) for url in fetched), "the click tracker is fetched")


main()
