"""Uses the page as an advertiser does, on the month that advertiser.rs has made.

Usage: advertiser.py FOLDER URL ADVERTISER_KEY FINANCE_KEY INVOICE. Screenshots and downloads go to FOLDER. The first
claim that does not hold ends it with an error.
"""

import csv
import pathlib
import re
import subprocess
import sys

from browser import PATIENCE_MS, Browser, check_accessible, check_width, require
from playwright.sync_api import Page, expect, sync_playwright

FOLDER, (URL, KEY, FINANCE_KEY, INVOICE) = pathlib.Path(sys.argv[1]), sys.argv[2:]
SPRING, AUTUMN = "<b>Frühling</b>", "Autumn"
DESKTOP, PHONE = {"width": 1280, "height": 900}, {"width": 320, "height": 640}


def named(page, role, name):
    return page.get_by_role(role, name=name, exact=True)


def tile(page, metric):
    return page.locator(f"[data-metric={metric}] strong")


def click(page, control):
    control.click()
    page.wait_for_selector("main[aria-busy=false]")


def sign_in(page, key):
    page.get_by_label("Key or token").fill(key)
    named(page, "button", "Sign in").click()


def download(page, control):
    with page.expect_download() as started:
        control.click()
    path = FOLDER / started.value.suggested_filename
    started.value.save_as(path)
    return path


def check_view(page, name):
    """The view has no error and nothing of the rival, and serves a phone in the dark as well as a desktop."""
    expect(page.locator("main .problem:visible")).to_have_count(0)
    require(not re.search(r"\brival", page.content().lower()), f"{name} shows nothing of another advertiser")
    for screen, size, colours in [("phone", PHONE, "dark"), ("desktop", DESKTOP, "light")]:
        page.set_viewport_size(size)
        page.emulate_media(color_scheme=colours)
        page.screenshot(path=FOLDER / f"advertiser-{name}-{screen}.png", full_page=True)
        check_accessible(page, f"{name} on a {screen}")
        check_width(page, f"{name} on a {screen}")


def check_analysis(page):
    named(page, "combobox", "Period").select_option(label="Last month")
    expect(tile(page, "clicks")).to_have_text("24")
    expect(tile(page, "billed")).to_contain_text("19.20")
    expect(tile(page, "price")).to_contain_text("0.80")
    check_view(page, "overview")

    for chosen, clicks in [("country:DE", "18"), ("device:mobile", "6")]:
        click(page, page.locator(f'a[data-filter="{chosen}"]'))
        expect(tile(page, "clicks")).to_have_text(clicks)
    for campaign in [SPRING, AUTUMN]:
        click(page, named(page, "checkbox", f"Compare {campaign}"))
    # The address holds the whole view.
    page.reload()
    for campaign in [SPRING, AUTUMN]:
        expect(page.locator("#chart .legend li", has_text=campaign)).to_be_visible()
    expect(tile(page, "clicks")).to_have_text("6")
    check_view(page, "comparison")

    text = download(page, named(page, "link", "Download CSV")).read_text()
    clicks = sum(int(row["clicks"]) for row in csv.DictReader(text.splitlines()))
    require(clicks == 6 and "rival" not in text, f"the CSV has the 6 clicks of the view: {text}")


def check_pause(page):
    click(page, named(page, "link", f"Details of {AUTUMN}"))
    named(page, "button", "Pause campaign").click()
    expect(page.locator("#campaign-state")).to_contain_text("Paused")
    expect(named(page, "button", "Resume campaign")).to_be_visible()
    check_view(page, "campaign")


def check_conversions(page: Page) -> None:
    click(page, named(page, "link", "Conversions"))
    expect(page.locator("#matched strong")).to_have_text("66.7%")
    spring = page.locator("#models tbody tr", has_text=SPRING).locator("td")
    expect(spring).to_contain_text(["12.80", "2.00", "1.00", "1.50"])
    expect(page.locator("#paths")).to_contain_text(f"{SPRING} → {AUTUMN}")
    check_view(page, "conversions")
    named(page, "combobox", "Figure").select_option(label="Return on spend")
    expect(spring).to_contain_text(["12.80", "10.00", "2.50", "6.25"])
    named(page, "combobox", "Rows").select_option(label="By ad")
    expect(page.locator("#models")).to_contain_text("spring-ad")

    text = download(page, named(page, "link", "Download CSV")).read_text()
    value = sum(int(row["value_micros"]) for row in csv.DictReader(text.splitlines()) if row["model"] == "markov")
    require(value == 158_000_000, f"the CSV has all value: {text}")
    named(page, "combobox", "Goal").select_option(label="renewal")
    expect(page.locator("#conversions strong")).to_have_text("1")
    expect(page.locator("#paths")).not_to_contain_text(AUTUMN)
    page.get_by_label("Days of the window").fill("7")
    named(page, "button", "Save").click()
    expect(page.locator("#window strong")).to_have_text("7")


def check_invoice(page):
    click(page, named(page, "link", "Invoices"))
    check_view(page, "invoices")
    click(page, named(page, "link", INVOICE))
    for shown in ["19.20", "3.65", "22.85"]:
        expect(page.locator("main")).to_contain_text(shown)
    check_view(page, "invoice")
    require(download(page, named(page, "link", "PDF")).read_bytes().startswith(b"%PDF-"), "the PDF is one")

    key = page.locator("main code", has_text="verify_invoice.py").inner_text().split("'")[1]
    verifier = download(page, page.locator('a[href="/v1/verify_invoice.py"]'))
    proven = set()
    for line in [1, 2]:
        proof = download(page, named(page, "link", f"Proof of line {line}"))
        checked = subprocess.run([sys.executable, verifier, proof, key], check=False, capture_output=True, text=True)
        proven.add(checked.stdout.strip() or checked.stderr)
    expected = {"16 clicks of campaign spring cost 12.800000 EUR.", "8 clicks of campaign autumn cost 6.400000 EUR."}
    require(proven == expected, f"the verifier proves both lines: {proven}")


def check_sign_out(page):
    [cookie] = page.context.cookies()
    readable = page.evaluate("JSON.stringify([document.cookie, localStorage, sessionStorage, location.href])")
    require(KEY not in readable + cookie["value"] and cookie["value"] not in readable, "scripts can read no secret")
    named(page, "button", "Sign out").click()
    expect(page.get_by_label("Key or token")).to_be_visible()
    require(not page.context.cookies() and INVOICE not in page.inner_text("body"), "signing out leaves nothing")


def main():
    expect.set_options(timeout=PATIENCE_MS)
    with sync_playwright() as playwright:
        browser = Browser(playwright, URL)
        page = browser.open(locale="en-US")
        expect(page.get_by_label("Key or token")).to_be_visible()
        check_view(page, "sign-in")
        sign_in(page, KEY)
        expect(page.locator("#caller")).to_contain_text("Acme marketing")
        page.wait_for_selector("main[aria-busy=false]")
        expect(page.locator("#live, #fraud, #quality, #cluster, #reconciliation")).to_have_count(0)
        check_analysis(page)
        check_pause(page)
        check_conversions(page)
        check_invoice(page)
        check_sign_out(page)

        page = browser.open()
        sign_in(page, FINANCE_KEY)
        expect(page.locator("#caller")).to_contain_text("books")
        page.wait_for_selector("#invoice-list summary")
        browser.check_no_complaints()

        page = browser.open()
        sign_in(page, "ctk_0_0")
        expect(page.get_by_role("alert")).to_contain_text("refused")


main()
