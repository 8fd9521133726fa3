"""An operator, an advertiser and finance manage a campaign and a payment, on the cluster that advertiser.rs has made.

Usage: manage.py FOLDER URL OPERATOR_KEY ADVERTISER_KEY RIVAL_KEY FINANCE_KEY INVOICE. Screenshots go to FOLDER. The
first claim that does not hold ends it with an error.
"""

import pathlib
import re
import sys
import time

from browser import PATIENCE_MS, Browser, call, check_screens, click, enter, field, named, require, save, submit
from playwright.sync_api import expect, sync_playwright

FOLDER, (URL, OPERATOR_KEY, KEY, RIVAL_KEY, FINANCE_KEY, INVOICE) = pathlib.Path(sys.argv[1]), sys.argv[2:]
CAMPAIGN = f"{URL}/?view=campaign&campaign=winter"
POLL_MS = 200


def until_checks_answer(ad_server, page, decision, reason):
    deadline = time.monotonic() + PATIENCE_MS / 1000
    while True:
        [answer] = ad_server.post("/v1/budget/check", data={"campaign_id": "winter"}).json()["results"]
        if (answer["decision"], answer["reason"]) == (decision, reason):
            return
        require(time.monotonic() < deadline, f"budget checks answer {decision} for {reason}: {answer}")
        page.wait_for_timeout(POLL_MS)


def operator_creates_a_campaign(page):
    click(page, named(page, "link", "Advertisers"))
    named(page, "button", "New advertiser").click()
    save(page, {"Name": "Newcomer", "Id": "newcomer"})
    expect(page.locator("#advertiser-list")).to_contain_text("Newcomer")
    named(page, "button", "Edit acme").click()
    submit(page, dict.fromkeys(["Street", "Postal code", "City", "Country"], ""))
    expect(field(page, "Street")).to_have_accessible_description(re.compile("not removed"))
    named(page, "button", "Cancel").click()
    expect(page.locator("dialog")).to_have_count(0)
    named(page, "button", "Edit acme").click()
    save(page, {"Credit limit": "1000", "Currency of the limit": "eur"})
    expect(page.locator("#advertiser-list")).to_contain_text("€1,000.00")
    check_screens(page, FOLDER / "operator-advertisers")

    click(page, named(page, "link", "Budgets"))
    named(page, "button", "New campaign").click()
    field(page, "Advertiser").select_option("acme")
    check_screens(page, FOLDER / "operator-new-campaign")
    # A float would make 2,009,999 millionths of this budget.
    save(page, {"Name": "Winter", "Id": "winter", "Currency": "EUR", "Price of a click": "0.5", "Total budget": "2.01"})
    expect(page.locator("main h2")).to_have_text("Winter")
    budget = page.request.get(f"{URL}/v1/campaigns/winter").json()["budget"]
    require(budget["amount_micros"] == 2_010_000, f"the amount is exact: {budget}")

    named(page, "button", "New ad").click()
    save(page, {"Id": "winter-ad"})
    named(page, "button", "Tracker of winter-ad").click()
    submit(page, {"Landing page": "https://shop.example/"})
    expect(page.locator("#tracker")).to_have_value(re.compile(f"^{re.escape(URL)}/v1/click\\?"))
    tracker = page.locator("#tracker").input_value()
    named(page, "button", "Close").click()
    named(page, "button", "Move winter-ad").click()
    submit(page, {"Id of its campaign": "rival-1"})
    expect(field(page, "Id of its campaign")).to_have_accessible_description(re.compile("another advertiser, rival"))
    check_screens(page, FOLDER / "operator-move")
    named(page, "button", "Cancel").click()
    ad = page.request.get(f"{URL}/v1/ads/winter-ad").json()
    require(ad["campaign_id"] == "winter", f"an ad does not go to another advertiser unless that is confirmed: {ad}")
    check_screens(page, FOLDER / "operator-campaign")

    click(page, named(page, "link", "Cluster"))
    named(page, "button", "Actors of an ad").click()
    submit(page, {"Id of the ad": "winter-ad"})
    expect(page.locator("#actors tbody tr")).to_have_count(16)
    expect(page.locator("#actors")).to_contain_text(re.compile("node [123].*of winter, on every node"))
    check_screens(page, FOLDER / "operator-actors")
    named(page, "button", "Close").click()

    click(page, named(page, "link", "Quality"))
    named(page, "button", "Check a URL").click()
    submit(page, {"URL": tracker + "&event_id={random}&evnt=1"})
    expect(page.locator("#link-check")).to_contain_text(re.compile("It counts.*winter.*is a macro.*evnt is unknown"))
    check_screens(page, FOLDER / "operator-link-check")
    named(page, "button", "Close").click()
    page.goto(f"{URL}/?view=webhook&advertiser=acme")
    expect(page.locator("main")).to_contain_text("No webhook is set")
    check_screens(page, FOLDER / "operator-webhook")
    page.goto(CAMPAIGN)


def campaign_spends_its_budget(ad_server, page):
    clicks = [{"event_id": f"winter-{n}", "ad_id": "winter-ad", "campaign_id": "winter", "timestamp": int(time.time())}
              for n in range(5)]
    accepted = ad_server.post("/v1/clicks", data=clicks)
    require(accepted.ok, f"the clicks are accepted: {accepted.text()}")
    until_checks_answer(ad_server, page, "pause", "budget_spent")
    click(page, named(page, "link", "Budgets"))
    expect(page.locator("#budget-list tbody tr").first).to_contain_text("€0.50 given away")
    check_screens(page, FOLDER / "operator-budgets")
    click(page, named(page, "link", "Status"))
    expect(page.locator("#verdict")).to_contain_text("Winter has spent its budget, and clicks worth €0.50")
    check_screens(page, FOLDER / "operator-status")
    click(page, named(page, "link", "Open the campaign"))


def advertiser_raises_the_budget(page):
    page.goto(CAMPAIGN)
    expect(page.locator("#campaign-state")).to_contain_text("Budget spent")
    named(page, "button", "Edit budget").click()
    expect(page.locator("dialog").get_by_label("Price")).to_have_count(0)
    budget = field(page, "Total budget (EUR)")
    expect(budget).to_have_accessible_description(re.compile("Available credit: €"))
    submit(page, {"Total budget (EUR)": "5000", "Daily budget (EUR)": "350"})
    expect(budget).to_have_attribute("aria-invalid", "true")
    expect(budget).to_be_focused()
    expect(budget).to_have_accessible_description(re.compile("limit"))
    expect(budget).to_have_value("5000")
    check_screens(page, FOLDER / "advertiser-refused")
    submit(page, {"Total budget (EUR)": "1.000"})
    expect(budget).to_have_accessible_description(re.compile("Write 1000 for thousands"))
    save(page, {"Total budget (EUR)": "400"})
    expect(page.locator("#budget .amount")).to_have_text("€2.00 of €400.00")
    expect(page.locator("#budget")).to_contain_text("Free clicks")
    expect(page.locator("#today")).to_contain_text("€350.00")
    expect(page.locator("#history tbody tr")).to_contain_text(["€400.00", "€2.01"])


def only_an_operator_ends_its_pause(operator, advertiser):
    named(operator, "button", "Pause campaign").click()
    expect(named(operator, "button", "Resume campaign")).to_be_visible()
    advertiser.reload()
    expect(advertiser.locator("#campaign-state")).to_contain_text("Paused by ops (operator) on")
    expect(named(advertiser, "button", "Resume campaign")).to_have_count(0)
    named(operator, "button", "Resume campaign").click()

    named(operator, "button", "Pause campaign").wait_for()
    price = {"amount_micros": 700_000, "currency": "EUR"}
    plan = {"cost_per_click": price, "effective_from": "2099-01-01T12:00:00Z"}
    require(call(operator, "PATCH", "/v1/campaigns/winter", plan).ok, "a price is planned")
    operator.reload()
    expect(operator.locator("#planned")).to_contain_text("€0.70 a click")
    check_screens(operator, FOLDER / "operator-planned")
    named(operator, "button", "Edit campaign").click()
    submit(operator, {"Price of a click (EUR)": "0,60"})
    expect(operator.locator("#notice")).to_contain_text("planned another cost per click")
    expect(operator.locator("#terms")).to_contain_text("€0.60")
    named(operator, "button", "Edit campaign").click()
    save(operator, {"Ends": "2020-01-01T00:00"})
    expect(operator.locator("#terms")).to_contain_text("1 Jan 2020")
    expect(named(operator, "button", "Pause campaign")).to_have_count(0)


def rival_can_do_none_of_it(page):
    amount = {"amount_micros": 1_000_000, "currency": "EUR"}
    payment = {"amount": amount, "paid_on": time.strftime("%Y-%m-%d", time.gmtime()), "reference": "x"}
    terms = {"advertiser_id": "rival", "cost_per_click": amount, "budget": amount}
    for method, path, body, status in [
        ("POST", "/v1/campaigns", terms, 403),
        ("PATCH", "/v1/campaigns/winter", {"budget": amount}, 404),
        ("POST", "/v1/campaigns/winter/pause", None, 404),
        ("GET", "/v1/campaigns/winter/history", None, 404),
        ("PATCH", "/v1/advertisers/rival", {"credit_limit": amount}, 403),
        ("POST", "/v1/ads/winter-ad/tracker", {"base_url": URL}, 403),
        ("POST", f"/v1/invoices/{INVOICE}/payments", payment, 403),
    ]:
        answer = call(page, method, path, body)
        require(answer.status == status, f"another advertiser gets {status} for {method} {path}: {answer.text()}")
    for address in [CAMPAIGN, f"{URL}/?view=billing"]:
        page.goto(address)
        expect(page.locator("main h2")).to_have_text("Not available")


def finance_records_the_payment(page):
    named(page, "combobox", "Month").select_option(index=2)
    expect(page.locator("#preview")).not_to_contain_text("A preview changes nothing")
    check_screens(page, FOLDER / "finance-billing")
    named(page, "button", f"Record payment of {INVOICE}").click()
    expect(field(page, "Amount (EUR)")).to_have_value("22.85")
    check_screens(page, FOLDER / "finance-payment")
    transfer = {"Amount (EUR)": "10", "Reference": "SEPA 4711"}
    save(page, transfer)
    expect(page.locator("#open-invoices")).to_contain_text("€12.85")
    named(page, "button", f"Record payment of {INVOICE}").click()
    submit(page, transfer)
    expect(field(page, "Reference")).to_have_accessible_description(re.compile("its own reference"))
    save(page, {"Amount (EUR)": "12.85", "Reference": "SEPA 4712"})
    expect(page.locator("#open-invoices")).not_to_contain_text(INVOICE)
    page.goto(f"{URL}/?view=invoice&number={INVOICE}")
    expect(page.locator(".top .pill")).to_have_text("Paid")
    expect(page.locator("#payments")).to_contain_text("recorded by books")
    check_screens(page, FOLDER / "finance-invoice")
    named(page, "button", "Undo SEPA 4712").click()
    save(page, {"Reason": "returned"})
    expect(page.locator("#how-to-pay")).to_contain_text("€12.85")


def main():
    expect.set_options(timeout=PATIENCE_MS)
    with sync_playwright() as playwright:
        browser = Browser(playwright, URL)
        bearer = {"authorization": f"Bearer {OPERATOR_KEY}"}
        ad_server = playwright.request.new_context(base_url=URL, extra_http_headers=bearer)
        operator, advertiser = enter(browser, OPERATOR_KEY), enter(browser, KEY)
        operator_creates_a_campaign(operator)
        campaign_spends_its_budget(ad_server, operator)
        advertiser_raises_the_budget(advertiser)
        until_checks_answer(ad_server, advertiser, "serve", "within_budget")
        only_an_operator_ends_its_pause(operator, advertiser)
        finance_records_the_payment(enter(browser, FINANCE_KEY))
        browser.check_no_complaints((404, "/v1/ads/winter-ad"), (409, "/v1/campaigns/winter"), (409, "/payments"),
                                    (404, "/webhook"))
        rival_can_do_none_of_it(enter(browser, RIVAL_KEY))


main()
