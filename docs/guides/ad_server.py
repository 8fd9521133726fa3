"""Shows a campaign's ad to simulated visitors until it may no longer. Usage: ad_server.py URL CAMPAIGN

If the cluster asks for a key, give an ad server's in CLICKTALLY_TOKEN.
"""

import os
import pathlib
import sys
import time

# Your own program needs no such line once the package is installed.
sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "api" / "client-python"))

from clicktally import Client

VISITOR_EVERY_S = 0.1
PATIENCE_S = 5

url, campaign = sys.argv[1:]
with Client(url, key=os.environ.get("CLICKTALLY_TOKEN")) as client:
    shown, last_shown = 0, time.monotonic()
    while time.monotonic() < last_shown + PATIENCE_S:
        time.sleep(VISITOR_EVERY_S)
        if not client.may_serve(campaign):
            continue
        # A real server puts the ad into its answer here.
        client.impressions("ad_1", campaign_id=campaign)
        shown, last_shown = shown + 1, time.monotonic()
        if shown % 10 == 1:
            # A real server does this where it redirects the visitor to the advertiser.
            client.click(ad_id="ad_1", campaign_id=campaign, user_id=f"visitor-{shown}")
            print("a visitor has clicked", flush=True)
print(f"stopped after {shown} impressions: the campaign may no longer be shown")
