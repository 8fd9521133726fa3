#!/usr/bin/env -S PYTHONDONTWRITEBYTECODE=1 python3
"""Uses a release for a minute, and saves what it has stored, issued and answered in stored/COMMIT.

The same work is done twice: once before the last Raft snapshot, and once after it. A step is left out if the release
lacks its route or subcommand. All keys are made for this run, and protect nothing.
"""

import argparse
import json
import re
import shutil
import sys
import tempfile
import time
import tomllib
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import answers
from answers import Json
from system import BROWSER, Failure, System, eventually, printed, started, until_equal

PAST_DAY = "2024-03-05"
PRICE_MICROS, SIGNED_MICROS = 250_000, 70_000
SHOP = "https://shop.example/shoes"
SIGNED = ("--by=finance", "--reason=a fixture")


def money(micros: int) -> Json:
    return {"amount_micros": micros, "currency": "USD"}


def terms(price_micros: int = PRICE_MICROS, budget_micros: int = 10**9, **more: object) -> Json:
    amounts = {"cost_per_click": money(price_micros), "budget": money(budget_micros)}
    return {"advertiser_id": 5, "name": "Frühling", **amounts, **more}


def time_in(seconds: int) -> str:
    return datetime.fromtimestamp(int(time.time()) + seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def clicks(name: str, count: int, campaign: str, ad: str, at_s: int, **more: object) -> list[Json]:
    def one(n: int) -> Json:
        sender = {"user_id": f"{name}-{n}", "ip_address": f"2001:db8:{n:x}::1", "user_agent": BROWSER}
        place = {"country": ("DE", "US")[n % 2], "device_type": "desktop"}
        ids = {"event_id": f"{name}-{n}", "campaign_id": campaign, "ad_id": ad}
        return {**ids, "timestamp": at_s, **sender, **place, **more}

    return [one(n) for n in range(count)]


class Release:
    def __init__(self, program: str, folder: Path) -> None:
        self.program, self.folder = program, folder
        self.sent: set[str] = set()

    def has(self, command: str, word: str) -> bool:
        """Whether the help of a subcommand names a further subcommand or an option."""
        text = printed(self.program, *command.split(), "--help", codes=(0, 1, 2))
        return bool(re.search(rf"(?m)^ +{word}\b", text))

    def settings(self, snapshot_every_entries: int) -> str:
        known = tomllib.loads(printed(self.program, "config", "show"))
        wanted = answers.SETTINGS | {"cluster.snapshot_every_entries": str(snapshot_every_entries)}
        lines = [
            f"{key} = {value}\n"
            for key, value in wanted.items()
            if key.split(".")[1] in known.get(key.split(".")[0], {})
        ]
        return "".join(lines).format(folder=self.folder)

    def link(self, *arguments: str) -> str:
        return printed(self.program, "link", *arguments, f"--keys={self.folder}/link-keys.toml").strip()

    def send(self, system: System, batch: list[Json]) -> list[str]:
        """Returns the ids of the clicks, once the stream has read them."""
        answer = system.json("POST", "/v1/clicks", batch)
        if answer.get("errors"):
            raise Failure(f"clicks were refused: {answer}")
        ids = [str(result["click_id"]) for result in answer["results"]]
        self.sent.update(ids)
        until_equal(
            "clicks", lambda: sum(answers.outcomes(system)[kind] for kind in ("counted", "invalid")), len(self.sent)
        )
        return ids


def count(release: Release, system: System, turn: int, at_s: int) -> None:
    """What every release does: campaigns, a new price, a spent budget, a robot and repeats."""
    plain, capped = f"{turn}7", f"{turn}8"
    system.request("POST", "/v1/campaigns", terms(campaign_id=plain, name="draft"))
    system.request("PUT", f"/v1/campaigns/{plain}", terms())
    system.request("POST", "/v1/campaigns", terms(budget_micros=4 * PRICE_MICROS, campaign_id=capped))
    release.send(system, clicks(plain, 20, plain, "3", at_s) + clicks(capped, 6, capped, "4", at_s))
    release.send(system, clicks(plain, 3, plain, "3", at_s))
    release.send(system, clicks(f"robot-{turn}", 2, plain, "3", at_s, user_agent="Googlebot/2.1"))


def manage(release: Release, system: System, turn: int, at_s: int) -> None:
    """String ids, ads, delivery, plans, leases, signed prices, verdicts, stops and conversions."""
    routes = system.json("GET", "/openapi.json")["paths"]
    if "/v1/budget/leases" not in routes:
        return
    name, ad = f"spring-{turn}", f"shoes-{turn}"
    path = f"/v1/campaigns/{name}"
    address = {"street": "Main Street 1", "postal_code": "12345", "city": "Example", "country": "US"}
    system.request("PUT", "/v1/advertisers/5", {"name": "Acme", "address": address})
    always = {"begins_at": "at_once", "ends_at": "never", "hours": "always", "pacing": "as_soon_as_possible"}
    delivery = {**always, "time_zone": "UTC", "daily_budget": money(10**8)}
    system.request("PUT", path, terms(delivery=delivery))
    system.request("PUT", f"/v1/ads/{ad}", {"campaign_id": name})

    wanted = {"campaign_id": name, "amount": money(10 * PRICE_MICROS)}
    lease = eventually(lambda: system.json("POST", "/v1/budget/leases", wanted), Failure)["lease_id"]
    release.send(system, clicks(f"leased-{turn}", 2, name, ad, at_s, impression_token=lease))
    system.request("POST", f"/v1/budget/leases/{lease}/settle", {"used": money(2 * PRICE_MICROS)})
    signed = clicks(f"signed-{turn}", 2, name, ad, at_s)
    for click in signed:
        event = (f"--campaign={name}", f"--event-id={click['event_id']}")
        click["impression_token"] = release.link("sign-price", str(SIGNED_MICROS / 10**6), *event)
    ids = release.send(system, signed + clicks(name, 8, name, ad, at_s))
    system.request(
        "POST", "/v1/verdicts", [{"click_id": one, "timestamp": at_s, "verdict": "sivt"} for one in ids[1:4]]
    )
    until_equal("credited clicks", lambda: system.json("GET", f"{path}/budget")["given_back_clicks"], 3)

    cancelled = time_in(86_400)
    system.request("PUT", path, terms(2 * PRICE_MICROS, effective_from=cancelled))
    system.request("DELETE", f"{path}/planned/{cancelled}")
    system.request("PUT", path, terms(budget_micros=2 * 10**9, delivery=delivery, effective_from=time_in(5)))
    until_equal("planned terms", lambda: system.json("GET", path)["planned"], [])
    system.request("PUT", path, terms(3 * PRICE_MICROS, effective_from="2999-01-01T00:00:00Z"))
    if "patch" in routes["/v1/campaigns/{campaign_id}"]:
        system.request("PATCH", path, {"name": "Spring"})
        system.request("PATCH", path, {"budget": money(3 * 10**9), "effective_from": "2999-02-01T00:00:00Z"})
    system.request("PUT", f"/v1/ads/{ad}", {"campaign_id": f"{turn}7"})
    if "/v1/campaigns/{campaign_id}/pause" in routes:
        for stop in (f"{path}/pause", f"{path}/resume", f"/v1/campaigns/{turn}8/{('pause', 'archive')[turn - 1]}"):
            system.request("POST", stop, {})
    if "/v1/conversions" in routes:
        order = {"event_id": f"order-{turn}", "timestamp": at_s + 1, "advertiser_id": 5, "click_id": ids[-1]}
        system.request("POST", "/v1/conversions", [order])


def import_past_day(release: Release, system: System, turn: int) -> None:
    """The day has a flood, which only some releases bill. The second import corrects a final day."""
    if turn == 1:
        system.request("PUT", "/v1/campaigns/past", terms(effective_from="2024-03-01T00:00:00Z"))
    at_s = int(datetime.fromisoformat(f"{PAST_DAY}T12:00:00Z").timestamp())
    flood = clicks(f"flood-{turn}", 40, "past", "hats", at_s, user_id="flooder", ip_address="2001:db8::f")
    log = release.folder / f"clicks-{turn}.jsonl"
    log.write_text("".join(json.dumps(one) + "\n" for one in clicks(f"past-{turn}", 10, "past", "hats", at_s) + flood))
    system.run("import", str(log), "--format=jsonl")
    if release.has("billing", "night"):
        eventually(lambda: system.run("billing", "night"), Failure)


def bill(release: Release, system: System, day: str) -> None:
    eventually(lambda: system.run("billing", "run", f"--day={day}"), Failure)
    system.run("billing", "reconcile", f"--day={day}", codes=(0, 2))
    # Today is not over.
    override = ("--override", *SIGNED) if release.has("billing finalize", "--override") else ()
    system.run("billing", "finalize", f"--day={day}", *override)


def invoice(release: Release, system: System, target: Path) -> None:
    """An invoice needs days that are over, so the clock of that one command is two days ahead."""
    today = time_in(0)[:10]
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    ahead = ("env", f"LD_PRELOAD={library}", "FAKETIME=+2d", "FAKETIME_DONT_FAKE_MONOTONIC=1")
    system.run("billing", "prove")
    printed(*ahead, release.program, "billing", "issue", f"--period={today}..{today}", f"--config={system.config}")
    system.run("audit", "--invoice-line=CT-000001/1", f"--proof={target}/proof.json")


def urls(release: Release, system: System) -> Iterator[Json]:
    """Nobody has followed them yet. `micros` is what a visit costs the campaign 17."""

    def issued(micros: int, next_hop: str | None, *arguments: str) -> Json:
        url = release.link(*arguments, f"--url={system.url}").split()[0]
        return {"path": url.removeprefix(system.url), "next_hop": next_hop, "micros": micros}

    make = ("make", "--campaign=17", "--ad=3", "--days=36500")
    yield issued(PRICE_MICROS, SHOP, *make, f"--to={SHOP}")
    yield issued(SIGNED_MICROS, SHOP, *make, f"--to={SHOP}", f"--price={SIGNED_MICROS / 10**6}")
    if release.has("link make", "--tracker"):
        yield issued(PRICE_MICROS, SHOP, *make, f"--to={SHOP}", "--tracker")
    if release.has("link make", "--impression"):
        yield issued(0, None, *make, "--impression")
    if release.has("link", "postback"):
        postback = issued(0, None, "postback", "--advertiser=5")
        yield postback | {"path": postback["path"] + "&event_id=order-3"}


def group(system: System) -> Json:
    return dict(system.json("GET", "/v1/cluster")["groups"][0])


def pack(folder: Path, target: Path) -> None:
    (folder / "data/node-1").rename(folder / "node")
    (folder / "data/archive").rename(folder / "archive")
    names = ("node", "archive", "backup", "database.sql", "link-keys.toml", "invoices.key")
    present = [name for name in names if (folder / name).exists()]
    printed("tar", "--owner=0", "--group=0", "--numeric-owner", "-C", str(folder), "-czf", str(target), *present)


def record(release: Release, target: Path) -> None:
    folder, at_s = release.folder, int(time.time()) - 90
    signs, backs_up = release.has("", "link"), release.has("", "backup")
    if signs:
        release.link("add-key")
        made = printed(release.program, "billing", "make-key", f"{folder}/invoices.key", "--name=clicktally.example")
        (target / "public-key.txt").write_text(re.findall(r"clicktally\.example\+\S+", made)[0] + "\n")

    def work(system: System, turn: int) -> None:
        count(release, system, turn, at_s)
        manage(release, system, turn, at_s)
        # Campaigns can be dated back since the release that brought backups.
        if backs_up:
            import_past_day(release, system, turn)
            bill(release, system, PAST_DAY)

    with started(release.program, folder, release.settings(snapshot_every_entries=20)) as system:
        work(system, 1)
        applied = group(system)["applied"]
        until_equal("a further snapshot", lambda: (group(system)["snapshot"] or 0) > applied, True)
    with started(release.program, folder, release.settings(snapshot_every_entries=1_000_000)) as system:
        work(system, 2)
        bill(release, system, time_in(0)[:10])
        if signs:
            invoice(release, system, target)
        if backs_up:
            eventually(lambda: system.run("backup", f"--to={folder}/backups", f"--url={system.url}"), Failure)
            next((folder / "backups").glob("2*")).rename(folder / "backup")
        else:
            printed("pg_dump", "--no-owner", "--no-privileges", f"--file={folder}/database.sql", system.database_url)
        span = f"from={at_s // 60 * 60}&to={at_s // 60 * 60 + 60}"
        ads = system.json("GET", "/v1/ads")["items"] if signs else []
        answered = {
            "outcomes": answers.outcomes(system),
            "campaigns": answers.campaigns(system),
            "ads": {ad["ad_id"]: ad["campaign_id"] for ad in ads},
            "span": span,
            "counts": answers.counts(system, ["3", "4", *(ad["ad_id"] for ad in ads)], span),
            "books": answers.books(system),
            "urls": list(urls(release, system)) if signs else [],
        }
    (target / "answers.json").write_text(json.dumps(answered, indent=1, ensure_ascii=False) + "\n", "utf-8")
    pack(folder, target / "files.tar.gz")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit")
    parser.add_argument("program", help="the binary of that commit")
    options = parser.parse_args()
    target = answers.STORED / options.commit
    if target.exists():
        sys.exit(f"{target} exists: a release is recorded once")
    with tempfile.TemporaryDirectory(prefix="clicktally-release-") as place:
        folder = Path(place)
        (folder / "fixture").mkdir()
        record(Release(options.program, folder), folder / "fixture")
        shutil.copytree(folder / "fixture", target)


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        sys.exit(f"the release was not recorded: {failure}")
