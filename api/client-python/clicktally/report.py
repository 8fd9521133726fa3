"""What the client tells its program."""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal

Kind = Literal["refused", "dropped", "warned", "delayed"]
Subject = Literal["click", "impressions", "conversion", "check"]
LOG = logging.getLogger("clicktally")


@dataclass(frozen=True)
class Report:
    """`refused` and `dropped` items may not be counted. A `warned` item is stored, and `delayed` ones are retried."""

    kind: Kind
    subject: Subject
    detail: str
    # The fields as they were sent, with the event id. None if the report is about no single item.
    item: dict[str, Any] | None = None

    def __str__(self) -> str:
        """Has no personal field of the item."""
        name = "" if self.item is None else f" {self.item.get('event_id', self.item.get('ad_id'))!r}"
        return f"{self.subject}{name} {self.kind}: {self.detail}"


Reporter = Callable[[Report], object]


def guarded(on_report: Reporter | None) -> Reporter:
    """A fault of the program's own function must not stop a sender."""

    def tell(report: Report) -> None:
        if on_report is None:
            return LOG.warning("%s", report)
        try:
            on_report(report)
        except Exception:
            LOG.exception("on_report has failed for: %s", report)

    return tell
