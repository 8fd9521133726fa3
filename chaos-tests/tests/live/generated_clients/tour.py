"""Usage: tour.py URL KEY

Sets a campaign up and sends its clicks, with the generated client alone. That client checks every answer against the document.
Prints the begin and the end of the clicks' minute."""
import sys
import time

import clicktally_http as api
from clicktally_http.exceptions import NotFoundException, ServiceException, UnauthorizedException

PRICE_MICROS = 1_500_000
# Only a guard against hanging.
PATIENCE_S = 120


def money(micros):
    return api.MoneyBody(amount_micros=micros, currency="EUR")


def until(ask, is_right=lambda answer: True):
    """A node that has just started may not have PostgreSQL yet, and counts follow their clicks."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            answer = ask()
            if is_right(answer):
                return answer
        except ServiceException as error:
            answer = error
        assert time.monotonic() < deadline, answer
        time.sleep(0.05)


def refusal(kind, ask):
    try:
        ask()
    except kind as error:
        return error.data
    raise AssertionError(f"no {kind.__name__}")


def main(url, key):
    client = api.ApiClient(api.Configuration(host=url, access_token=key))
    campaigns, budget, operations = api.CampaignsApi(client), api.BudgetApi(client), api.OperationsApi(client)
    stranger = api.CampaignsApi(api.ApiClient(api.Configuration(host=url)))
    assert refusal(UnauthorizedException, stranger.list_campaigns).status == 401
    assert "spring" in refusal(NotFoundException, lambda: campaigns.get_campaign("spring")).detail

    acme, spring = api.Scalar("acme"), api.Scalar("spring")
    advertiser = api.AdvertiserInput(advertiser_id=acme, name="Acme")
    until(lambda: api.AdvertisersApi(client).create_advertiser(advertiser, idempotency_key="acme"))
    terms = api.CampaignInput(campaign_id=spring, advertiser_id=acme, cost_per_click=money(PRICE_MICROS), budget=money(10**12))
    until(lambda: campaigns.create_campaign(terms, idempotency_key="spring"))
    until(lambda: api.AdsApi(client).import_ads([api.AdInput(ad_id=api.Scalar("banner"), campaign_id=spring)]))

    minute = int(time.time()) // 60 * 60
    begin, end = str(minute), str(minute + 60)
    clicks = [
        api.IncomingClick(event_id=event, timestamp=minute, ad_id="banner", country="US")
        for event in ["a", "b", "a"]
    ]
    assert until(lambda: api.CaptureApi(client).post_clicks(clicks)).errors == []
    queries = api.QueriesApi(client)
    until(lambda: queries.aggregated_count("banner", var_from=begin, to=end), lambda count: count.click_count == 2)
    report = until(lambda: api.ReportsApi(client).get_report(begin, end, all_campaigns=True, dimensions="country"))
    assert [(row.country, row.spend.to_dict()) for row in report.rows] == [("US", money(2 * PRICE_MICROS).to_dict())], report

    check = api.BudgetCheck(campaign_id=spring, explain=True)
    until(lambda: budget.check_budget(check), lambda answer: answer.results[0].decision == "serve")
    lease = until(lambda: budget.draw_lease(api.LeaseRequest(campaign_id=spring, amount=money(10**7)), idempotency_key="1"))
    until(lambda: budget.settle_lease(lease.lease_id, api.LeaseSettlement(used=money(0))))

    for ask in [
        campaigns.list_campaigns,
        api.AdsApi(client).list_ads,
        api.AdvertisersApi(client).list_advertisers,
        api.InvoicesApi(client).list_invoices,
        budget.top_risk,
        queries.top_k,
        queries.short_popular_ads,
        operations.show_cluster,
        operations.show_hot_keys,
        lambda: operations.show_actors("banner"),
        operations.show_readiness,
        operations.list_billing_runs,
        lambda: budget.budget_status("spring"),
        lambda: campaigns.get_order("spring"),
        lambda: api.RestatementsApi(client).list_revisions("banner", begin),
    ]:
        until(ask)
    print(begin, end)


if __name__ == "__main__":
    main(*sys.argv[1:])
