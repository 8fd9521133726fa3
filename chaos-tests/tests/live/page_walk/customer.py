"""A new customer goes from its deposit to a paid invoice with adjustments, without a shell.

Usage: customer.py FOLDER URL OPERATOR_KEY FINANCE_KEY RIVAL_KEY, on the cluster that advertiser.rs has made.
Screenshots and the invoice go to FOLDER. The first claim that does not hold ends it with an error.
"""

import datetime
import pathlib
import re
import sys

from browser import PATIENCE_MS, Browser, call, check_screens, click, enter, field, named, require, save, submit
from playwright.sync_api import Page, expect, sync_playwright

FOLDER, (URL, OPERATOR_KEY, FINANCE_KEY, RIVAL_KEY) = pathlib.Path(sys.argv[1]), sys.argv[2:]
CUSTOMER = f"{URL}/?view=customer&advertiser=bolt"


def operator_creates_the_customer(page):
    expect(page.locator("nav a").nth(1)).to_have_text("Advertisers")
    click(page, named(page, "link", "Advertisers"))
    named(page, "button", "New advertiser").click()
    address = {"Street": "Kai 1", "Postal code": "20095", "City": "Hamburg", "Country": "DE"}
    limit = {"Credit limit": "0", "Currency of the limit": "EUR"}
    submit(page, {"Name": "Bolt <Bikes>", "Id": "bolt", "E-mail for invoices": "ap@bolt"} | limit | address)
    expect(field(page, "E-mail for invoices")).to_have_accessible_description(re.compile("one e-mail address"))
    save(page, {"E-mail for invoices": "ap@bolt.example"})
    click(page, named(page, "link", "Bolt <Bikes>"))
    expect(page.locator("#credit-available")).to_contain_text("€0.00")


def adjust(page, text, kind, amount):
    named(page, "button", "Add adjustment").click()
    field(page, "What to do").select_option(kind)
    save(page, {"Text on the invoice": text, "Amount without tax": amount})
    expect(page.locator("#adjustments")).to_contain_text(text)


def finance_records_money(page):
    page.goto(CUSTOMER)
    named(page, "button", "Record deposit").click()
    check_screens(page, FOLDER / "finance-deposit")
    save(page, {"Amount": "595", "Reference": "=SEPA 1"})
    expect(page.locator("#credit-available")).to_contain_text("€500.00")
    adjust(page, "Set-up fee", "charge", "80")
    adjust(page, "Welcome offer", "give", "30")
    adjust(page, "A slip", "charge", "9")
    named(page, "button", "Withdraw A slip").click()
    save(page, {"Reason": "wrong customer"})
    expect(page.locator("#credit-available")).to_contain_text("€450.00")


def operator_sets_up_a_campaign(page):
    page.goto(CUSTOMER)
    named(page, "button", "New campaign").click()
    save(page, {"Name": "Gravel", "Id": "gravel", "Price of a click": "0.5", "Total budget": "400"})
    named(page, "button", "New ad").click()
    save(page, {"Id": "gravel-ad"})
    named(page, "button", "Pixel of gravel-ad").click()
    submit(page, {})
    pixel = page.locator("#pixel").input_value()
    page.goto(CUSTOMER)
    expect(page.locator("#credit-available")).to_contain_text("€50.00")
    check_screens(page, FOLDER / "operator-customer")
    named(page, "button", "Postback").click()
    submit(page, {})
    for url in [pixel, page.locator("#postback").input_value() + "&event_id=1&click_id=1"]:
        checked = call(page, "POST", "/v1/links/check", {"url": url}).json()
        require(checked["counts"], f"the page's URL counts: {checked}")
    named(page, "button", "Close").click()
    named(page, "button", "Sign-in link").click()
    submit(page, {})
    return page.locator("#sign-in-link").input_value()


def finance_issues_the_invoice(page):
    page.reload()
    named(page, "button", "Record refund").click()
    submit(page, {"Amount": "100", "Reference": "back"})
    expect(field(page, "Amount")).to_have_accessible_description(re.compile("only 59.50 EUR"))
    named(page, "button", "Cancel").click()
    click(page, named(page, "link", "Billing"))
    named(page, "combobox", "Month").select_option(index=2)
    expect(page.locator("#preview")).to_contain_text("€59.50€59.50")
    named(page, "button", "Issue invoices").click()
    submit(page, {})
    expect(page.locator("dialog")).to_contain_text("Issued: 1 invoice")


def customer_chooses_days(page: Page) -> None:
    def show(first: str, last: str) -> None:
        page.get_by_label("First day").fill(first)
        page.get_by_label("Last day").fill(last)
        click(page, named(page, "button", "Show"))

    items = page.request.get(f"{URL}/v1/advertisers/bolt/statement").json()["items"]
    first, last = (datetime.date.fromisoformat(item["date"]) for item in (items[0], items[-1]))
    day, rows = datetime.timedelta(days=1), page.locator("#statement tbody tr")
    show(str(first), str(last))
    expect(rows).to_have_count(len(items))
    show("", str(first - day))
    expect(page.locator("#statement")).to_contain_text("Nothing is invoiced or paid in these days.")
    expect(page.locator("#balance")).to_contain_text("€535.50 in credit")
    show(str(last + 9 * day), str(last + day))
    page.reload()
    expect(page.get_by_label("First day")).to_have_value(str(last + day))
    expect(rows).to_have_text([re.compile("Brought forward.*-€535.50")])
    check_screens(page, FOLDER / "advertiser-statement-days")
    with page.expect_download() as download:
        named(page, "link", "Statement as CSV").click()
    table = download.value.path().read_text().splitlines()
    require(len(table) == 2 and "brought_forward" in table[1], f"the CSV has the chosen days: {table}")
    click(page, named(page, "link", "All days"))
    expect(rows).to_have_count(len(items))
    expect(page.get_by_label("First day")).to_have_value("")


def customer_reads_its_account(browser, link):
    page = browser.open(locale="en-US")
    page.goto(link)
    expect(page.locator("#by-link")).to_be_visible()
    expect(page.locator("h1")).to_have_text("Example Ads")
    named(page, "button", "Sign in").click()
    click(page, named(page, "link", "Account"))
    expect(page).to_have_title("Account · Example Ads")
    expect(page.locator("#balance")).to_contain_text("€535.50 in credit")
    expect(page.locator("#credit-available")).to_contain_text("€50.00")
    expect(page.locator("main button")).to_have_text(["Show"])
    check_screens(page, FOLDER / "advertiser-account")
    customer_chooses_days(page)
    table = page.request.get(f"{URL}/v1/advertisers/bolt/statement?format=csv").text()
    require("'=SEPA 1,-595.00,-595.00,EUR" in table, f"a spreadsheet gets text and numbers: {table}")
    click(page, page.locator("#statement tbody a"))
    expect(page.locator(".top .pill")).to_have_text("Paid")
    expect(page.locator(".paper")).to_contain_text(re.compile("Welcome offer-€30.00.*Prepaid or credited€59.50"))
    check_screens(page, FOLDER / "advertiser-prepaid-invoice")
    with page.expect_download() as download:
        named(page, "link", "PDF").click()
    download.value.save_as(FOLDER / "prepaid-invoice.pdf")
    withdrawn = page.request.get(f"{URL}/v1/advertisers/bolt/adjustments?state=withdrawn").json()["items"]
    require([item["withdrawal_reason"] for item in withdrawn] == [None], f"the reason is internal: {withdrawn}")
    amount = {"amount_micros": 1_000_000, "currency": "EUR"}
    refused = call(page, "POST", "/v1/advertisers/bolt/adjustments", {"text": "mine", "amount": amount})
    require(refused.status == 403, f"an advertiser changes no account: {refused.text()}")
    return page.url.split("number=")[1]


def rival_reads_none_of_it(page, number):
    for path in ["advertisers/bolt/statement", "advertisers/bolt/statement?format=csv", "advertisers/bolt/adjustments",
                 "advertisers/bolt", f"invoices/{number}"]:
        answer = call(page, "GET", f"/v1/{path}", None)
        require(answer.status == 404, f"another advertiser gets 404 for {path}: {answer.text()}")


def main():
    expect.set_options(timeout=PATIENCE_MS)
    with sync_playwright() as playwright:
        browser = Browser(playwright, URL)
        operator, finance = enter(browser, OPERATOR_KEY), enter(browser, FINANCE_KEY)
        operator_creates_the_customer(operator)
        finance_records_money(finance)
        link = operator_sets_up_a_campaign(operator)
        finance_issues_the_invoice(finance)
        number = customer_reads_its_account(browser, link)
        browser.check_no_complaints((400, "/v1/advertisers"), (404, "/v1/ads/gravel-ad"), (409, "/refunds"))
        rival_reads_none_of_it(enter(browser, RIVAL_KEY), number)


main()
