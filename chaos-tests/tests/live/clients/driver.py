"""Usage: driver.py KEY QUEUE_MAX URL…. Carries out one command of drivers.rs for each line, and prints its result."""

import json
import os
import sys

from clicktally import Client

reports = []
client = Client(sys.argv[3:], key=sys.argv[1], queue_max=int(sys.argv[2]), on_report=reports.append)
# A server forks after it has created and used its client.
client.may_serve("before-the-fork")
if child := os.fork():
    client.close()
    sys.exit(os.waitpid(child, 0)[1])
reports.clear()
CALLS = {
    "click": lambda fields: client.click(**fields),
    "conversion": lambda fields: client.conversion(**fields),
    "impressions": lambda fields: client.impressions(**fields),
    "may_serve": client.may_serve,
    "close": lambda _: client.close(300),
}
for line in sys.stdin:
    call, argument, times = json.loads(line)
    yes = sum(CALLS[call](argument) for _ in range(times))
    told = [vars(reports.pop(0)) for _ in range(len(reports))]
    print(json.dumps([yes, told]), flush=True)
