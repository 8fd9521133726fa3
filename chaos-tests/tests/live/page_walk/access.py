"""An advertiser signs in by a link and reads its own words, and each role learns how to get what it lacks.

Usage: access.py FOLDER URL OPERATOR_KEY FINANCE_KEY, on the cluster that advertiser.rs has made. Screenshots go to
FOLDER. The first claim that does not hold ends it with an error.
"""

import pathlib
import re
import sys

from browser import PATIENCE_MS, Browser, check_screens, click, enter, named, require
from playwright.sync_api import expect, sync_playwright

FOLDER, (URL, OPERATOR_KEY, FINANCE_KEY) = pathlib.Path(sys.argv[1]), sys.argv[2:]
# This campaign has no ads.
CAMPAIGN = f"{URL}/?view=campaign&campaign=spring"
TIMEOUT = {"detail": "PostgreSQL did not answer within 5 s; [reports] deadline_ms raises the limit"}


def make_link(operator):
    click(operator, named(operator, "link", "Advertisers"))
    click(operator, named(operator, "link", "acme"))
    named(operator, "button", "Sign-in link").click()
    named(operator, "button", "Make link").click()
    link = operator.locator("#sign-in-link").input_value()
    check_screens(operator, FOLDER / "operator-sign-in-link")
    named(operator, "button", "Close").click()
    return link


def only_a_click_uses_the_link_up(browser, link):
    scanner, advertiser = browser.open(), browser.open(locale="en-US")
    for page in [scanner, advertiser]:
        expect(page.get_by_label("Key or token")).to_be_visible()
        page.goto(link)
        expect(page.locator("#by-link")).to_be_visible()
        require("#" not in page.url, f"the address has no secret: {page.url}")
    check_screens(advertiser, FOLDER / "advertiser-link")
    named(advertiser, "button", "Sign in").click()
    expect(advertiser.locator("main h2")).to_have_text("acme")
    named(scanner, "button", "Sign in").click()
    expect(scanner.get_by_role("alert")).to_contain_text("ask for a new one")
    expect(scanner.get_by_label("Key or token")).to_be_visible()
    return advertiser


def advertiser_reads_its_own_words(advertiser, operator):
    advertiser.goto(CAMPAIGN)
    expect(advertiser.locator("#campaign-state")).to_contain_text("No ad is assigned")
    named(advertiser, "button", "Edit budget").click()
    advertiser.get_by_label("Pacing").select_option("even")
    named(advertiser, "button", "Save").click()
    expect(advertiser.get_by_label("Pacing")).to_have_accessible_description(re.compile("^this pacing needs an end"))
    advertiser.goto(f"{URL}/?view=webhook")
    expect(advertiser.get_by_role("alert")).to_contain_text("no such view")

    for page, reason in [(advertiser, "cannot be read just now"), (operator, "[reports] deadline_ms")]:
        page.route("**/v1/advertisers/acme", lambda route: route.fulfill(status=503, json=TIMEOUT))
        page.goto(CAMPAIGN)
        expect(page.locator("#budget")).to_contain_text(reason)
        expect(page.locator("#budget")).not_to_contain_text("for a credit limit")
        page.unroute_all()


def operator_ends_the_access(operator, advertiser):
    click(operator, named(operator, "link", "Advertisers"))
    click(operator, named(operator, "link", "acme"))
    named(operator, "button", "End access").click()
    check_screens(operator, FOLDER / "operator-end-access")
    operator.locator("dialog button.primary").click()
    expect(operator.locator("dialog")).to_contain_text("have ended")
    advertiser.reload()
    expect(advertiser.locator("main")).to_contain_text("for a sign-in link")


def staff_learn_what_they_lack(operator, finance):
    finance.goto(f"{URL}/?view=advertisers")
    expect(finance.locator("#read-only")).to_contain_text("operator's key")
    check_screens(finance, FOLDER / "finance-advertisers")
    finance.goto(f"{URL}/?view=cluster")
    expect(finance.get_by_role("alert")).to_contain_text("operator's key")

    session = operator.request.get(f"{URL}/v1/session").json() | {"is_admin_port": True, "public_url": None}
    operator.route("**/v1/session", lambda route: route.fulfill(json=session))
    operator.goto(f"{URL}/?view=campaign&campaign=winter")
    named(operator, "button", "Tracker of winter-ad").click()
    expect(operator.get_by_label("Address of clicktally")).to_have_value("")
    check_screens(operator, FOLDER / "operator-admin-tracker")

    # The public port of a node with an admin port gives an operator about the operations of finance.
    session = finance.request.get(f"{URL}/v1/session").json()
    session |= {"role": "operator", "admin_url": "https://node.example:9443"}
    operator.goto(f"{URL}/?view=advertisers")
    expect(operator.locator("#port")).to_contain_text(re.compile("node.example:9443.*certificate"))
    operator.wait_for_selector("main[aria-busy=false]")
    check_screens(operator, FOLDER / "operator-public-port")


def main():
    expect.set_options(timeout=PATIENCE_MS)
    with sync_playwright() as playwright:
        browser = Browser(playwright, URL)
        operator = enter(browser, OPERATOR_KEY)
        advertiser = only_a_click_uses_the_link_up(browser, make_link(operator))
        advertiser_reads_its_own_words(advertiser, operator)
        operator_ends_the_access(operator, advertiser)
        staff_learn_what_they_lack(operator, enter(browser, FINANCE_KEY))


main()
