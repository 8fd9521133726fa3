"""Keeps fresh answers for the campaigns that the program asks about, from a thread of its own."""

import json
import random
import threading
import time
import unicodedata
from dataclasses import dataclass
from typing import Any

from .nodes import Cluster, Nodes
from .report import Report, Reporter
from .thread import started

# An answer lasts a second. So after a request that runs into its deadline, another node can still answer in time.
REFRESH_S = 0.4
DEADLINE_S = 0.5
CAMPAIGNS_PER_REQUEST = 1_000
CAMPAIGNS_MAX = 10_000
# While one request cannot name all campaigns, the unknown ones and those idle for so long are forgotten.
IDLE_S = 600.0
ID_BYTES_MAX = 64
# The share that is served without any node, for as long as the campaign's tolerance covers it.
UNREACHED_PERMILLE = 500


@dataclass(frozen=True)
class Decision:
    permille: int
    # Both are on the monotonic clock.
    valid_until: float
    grace_until: float
    reason: str


@dataclass
class Campaign:
    asked_at: float
    decision: Decision | None = None

    def is_worth_keeping(self, now: float) -> bool:
        return now < self.asked_at + IDLE_S and not (self.decision and self.decision.reason == "unknown_campaign")


class Budgets:
    def __init__(self, cluster: Cluster, report: Reporter) -> None:
        self._nodes, self._report = Nodes(cluster), report
        self._changed = threading.Condition()
        self._campaigns: dict[str, Campaign] = {}
        # The ids of the campaigns that no check has named yet.
        self._new: list[str] = []
        self._is_closed = False
        self._next_wait_at = 0.0
        self._thread: threading.Thread | None = None

    def may_serve(self, campaign_id: str, first_wait_s: float) -> bool:
        campaign = self._campaigns.get(campaign_id)
        if campaign is None or self._thread is None:
            # A request with many new candidates must not wait for each of them.
            may_wait = not self._nodes.failures and time.monotonic() >= self._next_wait_at
            self._next_wait_at = time.monotonic() + 1 if may_wait else self._next_wait_at
            self.prepare([campaign_id], first_wait_s if may_wait else 0)
            campaign = self._campaigns.get(campaign_id) or Campaign(0)
        campaign.asked_at = now = time.monotonic()
        decision = campaign.decision
        if decision is None or now >= decision.grace_until or self._is_closed:
            return False
        permille = decision.permille if now < decision.valid_until else min(decision.permille, UNREACHED_PERMILLE)
        return random.random() * 1000 < permille

    def prepare(self, campaign_ids: list[str], wait_s: float) -> bool:
        with self._changed:
            faults = [fault for campaign_id in campaign_ids if (fault := self._watch(campaign_id))]
            known = [self._campaigns[campaign_id] for campaign_id in campaign_ids if campaign_id in self._campaigns]
            is_ready = self._changed.wait_for(lambda: all(campaign.decision for campaign in known), wait_s)
        for fault in faults:
            self._report(Report("refused", "check", fault))
        return is_ready and not faults

    def _watch(self, campaign_id: str) -> str | None:
        has_control = any(unicodedata.category(letter) in ("Cc", "Cs") for letter in campaign_id[:ID_BYTES_MAX + 1])
        if has_control or not 1 <= len(campaign_id[:ID_BYTES_MAX + 1].encode()) <= ID_BYTES_MAX:
            return f"{campaign_id[:ID_BYTES_MAX]!r} is no campaign id: give 1 to 64 bytes without control characters"
        if self._is_closed:
            return "the client is closed"
        if campaign_id not in self._campaigns:
            if len(self._campaigns) >= CAMPAIGNS_MAX:
                return f"{campaign_id!r} is not served: a client follows at most {CAMPAIGNS_MAX} campaigns"
            self._campaigns[campaign_id] = Campaign(time.monotonic())
            self._new.append(campaign_id)
            self._changed.notify_all()
        self._thread = self._thread or started(self._run, "checks")
        return None

    def close(self) -> None:
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()

    def _run(self) -> None:
        refresh_at = 0.0
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._is_closed, self._nodes.ready_at() - time.monotonic())
                self._changed.wait_for(lambda: self._is_closed or self._new, refresh_at - time.monotonic())
                if self._is_closed:
                    return
                ids, self._new, now = self._new, [], time.monotonic()
                if now >= refresh_at:
                    if len(self._campaigns) > CAMPAIGNS_PER_REQUEST:
                        self._campaigns = {id: it for id, it in self._campaigns.items() if it.is_worth_keeping(now)}
                    ids, refresh_at = list(self._campaigns), now + REFRESH_S
            for first in range(0, len(ids), CAMPAIGNS_PER_REQUEST):
                if not self._ask(ids[first : first + CAMPAIGNS_PER_REQUEST]):
                    break

    def _ask(self, ids: list[str]) -> bool:
        asked_at = time.monotonic()
        answer = self._nodes.post("/v1/budget/check", json.dumps({"campaign_ids": ids}), DEADLINE_S)
        results = answer.body.get("results", [])
        if answer.status != 200 or len(results) != len(ids):
            if cause := self._nodes.note_failure(answer, REFRESH_S):
                self._report(Report("delayed", "check", f"no ads are served once the last answers end: {cause}"))
            return False
        self._nodes.note_success()
        decisions, unknown = [decision_of(result, asked_at) for result in results], []
        with self._changed:
            for id, decision in zip(ids, decisions, strict=True):
                campaign = self._campaigns[id]
                if decision.reason == "unknown_campaign" and campaign.decision is None:
                    unknown.append(id)
                campaign.decision = decision
            self._changed.notify_all()
        for id in unknown:
            self._report(Report("warned", "check", f"the campaign {id!r} does not exist, or the key does not list it"))
        # A node that allows nothing may be cut off from the others.
        if not any(decision.permille for decision in decisions):
            self._nodes.turn()
        return True


def decision_of(result: dict[str, Any], asked_at: float) -> Decision:
    permille = {"serve": 1000, "throttle": result.get("serve_permille", 0)}.get(result["decision"], 0)
    valid_until = asked_at + result["valid_for_ms"] / 1000
    return Decision(permille, valid_until, valid_until + result["grace_ms"] / 1000, result["reason"])
