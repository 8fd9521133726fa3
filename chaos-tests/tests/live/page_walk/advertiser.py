"""Uses the page as an advertiser does, on the month that advertiser.rs has made.

Usage: advertiser.py FOLDER URL ADVERTISER_KEY INVOICE. Screenshots and downloads go to FOLDER. The first
claim that does not hold ends it with an error.
"""

import csv
import pathlib
import re
import subprocess
import sys
from decimal import Decimal

from browser import PATIENCE_MS, Browser, check_screens, click, named, require, sign_in
from playwright.sync_api import Page, expect, sync_playwright

FOLDER, (URL, KEY, INVOICE) = pathlib.Path(sys.argv[1]), sys.argv[2:]
SPRING, AUTUMN = "<b>Frühling</b>", "Autumn"


def tile(page, metric):
    return page.locator(f"[data-metric={metric}] strong")


def download(page, control):
    with page.expect_download() as started:
        control.click()
    path = FOLDER / started.value.suggested_filename
    started.value.save_as(path)
    return path


def read_csv(page, control):
    return list(csv.DictReader(download(page, control).read_text(encoding="utf-8-sig").splitlines()))


def check_view(page, name):
    require(not re.search(r"\brival", page.content().lower()), f"{name} shows nothing of another advertiser")
    check_screens(page, FOLDER / f"advertiser-{name}")


def check_analysis(page):
    named(page, "combobox", "Period").select_option(label="Last month")
    expect(tile(page, "clicks")).to_have_text("24")
    expect(tile(page, "billed")).to_contain_text("19.20")
    expect(tile(page, "price")).to_contain_text("0.80")
    # The 24 clicks cost 19.20, and earned two conversions worth 128.
    expect(page.locator("#returns strong")).to_contain_text(["2", "128.00", "9.60", "6.67×"])
    expect(page.locator("#by-region")).to_contain_text("Bavaria")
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

    rows = read_csv(page, named(page, "button", "Download CSV"))
    lines = sorted((row["Campaign"], row["Day (UTC)"][8:], row["Clicks"], row["Spend"]) for row in rows)
    expected = [(SPRING, day, "2", "1.60") for day in ["10", "11"]]
    expected += [(AUTUMN, day, "1", "0.80") for day in ["10", "11"]]
    require(lines == expected, f"the CSV has the 6 clicks of the view, by name and in units: {rows}")


def check_pause(page):
    click(page, named(page, "link", f"Details of {AUTUMN}"))
    named(page, "button", "Pause campaign").click()
    expect(page.locator("#campaign-state")).to_contain_text("Paused by Acme marketing (advertiser) on")
    expect(named(page, "button", "Resume campaign")).to_be_visible()
    # Without a credit limit, the budget is the operator's.
    expect(named(page, "button", "Edit budget")).to_have_count(0)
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

    rows = read_csv(page, named(page, "button", "Download CSV"))
    value = sum(Decimal(row["Value"] or 0) for row in rows if row["Model"] == "Data-driven")
    require(value == 158, f"the CSV has all value: {rows}")
    named(page, "combobox", "Goal").select_option(label="renewal")
    expect(page.locator("#conversions strong")).to_have_text("1")
    expect(page.locator("#paths")).not_to_contain_text(AUTUMN)
    named(page, "button", "Change the window").click()
    page.get_by_label("Days of the window").fill("7")
    named(page, "button", "Save").click()
    expect(page.locator("#window strong")).to_have_text("7")


def check_invoice(page):
    click(page, named(page, "link", "Invoices"))
    check_view(page, "invoices")
    click(page, named(page, "link", INVOICE))
    for shown in ["19.20", "3.65", "22.85", "DE89370400440532013000"]:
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
        expect(page.locator("nav a")).to_have_text(["Overview", "Conversions", "Invoices", "Account"])
        check_analysis(page)
        check_pause(page)
        check_conversions(page)
        check_invoice(page)
        check_sign_out(page)
        browser.check_no_complaints()

        page = browser.open()
        sign_in(page, "ctk_0_0")
        expect(page.get_by_role("alert")).to_contain_text("refused")


main()
