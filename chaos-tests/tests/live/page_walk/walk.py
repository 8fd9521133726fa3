"""Uses the dashboard as its readers do: in light and in dark, on a phone, enlarged, by keyboard alone, without scripts,
and while its node is frozen.

Usage: walk.py URL PID FOLDER PATIENCE_MS. PID is the process of the node at URL. Clicks must arrive meanwhile. Screenshots
go to FOLDER. The first claim that does not hold ends it with an error.
"""

import os
import pathlib
import shutil
import signal
import sys

from playwright.sync_api import sync_playwright

URL, NODE, FOLDER, PATIENCE_MS = sys.argv[1], int(sys.argv[2]), pathlib.Path(sys.argv[3]), int(sys.argv[4])
REPORTS = "/v1/reports"
AXE = os.environ["AXE"]
BROWSERS = ["chromium", "chromium-browser", "google-chrome"]
ARGUMENTS = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
             "--disable-component-update", "--disable-sync"]
# What a keyboard can reach. A hidden element or one in a closed part is left out.
REACHABLE = """() => {
    const all = document.querySelectorAll("a[href], button, input, select, summary");
    window.reachable = [...all].filter(element => element.checkVisibility({visibilityProperty: true}));
    return window.reachable.map(element => element.outerHTML.slice(0, 90));
}"""
FOCUSED = """() => {
    const style = getComputedStyle(document.activeElement);
    return [window.reachable.indexOf(document.activeElement), style.outlineStyle !== "none"];
}"""


class Browser:
    def __init__(self, browser):
        self.browser = browser
        self.requests, self.complaints = [], []
        self.has_reports = False

    def open(self, width=1280, height=900, **options):
        context = self.browser.new_context(viewport={"width": width, "height": height}, **options)
        context.set_default_timeout(PATIENCE_MS)
        context.add_init_script(path=AXE)
        context.on("request", lambda request: self.requests.append(request.url))
        context.on("console", self.complain)
        context.on("weberror", lambda error: self.complaints.append(str(error.error)))
        page = context.new_page()
        page.goto(URL)
        # Where the interface has no reports, the page says so in the place of a campaign's chart.
        self.has_reports = REPORTS in page.request.get(f"{URL}/openapi.json").json()["paths"]
        return page

    def complain(self, message):
        if self.has_reports or REPORTS not in message.location["url"]:
            self.complaints.append(f"{message.type}: {message.text} {message.location['url']}")


def open_live(browser, **options):
    page = browser.open(**options)
    page.wait_for_selector("#shard-details", state="visible")
    page.wait_for_selector("#invoice-list summary")
    return page


def open_all_parts(page):
    for summary in page.query_selector_all("summary"):
        summary.click()
    page.wait_for_selector("#invoice-list code")


def require(is_so, claim):
    if not is_so:
        raise SystemExit(f"not so: {claim}")


def number(text):
    return int(text.replace(",", ""))


def check_figures_move(page):
    before = page.inner_text("#counted")
    page.wait_for_selector(f"#counted:not(:text-is('{before}'))")
    after = page.inner_text("#counted")
    require(number(after) > number(before), f"clicks are added: {before}, then {after}")


def check_accessible(page, name):
    found = page.evaluate("axe.run().then(result => result.violations.map(broken => [broken.help, broken.nodes.map(node => node.html)]))")
    require(not found, f"axe-core finds nothing in {name}: {found}")


def check_width(page, name):
    wide = page.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth")
    require(wide == 0, f"the page fits into {name}, but is {wide} px too wide")


def check_keyboard(page, has_reports):
    """Every control is reached by Tab, in the order of the page, and shows that it is."""
    names = page.evaluate(REACHABLE)
    reached = []
    while len(reached) < len(names):
        page.keyboard.press("Tab")
        index, is_outlined = page.evaluate(FOCUSED)
        # A field for a date has several places.
        if reached and index == reached[-1]:
            continue
        require(index == len(reached), f"Tab leads from {names[len(reached) - 1]} to {names[len(reached)]}")
        require(is_outlined, f"the focus is visible on {names[index]}")
        reached.append(index)

    page.focus("#pause")
    page.keyboard.press("Space")
    page.wait_for_selector("#fresh:has-text('Paused')")
    page.keyboard.press("Space")
    check_figures_move(page)
    page.focus("#campaign input")
    page.keyboard.press("Control+A")
    page.keyboard.type("7")
    page.keyboard.press("Enter")
    page.wait_for_selector("#campaign-chart figcaption:has-text('Clicks of 7')" if has_reports else "#campaign-says:has-text('No answer')")


def check_without_scripts(browser):
    page = browser.open(java_script_enabled=False)
    require(number(page.inner_text("#counted")) > 0, "the page has figures before its scripts run")
    require(page.query_selector("#top-ads tr") and page.query_selector("#nodes tr"), "and so have its tables")
    page.context.close()


def check_age_is_shown(page):
    os.kill(NODE, signal.SIGSTOP)
    try:
        page.wait_for_selector("#freshness.old")
    finally:
        os.kill(NODE, signal.SIGCONT)
    page.wait_for_selector("#freshness:not(.old)")
    check_figures_move(page)


def main():
    program = next(filter(None, map(shutil.which, BROWSERS)), None)
    require(program, "a browser is installed (apt-get install chromium)")
    with sync_playwright() as playwright:
        browser = Browser(playwright.chromium.launch(executable_path=program, args=ARGUMENTS))
        for name, options in {
            "light": {"color_scheme": "light"},
            "dark": {"color_scheme": "dark"},
            "phone": {"width": 320, "height": 640},
            "enlarged": {"width": 640, "height": 450, "device_scale_factor": 2},
        }.items():
            page = open_live(browser, **options)
            page.screenshot(path=FOLDER / f"{name}.png", full_page=True)
            open_all_parts(page)
            check_accessible(page, name)
            check_width(page, name)
            page.context.close()
        check_without_scripts(browser)
        page = open_live(browser)
        check_figures_move(page)
        check_keyboard(page, browser.has_reports)
        strangers = [url for url in browser.requests if not url.startswith(URL)]
        require(not strangers, f"every request is for the node: {strangers}")
        require(not browser.complaints, f"the browser has nothing to complain about: {browser.complaints}")
        # From here on it has.
        check_age_is_shown(page)


main()
