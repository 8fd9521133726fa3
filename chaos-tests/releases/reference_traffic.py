"""The input of the reference day: catalogue, clicks, verdicts and conversions. It is the same at every call.

A change here changes the results, so record them again with the released binary.
"""

import base64
import hashlib
import hmac
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Any

from system import BROWSER

Json = dict[str, Any]

# A few clicks of the day before share budgets, paths and identities with the day.
EVE, DAY, END = "2024-03-04", "2024-03-05", "2024-03-06"
START_S = int(datetime.fromisoformat(DAY).replace(tzinfo=UTC).timestamp())
HOUR_S = 3_600
SOURCE = "web"
LINK_SECRET = bytes(range(32))
DENIED_USER = "denied"
USERS = 60
# The campaign 404 has no terms.
ADS = {
    "spring": ["shoes", "boots", "größe-42"],
    "7": ["70", "71"],
    "capped": ["hats", "caps"],
    "daily": ["tea"],
    "auction": ["lamps", "desks"],
    "404": ["lost"],
}


def money(micros: int, currency: str) -> Json:
    return {"amount_micros": micros, "currency": currency}


def catalogue() -> Iterator[tuple[str, Json]]:
    """The path and the body of each PUT."""
    for advertiser, country in (("acme", "DE"), ("20", "US")):
        address = {"street": "Main Street 1", "postal_code": "10115", "city": "Example", "country": country}
        yield f"/v1/advertisers/{advertiser}", {"name": f"Advertiser {advertiser}", "address": address}
    always = {"begins_at": "at_once", "ends_at": "never", "hours": "always", "pacing": "even"}
    # A zone without summer time: the release takes the offsets of a zone from the date of the request.
    daily = {**always, "time_zone": "Asia/Kolkata", "daily_budget": money(3_000_000, "USD")}
    for campaign, advertiser, currency, price, budget in (
        ("spring", "acme", "EUR", 333_333, 1_000_000_000),
        ("7", "acme", "USD", 120_000, 1_000_000_000),
        ("capped", "acme", "EUR", 500_000, 10_250_000),
        ("daily", "20", "USD", 250_000, 1_000_000_000),
        ("auction", "20", "USD", 900_000, 28_000_000),
    ):
        terms = {"cost_per_click": money(price, currency), "budget": money(budget, currency)}
        terms |= {"delivery": daily} if campaign == "daily" else {}
        names = {"advertiser_id": advertiser, "name": f"Campaign {campaign}"}
        yield f"/v1/campaigns/{campaign}", {**names, **terms, "effective_from": "2024-03-01T00:00:00Z"}


def draw(seed: str, below: int) -> int:
    """A hash, because Python promises no stable results for most of the module `random`."""
    return int.from_bytes(hashlib.sha256(seed.encode()).digest()[:8]) % below


def choose(seed: str, choices: Sequence[str]) -> str:
    return choices[draw(seed, len(choices))]


def unpadded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def click(event: str, second: int, campaign: str, user: str) -> Json:
    country, _, region = choose(f"place {user}", ["DE", "US-CA", "US-NY", ""]).partition("-")
    fields: Json = {
        "event_id": event,
        "timestamp": START_S + second,
        "campaign_id": campaign,
        "ad_id": choose(f"ad {event}", ADS[campaign]),
        "user_id": user,
        "ip_address": f"2001:db8:{draw(user, 1 << 16):x}::1",
        "user_agent": BROWSER,
        "country": country,
        "region": region,
        "device_type": "mobile" if country == "US" else "desktop",
        "ad_format": "video" if campaign == "spring" and draw(f"format {event}", 3) == 0 else "banner",
        "publisher": choose(f"publisher {user}", ["news", "games"]),
        "cost_per_click": choose(f"cost {event}", ["0.10", "0.35", ""]),
    }
    if campaign == "auction":
        # The highest price is above the campaign's maximum.
        micros = choose(f"price {event}", ["200000", "550000", "1500000"])
        signature = hmac.digest(LINK_SECRET, f"price1\n{micros}\n{campaign}\n{event}".encode(), "sha256")
        fields["impression_token"] = f"price1.{micros}.key.{unpadded(signature)}"
    return {name: value for name, value in fields.items() if value != ""}


def honest(name: str, count: int, minutes: Sequence[int]) -> list[Json]:
    """Clicks in few minutes, so that they share report rows."""

    def one(event: str) -> Json:
        second = minutes[draw(f"minute {event}", len(minutes))] * 60 + draw(f"second {event}", 60)
        campaign = "404" if draw(f"terms {event}", 50) == 0 else choose(f"campaign {event}", list(ADS)[:-1])
        return click(event, second, campaign, f"user-{draw(f'user {event}', USERS)}")

    return [one(f"{name}-{number}") for number in range(count)]


def first_clicks() -> Iterator[Json]:
    eve, day = honest("eve", 20, [-1]), honest("day", 240, [0, 600, 601, 1_439])
    yield from eve + day
    # Exact copies, copies that claim another time, and copies that claim another day.
    yield from day[:12]
    yield from ({**first, "timestamp": START_S + 11 * HOUR_S} for first in day[12:16] + eve[:3])
    yield from ({**robot, "user_agent": "Googlebot/2.1"} for robot in honest("robot", 10, [600]))
    yield from (click(f"listed-{n}", 10 * HOUR_S + n, "7", DENIED_USER) for n in range(3))
    yield from (click(f"burst-{n}", 10 * HOUR_S, "spring", "burster") for n in range(14))
    yield from (click(f"drain-{n}", 2 * n, "capped", "drainer") for n in range(25))
    yield from (click(f"drip-{n}", 12 * HOUR_S + 120 * n, "daily", "dripper") for n in range(23))
    yield from (click(f"judged-{n}", 9 * HOUR_S, "7", f"user-{n}") for n in range(4))


def late_clicks() -> Iterator[Json]:
    """They arrive after the day is invoiced. The campaign 7 gets none, so that its verdicts need a credit note."""
    yield from (late for late in honest("late", 25, [600, 900]) if late["campaign_id"] != "7")
    yield from honest("day", 3, [0, 600, 601, 1_439])
    yield from (click(f"late-burst-{n}", 15 * HOUR_S, "auction", "late-burster") for n in range(12))


def click_id(event: str) -> str:
    """The id of a click of the campaign 7, by the formula of docs/guides/sending-clicks.md."""
    identity = len(SOURCE).to_bytes(4, "little") + SOURCE.encode() + (7).to_bytes(8, "little") + event.encode()
    return str(int.from_bytes(hashlib.sha256(identity).digest()[:8]) | 1 << 63)


def late_verdicts() -> Iterator[Json]:
    judged = {"judged-0": "sivt", "judged-1": "sivt", "judged-2": "givt", "listed-0": "valid"}
    for first in first_clicks():
        if verdict := judged.get(first["event_id"]):
            named = {"click_id": click_id(first["event_id"]), "timestamp": first["timestamp"]}
            yield {**named, "verdict": verdict, "judge": "finance"}


def conversion(name: str, user: str) -> Json:
    return {
        "event_id": name,
        "timestamp": START_S + 10 * HOUR_S + draw(f"time {name}", 14 * HOUR_S),
        "advertiser_id": choose(f"advertiser {name}", ["acme", "20"]),
        "user_id": user,
        "goal": choose(f"goal {name}", ["purchase", "signup"]),
        "value": money(10_000 * (1 + draw(f"value {name}", 9_999)), choose(f"currency {name}", ["EUR", "USD"])),
    }


def first_conversions() -> Iterator[Json]:
    yield from (conversion(f"order-{n}", f"user-{n}") for n in [*range(30), 0])
    yield {**conversion("without-clicks", "stranger"), "advertiser_id": "acme"}
    yield {**conversion("of-fraud", "drainer"), "advertiser_id": "acme"}
    yield {**conversion("by-click", ""), "advertiser_id": "acme", "click_id": click_id("judged-3")}


def late_conversions() -> Iterator[Json]:
    yield conversion("late-order", "user-40")
    yield {**conversion("order-5", "user-5"), "retracted": True}
