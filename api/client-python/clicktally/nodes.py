"""The nodes of a cluster, and which of them is asked next."""

import json
import random
import ssl
import time
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import SplitResult, urlsplit

FIRST_PAUSE_S = 0.05
PAUSE_S_MAX = 5.0
RETRY_AFTER_S_MAX = 60
# A single failure is usual when a node restarts, so it is not reported.
QUIET_FAILURES = 2


@dataclass(frozen=True)
class Answer:
    # 0 if there was no answer.
    status: int
    body: dict[str, Any]
    retry_after_s: int = 0


@dataclass(frozen=True)
class Cluster:
    urls: list[SplitResult]
    headers: dict[str, str]
    tls: ssl.SSLContext | None

    @staticmethod
    def of(urls: list[str], key: str | None) -> "Cluster":
        parts = [urlsplit(url.strip().rstrip("/")) for url in urls]
        if any("@" in url.netloc for url in parts):
            raise ValueError("a URL has a user or a password: leave it out, and give a key")
        if not parts or any(url.scheme not in ("http", "https") or not url.hostname or url.port == 0 for url in parts):
            raise ValueError(f"give the URL of at least one node, such as https://clicks.example, and not {urls}")
        key = (key or "").strip()
        if not all("!" <= letter <= "~" for letter in key):
            raise ValueError("the key has spaces or special letters: give it as `clicktally access create` shows it")
        headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {key}"} if key else {})
        has_tls = any(url.scheme == "https" for url in parts)
        return Cluster(parts, headers, ssl.create_default_context() if has_tls else None)


class Nodes:
    """Belongs to one thread. It stays with a node until that fails, and gives a failed node a pause."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._current = 0
        self._paused_until = [0.0] * len(cluster.urls)
        self.failures = 0
        self._reported_status: int | None = None

    def ready_at(self) -> float:
        """When the next node may be asked, on the monotonic clock."""
        return self._paused_until[self._current]

    def post(self, path: str, body: str, deadline_s: float, key: str | None = None) -> Answer:
        """Opens a connection for each request: a batch is rare enough, and no socket then outlives a fork."""
        url = self._cluster.urls[self._current]
        connection = (
            HTTPSConnection(url.hostname or "", url.port, timeout=deadline_s, context=self._cluster.tls)
            if url.scheme == "https"
            else HTTPConnection(url.hostname or "", url.port, timeout=deadline_s)
        )
        headers = self._cluster.headers | ({"Idempotency-Key": key} if key else {})
        try:
            connection.request("POST", url.path + path, body.encode(), headers)
            response = connection.getresponse()
            text = response.read()
        except (OSError, HTTPException, ValueError) as error:
            return Answer(0, {"detail": f"{url.hostname} did not answer: {error or type(error).__name__}"})
        finally:
            connection.close()
        try:
            fields = dict(json.loads(text))
        except (ValueError, TypeError):
            # The answer is that of a proxy.
            fields = {}
        wait = response.getheader("Retry-After", "")
        return Answer(response.status, fields, min(int(wait), RETRY_AFTER_S_MAX) if wait.isdecimal() else 0)

    def note_success(self) -> None:
        self.failures, self._reported_status = 0, None

    def note_failure(self, answer: Answer, pause_s_max: float = PAUSE_S_MAX) -> str | None:
        """Turns to another node. Returns what to report, once for each cause of an outage."""
        pause_s = min(FIRST_PAUSE_S * 2 ** min(self.failures, 10), pause_s_max) * random.uniform(0.5, 1)
        self._paused_until[self._current] = time.monotonic() + max(pause_s, answer.retry_after_s)
        self.failures += 1
        self.turn()
        is_quiet = self.failures <= QUIET_FAILURES and answer.status not in (401, 403)
        if is_quiet or (self._reported_status is not None and answer.status in (0, self._reported_status)):
            return None
        self._reported_status = answer.status
        return describe(answer)

    def turn(self) -> None:
        """Turns to the next node in order that has no pause, or else to the one whose pause ends first."""
        count, now = len(self._paused_until), time.monotonic()
        in_order = [(self._current + step) % count for step in range(1, count + 1)]
        self._current = min(in_order, key=lambda node: max(self._paused_until[node], now))


def describe(answer: Answer) -> str:
    detail = str(answer.body.get("detail", "it is no answer of clicktally"))
    return f"the answer is {answer.status}: {detail}" if answer.status else detail
