"""Serves a campaign until its budget is spent. Usage: ad_server.py URL CAMPAIGN"""

import json
import random
import sys
import time
import uuid
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen


def call(path: str, body: object = None) -> dict[str, Any]:
    """Retries are safe: the key, the event ids and the lease id stay the same."""
    data = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": "application/json", "Idempotency-Key": str(uuid.uuid4())}
    for _ in range(30):
        try:
            with urlopen(Request(sys.argv[1] + path, data, headers), timeout=5) as response:
                return dict(json.loads(response.read() or "{}"))
        except OSError as error:
            if isinstance(error, HTTPError) and error.code == 409:
                return {}  # The lease was refused.
            if isinstance(error, HTTPError) and error.code < 500:
                sys.exit(error.read().decode())
            time.sleep(1)
    sys.exit("clicktally is unreachable: serving nothing")


campaign = sys.argv[2]
while True:
    answer = call("/v1/budget/check", {"campaign_id": campaign})["results"][0]
    if answer["reason"] == "unknown_campaign":
        sys.exit(f"campaign {campaign} does not exist")
    price = answer["cost_per_click"]
    if price and answer["remaining"]["amount_micros"] < price["amount_micros"]:
        break
    permille = {"serve": 1000, "throttle": answer.get("serve_permille")}.get(answer["decision"]) or 0
    request = {"campaign_id": campaign, "amount": price, "life_s": 10}
    if random.randrange(1000) >= permille or not (lease := call("/v1/budget/leases", request)):
        time.sleep(0.2)
        continue
    # A real server shows the ad here. In this example every visitor clicks.
    click = {"event_id": str(uuid.uuid4()), "campaign_id": campaign, "ad_id": "ad_1", "timestamp": int(time.time())}
    call("/v1/clicks", click | {"impression_token": lease["lease_id"]})
    call(f"/v1/budget/leases/{lease['lease_id']}/settle", {"used": price})
    print(f"click for {price['amount_micros'] / 1e6:.2f} {price['currency']}")
print("stopped: the budget cannot pay for another click")
