#!/usr/bin/env -S PYTHONDONTWRITEBYTECODE=1 python3
"""Bills the reference day with a binary, and records its results or compares them with the recorded ones.

The day is billed and invoiced, then gets late clicks, verdicts and conversions, and is billed and invoiced again.
Its clicks are imported, so they arrive at their event time and the leaves of proofs are the same on every date.
`check` ignores columns that the release did not have. The results are the release's, except for what edition 7 of the
billing policy changes: the amounts of the campaign `auction`, and the roots of the lines whose budget is spent.
"""

import argparse
import csv
import difflib
import io
import json
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

import reference_traffic as traffic
from reference_traffic import DAY, END, EVE, Json
from system import Failure, System, Table, Unavailable, eventually, printed, started, table_of

RECORDED = Path(__file__).resolve().parent / "reference/b11ca86d"
Results = Iterator[tuple[str, Table]]
SETTINGS = """
capture.link_keys = "{folder}/link-keys.toml"
fraud.mode = "enforce"
fraud.denied_user_files = ["{folder}/denied.txt"]
nightly.schedule = ""
# The day must never expire.
reports.minutes_kept_days = 36500
reports.sums_kept_days = 36500
[invoices]
key_file = "{folder}/invoices.key"
seller_name = "Example Ads GmbH"
seller_country = "DE"
seller_vat_id = "DE123456789"
vat_basis_points = 1900
"""
CAMPAIGN = "catalog.written(campaign_id) AS campaign"
# Left out: dates of issue, hashes of files, and revisions of terms, which are positions in the Raft log.
BILLS = f"""SELECT day, {CAMPAIGN}, currency, price_micros, is_signed, clicks, invalid_clicks, sophisticated_clicks,
    duplicates, billed_clicks, amount_micros, unbilled_cause FROM billing.batch_campaign_day"""
BOOKS = {
    "runs": """SELECT day, revision, state, unique_valid_clicks, invalid_clicks, duplicates, conflicts, collisions
        FROM billing.batch_run""",
    "daily_documents": f"""SELECT invoice_id, kind, state, invoice.amount_micros AS total_micros, line, {CAMPAIGN},
        clicks, price_micros, invoice_line.amount_micros, unbilled_clicks
        FROM billing.invoice LEFT JOIN billing.invoice_line USING (invoice_id)""",
    "ledger": """SELECT transaction_id, entry, account, catalog.written(advertiser_id) AS advertiser, currency,
        amount_micros FROM billing.ledger_entry""",
    "invoices": """SELECT number, kind, state, advertiser_id, currency, first_day, last_day, corrects, net, tax, payable
        FROM reports.bi_invoices""",
    "invoice_lines": """SELECT number, line, campaign_id, first_day, last_day, cause, billable_clicks, price_per_click,
        amount FROM reports.bi_invoice_lines""",
    "invoice_unbilled_clicks": f"""SELECT number, day, {CAMPAIGN}, price_micros, duplicates, general_invalid,
        sophisticated_invalid, given_away FROM billing.shown_clicks""",
    "fraud_rates": """SELECT begins::date AS day, dimension, name, reason, sum(clicks) AS clicks FROM reports.fraud_rate
        WHERE tier = 'nightly' AND enforced GROUP BY 1, 2, 3, 4""",
}
DAYS = f"from={EVE}&to={END}"


def bill(system: System, clicks: Iterable[Json], conversions: Iterable[Json], verdicts: Iterable[Json]) -> None:
    log = system.folder / "clicks.jsonl"
    log.write_text("".join(json.dumps(click) + "\n" for click in clicks))
    system.run("import", str(log), "--format=jsonl", f"--source={traffic.SOURCE}")
    for path, items in (("/v1/conversions", list(conversions)), ("/v1/verdicts", list(verdicts))):
        if items and (errors := json.loads(system.request("POST", path, items)).get("errors")):
            raise Failure(f"{path} refused items: {errors}")
    # A nightly run restates no day before a new cluster has reported how far its windows are final.
    eventually(lambda: system.run("recalc", f"--from={EVE}", f"--to={EVE}", "--dry-run"), Failure)
    system.run("billing", "night")
    system.run("billing", "issue", f"--period={DAY[:7]}")
    eventually(lambda: require_billed_amounts(system), Unavailable)


def require_billed_amounts(system: System) -> None:
    """Reports get them only once a background job has summed the days."""
    if any(row["billed_in_full"] != "true" for row in report(system, f"{DAYS}&granularity=day")):
        raise Unavailable("the reports lack billed amounts")


def route(system: System, path: str) -> Table:
    rows = table_of(system.request("GET", f"{path}&format=csv"))
    return [{name: cell for name, cell in row.items() if name != "revision"} for row in rows]


def report(system: System, parameters: str) -> Table:
    return route(system, f"/v1/reports?all_campaigns=true&{parameters}")


def attribution(system: System, parameters: str) -> Table:
    return [
        {"advertiser_id": advertiser, **row}
        for advertiser in ("acme", "20")
        for row in route(system, f"/v1/attribution?advertiser_id={advertiser}&{DAYS}&{parameters}")
    ]


def merkle_roots(system: System) -> Iterator[dict[str, str]]:
    """The signed root of the books, and the root of the clicks of each day of each invoice line."""
    names = ["day", "revision", "day_line", "campaign", "currency", "price_micros", "clicks", "clicks_before", "root"]
    for line in system.sql("SELECT number, line FROM reports.bi_invoice_lines WHERE amount <> 0"):
        proof = json.loads(system.request("GET", f"/v1/invoices/{line['number']}/lines/{line['line']}/proof"))
        size, root = proof["checkpoint"].splitlines()[1:3]
        for day in proof["days"]:
            record = dict(zip(names, day["record"].split("\t")[1:], strict=True))
            yield {**line, **record, "signed_leaves": size, "signed_root": root}


def results(system: System) -> Results:
    for path, body in traffic.catalogue():
        system.request("PUT", path, body)
    by_campaign = f"{DAYS}&granularity=day&dimensions=campaign"
    bill(system, traffic.first_clicks(), traffic.first_conversions(), [])
    yield "first_bills", system.sql(BILLS)
    yield "first_report_by_campaign", report(system, by_campaign)
    yield "first_attribution", attribution(system, "model=all")

    bill(system, traffic.late_clicks(), traffic.late_conversions(), traffic.late_verdicts())
    yield "bills", system.sql(BILLS)
    yield from ((name, system.sql(query)) for name, query in BOOKS.items())
    yield "merkle_roots", list(merkle_roots(system))
    yield "report_by_campaign", report(system, by_campaign)
    yield "report_by_ad_and_hour", report(system, f"{DAYS}&granularity=hour&dimensions=campaign,ad")
    everything = "campaign,ad,device_type,country,region,ad_format"
    yield "report_by_minute", report(system, f"{DAYS}&granularity=minute&dimensions={everything}")
    yield "report_in_berlin", report(system, f"{DAYS}&granularity=day&dimensions=campaign&time_zone=Europe/Berlin")
    yield "attribution", attribution(system, "model=all&dimensions=campaign,ad")
    yield "attribution_of_a_goal", attribution(system, "model=markov&goal=purchase")


def lines_of(table: Table, columns: list[str]) -> list[str]:
    text = io.StringIO()
    rows = sorted([row.get(column, "(no such column)") for column in columns] for row in table)
    csv.writer(text, lineterminator="\n").writerows([columns, *rows])
    return text.getvalue().splitlines(keepends=True)


def differences(found: dict[str, Table]) -> Iterator[str]:
    for name in sorted({*found, *(file.stem for file in RECORDED.glob("*.csv"))}):
        recorded = (RECORDED / f"{name}.csv").read_text("utf-8").splitlines(keepends=True)
        lines = lines_of(found.get(name, []), recorded[0].strip().split(","))
        yield from difflib.unified_diff(recorded, lines, f"{RECORDED.name}/{name}.csv", recorded[0].strip(), n=0)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=["record", "check"])
    parser.add_argument("program", help="a clicktally binary")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="clicktally-reference-") as place:
        folder = Path(place)
        (folder / "link-keys.toml").write_text(f'key = "{traffic.unpadded(traffic.LINK_SECRET)}"\n')
        (folder / "denied.txt").write_text(f"{traffic.DENIED_USER}\n")
        printed(options.program, "billing", "make-key", f"{folder}/invoices.key", "--name=clicktally.example")
        with started(options.program, folder, SETTINGS.format(folder=folder)) as system:
            found = dict(results(system))
    if options.action == "record":
        for name, table in found.items():
            (RECORDED / f"{name}.csv").write_text("".join(lines_of(table, list(table[0]))), "utf-8")
    differing = list(differences(found))
    sys.stderr.writelines(differing)
    return int(bool(differing))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failure as failure:
        sys.exit(f"the reference day was not billed: {failure}")
