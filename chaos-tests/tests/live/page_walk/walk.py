"""Uses the dashboard as its readers do: in light and in dark, on a phone, enlarged, by keyboard alone, without scripts,
and while its node is frozen.

Usage: walk.py FOLDER URL PID. PID is the process of the node at URL. Clicks must arrive meanwhile. Screenshots
go to FOLDER. The first claim that does not hold ends it with an error.
"""

import os
import pathlib
import signal
import sys

from playwright.sync_api import sync_playwright

from browser import Browser, check_accessible, check_width, require

FOLDER, URL, NODE = pathlib.Path(sys.argv[1]), sys.argv[2], int(sys.argv[3])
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


def open_live(browser, **options):
    page = browser.open(**options)
    page.wait_for_selector("#shard-details", state="visible")
    page.wait_for_selector("#invoice-list summary")
    return page


def open_all_parts(page):
    for summary in page.query_selector_all("summary"):
        summary.click()
    page.wait_for_selector("#invoice-list code")


def number(text):
    return int(text.replace(",", ""))


def check_figures_move(page):
    before = page.inner_text("#counted")
    page.wait_for_selector(f"#counted:not(:text-is('{before}'))")
    after = page.inner_text("#counted")
    require(number(after) > number(before), f"clicks are added: {before}, then {after}")


def check_keyboard(page):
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
    page.wait_for_selector("#campaign-chart figcaption:has-text('Clicks of 7')")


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
    with sync_playwright() as playwright:
        browser = Browser(playwright, URL)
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
        check_keyboard(page)
        browser.check_no_complaints()
        # From here on it has.
        check_age_is_shown(page)


main()
