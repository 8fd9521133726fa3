"""The client that an ad server keeps for as long as it runs."""

import atexit
import json
import math
import os
import re
import sys
import time
import uuid
from collections.abc import Sequence
from datetime import datetime
from types import TracebackType

from .budgets import Budgets
from .nodes import Cluster
from .report import Report, Reporter, Subject, guarded
from .sender import Item, Sender

FIRST_WAIT_S = 0.2
# No field of a click may be longer. A node cuts or drops such a value, but refuses a request that is too large.
TEXT_CHARS_MAX = 2_100
ITEM_BYTES_MAX = 100_000
HOUR_S = 3_600
# The name of a macro: `{name}`, `%%name%%`, `[longer]` or `__NAME__`.
MACRO = re.compile(
    r"(?=\{([\w.:-]{1,127})\}|%%([\w.:-]{1,127})%%|\[([\w.:-]{6,127})\]|__((?:(?!__)[A-Z_]){4,127})__)", re.ASCII
)
SUBJECTS: list[Subject] = ["click", "impressions", "conversion"]


class Client:
    """Safe to share between threads, and to create before a fork: each process has its own queues and threads.

    `url` names one node or several. `key` has the role `ad_server`. `queue_max` bounds each of the queues of clicks,
    impressions and conversions. `on_report` learns of every item that is refused, dropped or warned of, on any thread;
    without it, the logger `clicktally` does.
    """

    def __init__(
        self,
        url: str | Sequence[str],
        key: str | None = None,
        *,
        queue_max: int = 100_000,
        on_report: Reporter | None = None,
    ) -> None:
        self._cluster = Cluster.of([url] if isinstance(url, str) else list(url), key)
        if not isinstance(queue_max, int) or queue_max < 1:
            raise ValueError(f"queue_max must be a whole number above 0, not {queue_max!r}")
        self._queue_max, self._report = queue_max, guarded(on_report)
        self._by_process: dict[int, tuple[Budgets, dict[Subject, Sender]]] = {}
        atexit.register(self.close)

    def may_serve(self, campaign_id: str | int) -> bool:
        """Whether to show the campaign's ad now. It applies the throttle, and is False without a fresh answer.

        Only the first question about a campaign waits for a node, for at most 0.2 s and once a second. `prepare` avoids
        that.
        """
        return self._parts()[0].may_serve(str(campaign_id), FIRST_WAIT_S)

    def prepare(self, *campaign_ids: str | int | Sequence[str | int], timeout_s: float = 5.0) -> bool:
        """Waits for the first answers about these campaigns. Returns whether all have come."""
        lists = [[given] if isinstance(given, (str, int)) else given for given in campaign_ids]
        return self._parts()[0].prepare([str(campaign_id) for ids in lists for campaign_id in ids], timeout_s)

    def click(self, **fields: object) -> bool:
        """Queues a click with the fields of `POST /v1/clicks`. It never waits. False: it was reported instead."""
        # A node would name such a click by its place in the batch, which a split changes, so a retry could count twice.
        if holds_macro(fields.get("event_id")):
            detail = "event_id holds a macro, and gets a random id instead: let the ad server fill it in"
            self._report(Report("warned", "click", detail, dict(fields)))
            del fields["event_id"]
        return self._add("click", with_id_and_time(fields))

    def conversion(self, **fields: object) -> bool:
        """As `click`, with the fields of `POST /v1/conversions`."""
        return self._add("conversion", with_id_and_time(fields))

    def impressions(
        self, ad_id: str | int, *, campaign_id: str | int | None = None, publisher: str | None = None, count: int = 1
    ) -> bool:
        """Counts impressions in the present hour. Their sums are sent every 15 seconds."""
        hour_s = int(time.time()) // HOUR_S * HOUR_S
        fields = {"ad_id": ad_id, "campaign_id": campaign_id, "publisher": publisher or None, "timestamp": hour_s}
        if not isinstance(count, int) or count < 0:
            self._report(Report("refused", "impressions", f"count must be a whole number, not {count!r}", fields))
            return False
        return self._add("impressions", dict(fields), int(count))

    def close(self, timeout_s: float = 30.0) -> bool:
        """Sends what is queued. What is left after `timeout_s` is reported as dropped, and the result is then False."""
        (budgets, senders), until = self._parts(), time.monotonic() + timeout_s
        atexit.unregister(self.close)
        budgets.close()
        for sender in senders.values():
            sender.begin_closing()
        outcomes = [sender.finish_closing(until) for sender in senders.values()]
        return all(outcomes)

    def __enter__(self) -> "Client":  # noqa: PYI034, because Python 3.10 has no Self
        return self

    def __exit__(self, kind: type[BaseException] | None, _: BaseException | None, __: TracebackType | None) -> None:
        self.close()

    def _parts(self) -> tuple[Budgets, dict[Subject, Sender]]:
        """A child leaves the parts of its parent alone: their threads are gone, and their locks may be held."""
        if parts := self._by_process.get(os.getpid()):
            return parts
        # A worker of `multiprocessing` ends without the handlers of `atexit`.
        if workers := sys.modules.get("multiprocessing.util"):
            workers.Finalize(None, self.close, exitpriority=0)
        senders = {subject: Sender(self._cluster, subject, self._queue_max, self._report) for subject in SUBJECTS}
        return self._by_process.setdefault(os.getpid(), (Budgets(self._cluster, self._report), senders))

    def _add(self, subject: Subject, fields: dict[str, object], count: int | None = None) -> bool:
        cut = {name: sendable(value) for name, value in fields.items()}
        try:
            text = json.dumps(cut, separators=(",", ":"), allow_nan=False, default=written)
            if len(text) > ITEM_BYTES_MAX:
                raise ValueError(f"they have more than {ITEM_BYTES_MAX} bytes")
        except (TypeError, ValueError, RecursionError) as error:
            self._report(Report("refused", subject, f"its fields cannot be sent: {error}", fields))
            return False
        return self._parts()[1][subject].add(Item(text, count))


def holds_macro(event_id: object) -> bool:
    """As a node decides it. A real id in brackets has more digits, or is hexadecimal."""
    names = map("".join, MACRO.findall(written(event_id)[:TEXT_CHARS_MAX]))
    return any(re.search("(?i)[a-z]", name) and not re.search(r"(?i)(\d\D*){4}|^[\da-f-]{8,}$", name) for name in names)


def with_id_and_time(fields: dict[str, object]) -> dict[str, object]:
    # A retraction with a random id would take nothing back. Without one, a node refuses it.
    if fields.get("event_id") in (None, "") and not fields.get("retracted"):
        fields["event_id"] = str(uuid.uuid4())
    if fields.get("timestamp") in (None, "") and fields.get("click_timestamp") is None:
        fields["timestamp"] = datetime.now().astimezone()
    return fields


def sendable(value: object) -> object:
    """A value that JSON or a request cannot hold must not cost its click."""
    if isinstance(value, float) and not math.isfinite(value):
        return None
    return value[:TEXT_CHARS_MAX] if isinstance(value, str) else value


def written(value: object) -> str:
    """A time without a zone is local, as everywhere in Python. A node would take it for UTC."""
    if isinstance(value, bytes):
        return value[:TEXT_CHARS_MAX].decode(errors="replace")
    return value.astimezone().isoformat(timespec="milliseconds") if isinstance(value, datetime) else str(value)
