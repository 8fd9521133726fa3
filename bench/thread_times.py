"""The CPU time of the nodes' threads, by the kind of their work."""

import os
import threading
import time
from contextlib import suppress
from pathlib import Path

from local_system import cpu_s

# The kinds of threads by the start of their names.
KINDS = {"tokio": "pool", "raft": "apply", "log-fetch": "fetch", "archive-fetch": "fetch", "rdk:": "kafka_client"}
KINDS |= {"log-deliveries": "kafka_client", "postgres-relay": "relay", "raft-log": "other"}
# Tokio gives the workers of a runtime the name of its blocking threads, and starts them first.
WORKERS = {"pool": ("tasks", len(os.sched_getaffinity(0))), "apply": ("raft", 1)}
# A blocking thread ends after ten idle seconds, so a reading in this interval misses none of its time.
READ_EVERY_S = 3


class ThreadTimes:
    """Follows the threads of a node with at most eight groups, whose Raft has one worker."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.seen: dict[int, tuple[str, float]] = {}
        self.lock = threading.Lock()
        self.read()
        self.workers: dict[int, str] = {}
        for blocking, (kind, count) in WORKERS.items():
            threads = sorted(thread for thread, (named, _) in self.seen.items() if named == blocking)
            self.workers |= dict.fromkeys(threads[:count], kind)
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self) -> None:
        while Path(f"/proc/{self.pid}").exists():
            self.read()
            time.sleep(READ_EVERY_S)

    def read(self) -> None:
        with self.lock:
            for thread in Path(f"/proc/{self.pid}/task").glob("*"):
                with suppress(OSError):
                    name = (thread / "comm").read_text()
                    kind = KINDS.get(max((start for start in KINDS if name.startswith(start)), key=len, default=""))
                    nanos = int((thread / "schedstat").read_text().split()[0])
                    self.seen[int(thread.name)] = kind or "other", nanos / 1e9

    def by_kind(self) -> dict[str, float]:
        """CPU-seconds so far. The scorer's helpers live too briefly to be seen, so `pool` is all that is left."""
        self.read()
        seconds = dict.fromkeys([*KINDS.values(), "tasks", "raft"], 0.0)
        with self.lock:
            for thread, (kind, used_s) in self.seen.items():
                seconds[self.workers.get(thread, kind)] += used_s
        seconds["pool"] += cpu_s(self.pid) - sum(seconds.values())
        return seconds
