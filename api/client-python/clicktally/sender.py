"""Sends one kind of item in batches, from a thread of its own.

A batch keeps its items and its id until a node has answered for it, so a retry counts once.
"""

import json
import threading
import time
import uuid
from collections import deque
from dataclasses import dataclass, field

from .nodes import Answer, Cluster, Nodes, describe
from .report import Kind, Report, Reporter, Subject
from .thread import started

# A request may have 1 MiB and 1,000 clicks.
BATCH_BYTES_MAX = 900_000
BATCH_ITEMS_MAX = 1_000
# Sums cannot always be split, so their batches are small enough for any proxy.
SUMS_BYTES_MAX = 100_000
QUEUE_BYTES_MAX = 64 << 20
# A node waits five seconds for Kafka.
DEADLINE_S = 15.0


@dataclass
class Item:
    # A JSON object in ASCII.
    text: str
    # Impressions with the same text are added up. None for a click or a conversion.
    count: int | None = None

    def json(self) -> str:
        return self.text if self.count is None else f'{self.text[:-1]},"count":{self.count}}}'


@dataclass
class Batch:
    items: list[Item]
    id: str = field(default_factory=lambda: str(uuid.uuid4()))
    # A request has failed, so a node may have stored it.
    is_in_doubt: bool = False


class Sender:
    def __init__(self, cluster: Cluster, subject: Subject, queue_max: int, report: Reporter) -> None:
        self._nodes, self._subject, self._queue_max, self._report = Nodes(cluster), subject, queue_max, report
        self._path = "/v1/impressions" if subject == "impressions" else f"/v1/{subject}s"
        self._linger_s = 15.0 if subject == "impressions" else 0.2
        self._changed = threading.Condition()
        self._waiting: deque[Item] = deque()
        self._sums: dict[str, Item] = {}
        self._batches: deque[Batch] = deque()
        # Both include the batches.
        self._items, self._bytes = 0, 0
        self._is_closed = False
        self._thread: threading.Thread | None = None

    def add(self, item: Item) -> bool:
        with self._changed:
            fault = self._queue(item)
        if fault:
            self._tell("dropped", fault, item)
        return not fault

    def _queue(self, item: Item) -> str | None:
        if self._is_closed:
            return "the client is closed"
        if known := self._sums.get(item.text):
            known.count = (known.count or 0) + (item.count or 0)
            return None
        if self._items >= self._queue_max or self._bytes + len(item.text) > QUEUE_BYTES_MAX:
            return f"the queue is full, with {self._items} items that no node has taken yet"
        self._waiting.append(item)
        if item.count is not None:
            self._sums[item.text] = item
        self._items, self._bytes = self._items + 1, self._bytes + len(item.text)
        self._thread = self._thread or started(self._run, self._subject)
        if len(self._waiting) == 1 or self._is_due():
            self._changed.notify_all()
        return None

    def begin_closing(self) -> None:
        with self._changed:
            self._is_closed = True
            self._thread = self._thread or (started(self._run, self._subject) if self._items else None)
            self._changed.notify_all()

    def finish_closing(self, until: float) -> bool:
        """Reports what is left at `until` as dropped. Returns whether nothing was."""
        with self._changed:
            self._changed.wait_for(lambda: self._items == 0, until - time.monotonic())
            left = [item for batch in self._batches for item in batch.items] + list(self._waiting)
            self._batches.clear()
            self._waiting.clear()
            self._items = 0
            self._changed.notify_all()
        for item in left:
            self._tell("dropped", "no node had confirmed it when the client closed", item)
        return not left

    def _is_due(self) -> bool:
        return self._is_closed or len(self._waiting) >= min(BATCH_ITEMS_MAX, (self._queue_max + 1) // 2)

    def _run(self) -> None:
        while batch := self._next_batch():
            items = f"[{','.join(item.json() for item in batch.items)}]"
            body = f'{{"batch_id":"{batch.id}","items":{items}}}' if self._subject == "impressions" else items
            rest = self._judge(batch, self._nodes.post(self._path, body, DEADLINE_S, batch.id))
            with self._changed:
                # Closing may have given the batch up meanwhile.
                if self._batches:
                    self._batches.popleft()
                    self._batches.extendleft(reversed(rest))
                    if not rest:
                        self._items -= len(batch.items)
                        self._bytes -= sum(len(item.text) for item in batch.items)
                        self._changed.notify_all()

    def _next_batch(self) -> Batch | None:
        """Waits until a batch may be sent. None once the client is closed and nothing is left."""
        with self._changed:
            if not self._batches:
                self._changed.wait_for(lambda: self._waiting or self._is_closed)
                self._changed.wait_for(self._is_due, self._linger_s)
                items: list[Item] = []
                size, size_max = 0, SUMS_BYTES_MAX if self._subject == "impressions" else BATCH_BYTES_MAX
                while self._waiting and len(items) < BATCH_ITEMS_MAX and size < size_max:
                    items.append(self._waiting.popleft())
                    self._sums.pop(items[-1].text, None)
                    size += len(items[-1].text)
                self._batches.extend([Batch(items)] if items else [])
            self._changed.wait_for(lambda: not self._batches, self._nodes.ready_at() - time.monotonic())
            return self._batches[0] if self._batches else None

    def _judge(self, batch: Batch, answer: Answer) -> list[Batch]:
        """Reports what the answer says of the items. Returns what must be sent again."""
        items, body = batch.items, answer.body
        is_stored = answer.status == 202 and "accepted" in body
        is_taken_before = answer.status == 409 and self._subject == "impressions" and "type" in body
        # Halves get new ids, so impressions that a node has stored would count again.
        is_too_large = answer.status == 413 and not (batch.is_in_doubt and self._subject == "impressions")
        # A 400 without a type is that of some other server.
        is_refused = answer.status == 400 and "type" in body
        if not (is_stored or is_taken_before or is_too_large or is_refused):
            batch.is_in_doubt = True
            if cause := self._nodes.note_failure(answer):
                self._tell("delayed", cause)
            return [batch]
        self._nodes.note_success()
        if is_taken_before:
            self._tell("warned", "a node has taken a batch before, but its answer was lost, and may have refused items")
        elif is_stored or len(body.get("errors", [])) == len(items):
            for error in body.get("errors", []):
                self._tell("refused", error["detail"], items[error["index"]])
            for result in body.get("results", []):
                if "warning" in result:
                    self._tell("warned", result["warning"], items[result["index"]])
            misspelt = [f"{given} is ignored: did you mean {meant}?" for given, meant in
                        body.get("misspelt_fields", {}).items()]
            for warning in body.get("warnings", []) + misspelt:
                self._tell("warned", warning)
        elif len(items) > 1:
            return [Batch(items[: len(items) // 2]), Batch(items[len(items) // 2 :])]
        else:
            self._tell("refused", describe(answer), items[0])
        return []

    def _tell(self, kind: Kind, detail: str, item: Item | None = None) -> None:
        self._report(Report(kind, self._subject, detail, json.loads(item.json()) if item else None))
