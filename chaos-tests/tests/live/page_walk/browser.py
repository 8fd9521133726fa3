"""Chromium as the walks use it, and the checks that they share."""

import os
import shutil
from urllib.parse import urljoin

from playwright.sync_api import expect

AXE, PATIENCE_MS = os.environ["AXE"], int(os.environ["PATIENCE_MS"])
DESKTOP, PHONE = {"width": 1280, "height": 900}, {"width": 320, "height": 640}
BROWSERS = ["chromium", "chromium-browser", "google-chrome"]
ARGUMENTS = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
             "--disable-component-update", "--disable-sync"]


class Browser:
    """Records the address of every request, and every error of a page. A refused request is such an error."""

    def __init__(self, playwright, url):
        program = next(filter(None, map(shutil.which, BROWSERS)), None)
        require(program, "a browser is installed (apt-get install chromium)")
        self.browser = playwright.chromium.launch(executable_path=program, args=ARGUMENTS)
        self.url, self.requests, self.complaints = url, [], []

    def open(self, width=1280, height=900, **options):
        context = self.browser.new_context(viewport={"width": width, "height": height}, **options)
        context.set_default_timeout(PATIENCE_MS)
        context.add_init_script(path=AXE)
        context.on("request", lambda request: self.requests.append(request.url))
        context.on("console", lambda said: self.complaints.append(f"{said.type}: {said.text} {said.location['url']}"))
        context.on("weberror", lambda error: self.complaints.append(str(error.error)))
        page = context.new_page()
        page.goto(self.url)
        return page

    def check_no_complaints(self, *provoked):
        """Each of `provoked` is the status and the path of a request that is meant to be refused."""
        strangers = [url for url in self.requests if not url.removeprefix("blob:").startswith(self.url)]
        require(not strangers, f"every request is for the node: {strangers}")
        others = [said for said in self.complaints
                  if not any(f"status of {status}" in said and path in said for status, path in provoked)]
        require(not others, f"the browser has nothing to complain about: {others}")


def require(is_so, claim):
    if not is_so:
        raise SystemExit(f"not so: {claim}")


def named(page, role, name):
    return page.get_by_role(role, name=name, exact=True)


def click(page, control):
    control.click()
    page.wait_for_selector("main[aria-busy=false]")


def call(page, method, path, body):
    """With the cookie of the page, but without its forms."""
    return page.request.fetch(urljoin(page.url, path), method=method, data=body, headers={"x-clicktally-page": "1"})


def field(page, label):
    return page.locator("dialog").get_by_label(label, exact=True)


def submit(page, texts):
    for label, text in texts.items():
        field(page, label).fill(text)
    page.locator("dialog button.primary").click()


def save(page, texts):
    submit(page, texts)
    expect(page.locator("dialog")).to_have_count(0)


def sign_in(page, key):
    page.get_by_label("Key or token").fill(key)
    named(page, "button", "Sign in").click()


def enter(browser, key):
    page = browser.open(locale="en-US")
    sign_in(page, key)
    page.wait_for_selector("main[aria-busy=false]")
    return page


def check_screens(page, path):
    """The view has no error, and serves a phone in the dark as well as a desktop. `path` begins the images' names."""
    expect(page.locator("main .problem:visible")).to_have_count(0)
    for screen, size, colours in [("phone", PHONE, "dark"), ("desktop", DESKTOP, "light")]:
        page.set_viewport_size(size)
        page.emulate_media(color_scheme=colours)
        page.screenshot(path=f"{path}-{screen}.png", full_page=not page.query_selector("dialog"))
        check_accessible(page, f"{path.name} on a {screen}")
        check_width(page, f"{path.name} on a {screen}")


def check_accessible(page, name):
    violations = page.evaluate("axe.run().then(result => result.violations)")
    found = [(broken["help"], [node["html"] for node in broken["nodes"]]) for broken in violations]
    require(not found, f"axe-core finds nothing in {name}: {found}")


def check_width(page, name):
    wide = page.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth")
    require(wide == 0, f"the page fits into {name}, but is {wide} px too wide")
