"""What an installation answers about its data, in a form that is the same for every release."""

from pathlib import Path
from typing import Any

from system import System

Json = dict[str, Any]
STORED = Path(__file__).resolve().parent / "stored"
# The fixtures must never expire, and no result may depend on the time of day.
SETTINGS = {
    "capture.link_keys": '"{folder}/link-keys.toml"',
    "invoices.key_file": '"{folder}/invoices.key"',
    "invoices.seller_name": '"Example Ads"',
    "invoices.seller_country": '"US"',
    "nightly.schedule": '""',
    "reports.minutes_kept_days": "36500",
    "reports.sums_kept_days": "36500",
    "archive.flush_ms": "1000",
}
TERMS = ("name", "revision", "cost_per_click", "budget", "stream_clicks", "stream_spend")
DOCUMENTS = """SELECT invoice_id, kind, state, invoice.amount_micros AS total_micros, line, campaign_id, clicks,
    price_micros, invoice_line.amount_micros, unbilled_clicks
    FROM billing.invoice LEFT JOIN billing.invoice_line USING (invoice_id) ORDER BY invoice_id COLLATE "C", line"""
BALANCES = """SELECT account, advertiser_id, sum(amount_micros) AS micros FROM billing.ledger_entry
    GROUP BY 1, 2 ORDER BY account COLLATE "C", 2"""


def campaigns(system: System) -> Json:
    def terms(item: Json) -> Json:
        planned = [plan["cost_per_click"] for plan in item.get("planned", [])]
        daily = (item.get("delivery") or {}).get("daily_budget")
        more = {"state": item.get("state", "active"), "planned_prices": planned, "daily_budget": daily}
        return {field: item[field] for field in TERMS} | more

    return {str(item["campaign_id"]): terms(item) for item in system.json("GET", "/v1/campaigns")["items"]}


def counts(system: System, ads: list[str], span: str) -> dict[str, int]:
    return {ad: system.json("GET", f"/v1/ads/{ad}/aggregated_count?{span}")["click_count"] for ad in ads}


def outcomes(system: System) -> dict[str, int]:
    shards = system.json("GET", "/v1/cluster")["groups"][0]["shards"]
    names = ("read", "counted", "duplicate", "late", "invalid")
    return {name: sum(shard["outcomes"][name] for shard in shards) for name in names}


def books(system: System) -> Json:
    return {"documents": system.sql(DOCUMENTS), "balances": system.sql(BALANCES)}
