"""Uses the dashboard as its readers do: in light and in dark, on a phone, enlarged, by keyboard alone, without scripts,
and while its node is frozen.

Usage: walk.py FOLDER URL PID. PID is the process of the node at URL. Clicks must arrive meanwhile. Screenshots
go to FOLDER. The first claim that does not hold ends it with an error.
"""

import os
import pathlib
import re
import signal
import sys

from browser import PATIENCE_MS, Browser, check_accessible, check_width, click, named, require
from playwright.sync_api import expect, sync_playwright

FOLDER, URL, NODE = pathlib.Path(sys.argv[1]), sys.argv[2], int(sys.argv[3])
VIEWS = ["Status", "Budgets", "Fraud", "Quality", "Cluster", "Billing"]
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
    page.wait_for_selector("#verdict h3:not(:text-is('Checking'))")
    return page


def check_view(page, view, screen):
    click(page, named(page, "link", view))
    expect(page.locator("main h2")).to_have_text(view)
    page.screenshot(path=FOLDER / f"{view.lower()}-{screen}.png", full_page=True)
    page.evaluate("document.querySelectorAll('details').forEach(part => part.open = true)")
    check_accessible(page, f"{view} ({screen})")
    check_width(page, f"{view} ({screen})")


def number(text):
    return int(text.replace(",", ""))


def check_figures_move(page):
    before = page.inner_text("#counted")
    page.wait_for_selector(f"#counted:not(:text-is('{before}'))")
    after = page.inner_text("#counted")
    require(number(after) > number(before), f"clicks are added: {before}, then {after}")


def check_keyboard(page):
    """Every control is reached by Tab, in the order of the page, and shows that it is."""
    # What needs a person may change with each event, and with it the links. Billing holds still.
    page.goto(f"{URL}/?view=billing")
    page.wait_for_selector("main[aria-busy=false]")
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

    named(page, "link", "Status").press("Enter")
    page.wait_for_selector("#live")
    page.focus("#pause")
    page.keyboard.press("Space")
    page.wait_for_selector("#fresh:has-text('Paused')")
    page.keyboard.press("Space")
    check_figures_move(page)


def check_form_by_keyboard(page):
    """A refusal is beside its field, and neither it nor the view's refresh takes what was typed."""
    click(page, named(page, "link", "Budgets"))
    opener = named(page, "button", "New campaign")
    opener.press("Enter")
    page.keyboard.type("Summer")
    page.keyboard.press("Enter")
    refused = page.get_by_label("Id", exact=True).and_(page.locator("dialog *"))
    expect(refused).to_be_focused()
    expect(refused).to_have_accessible_description(re.compile("Fill in this field"))
    expect(page.locator("#budget-list")).not_to_have_text(page.text_content("#budget-list"))
    expect(page.get_by_label("Name", exact=True)).to_have_value("Summer")
    page.keyboard.press("Escape")
    expect(opener).to_be_focused()
    click(page, named(page, "link", "Status"))


def check_without_scripts(browser):
    page = browser.open(java_script_enabled=False)
    require(number(page.inner_text("#counted")) > 0, "the page has figures before its scripts run")
    require(page.query_selector("#top-ads tr") and page.query_selector("#nodes tr"), "and so have its tables")
    page.context.close()


def check_age_is_shown(page):
    os.kill(NODE, signal.SIGSTOP)
    try:
        page.wait_for_selector("#freshness.old")
        expect(page.locator("#verdict")).to_contain_text("stopped sending live figures")
    finally:
        os.kill(NODE, signal.SIGCONT)
    page.wait_for_selector("#freshness:not(.old)")
    check_figures_move(page)


def main():
    expect.set_options(timeout=PATIENCE_MS)
    with sync_playwright() as playwright:
        browser = Browser(playwright, URL)
        for name, options in {
            "light": {"color_scheme": "light"},
            "dark": {"color_scheme": "dark"},
            "phone": {"width": 320, "height": 640},
            "enlarged": {"width": 640, "height": 450, "device_scale_factor": 2},
        }.items():
            page = open_live(browser, **options)
            for view in VIEWS:
                check_view(page, view, name)
            page.context.close()
        check_without_scripts(browser)
        page = open_live(browser)
        expect(page.locator("#verdict")).to_contain_text("The nightly run waits")
        check_figures_move(page)
        check_keyboard(page)
        check_form_by_keyboard(page)
        browser.check_no_complaints()
        # From here on it has.
        check_age_is_shown(page)


main()
