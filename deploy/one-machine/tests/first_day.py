"""An operator takes on an advertiser and pastes a tracker. The advertiser signs in by a link, and sees the click.

Usage: first_day.py OPERATOR_LINK. It prints the tracker, and saves the advertiser's page as advertiser.png.
"""

import html
import sys

from playwright.sync_api import expect, sync_playwright

PATIENCE_MS = 120_000
AGENT = "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0"
SHOP = "https://clicks.example.com/healthz"


def press(page, name, role="button"):
    page.get_by_role(role, name=name, exact=True).first.click()


def submit(page, texts):
    for label, text in texts.items():
        page.locator("dialog").get_by_label(label, exact=True).fill(text)
    page.locator("dialog button.primary").click()


def new_page(browser):
    page = browser.new_page(ignore_https_errors=True, user_agent=AGENT, locale="en-US")
    page.set_default_timeout(PATIENCE_MS)
    return page


def signed_in(browser, link):
    page = new_page(browser)
    page.goto(link)
    press(page, "Sign in")
    return page


def take_on_acme(operator):
    """Returns its tracker and its sign-in link."""
    press(operator, "Advertisers", "link")
    press(operator, "New advertiser")
    address = {"Street": "Ringstrasse 2", "Postal code": "20095", "City": "Hamburg", "Country": "DE"}
    submit(operator, {"Name": "Acme GmbH", "Id": "acme", **address})
    press(operator, "Acme GmbH", "link")
    press(operator, "Sign-in link")
    submit(operator, {})
    link = operator.locator("#sign-in-link").input_value()
    press(operator, "Close")
    press(operator, "New campaign")
    terms = {"Currency": "EUR", "Price of a click": "0.50", "Total budget": "600"}
    submit(operator, {"Name": "Autumn sale", "Id": "autumn", **terms})
    press(operator, "New ad")
    submit(operator, {"Id": "boots"})
    press(operator, "Tracker of boots")
    submit(operator, {"Landing page": SHOP})
    return operator.locator("#tracker").input_value(), link


def main():
    expect.set_options(timeout=PATIENCE_MS)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])
        tracker, link = take_on_acme(signed_in(browser, sys.argv[1]))
        visitor = new_page(browser)
        visitor.set_content(f'<a href="{html.escape(tracker)}">Boots</a>')
        press(visitor, "Boots", "link")
        expect(visitor).to_have_url(SHOP)
        advertiser = signed_in(browser, link)
        expect(advertiser.locator("main h2")).to_have_text("Acme GmbH")
        expect(advertiser.locator("#summary")).to_contain_text("€0.50")
        advertiser.screenshot(path="advertiser.png", full_page=True)
        expect(signed_in(browser, link).get_by_role("alert")).to_contain_text("ask for a new one")
        print(tracker)


main()
