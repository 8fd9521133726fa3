"""Three running nodes with their campaigns, the load that they get, and what they report about themselves."""

import argparse
import itertools
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from local_system import children, cpu_of_postgres, cpu_s, running_system

Figures = dict[str, float]

USERS = 1_000_000
HANG_S = 900
# They reach each of 16 groups.
CAMPAIGNS = 100
REQUEST_CLICKS = 500
ARCHIVED = "SELECT coalesce(sum(rows), 0) FROM billing.archive_manifest WHERE stream = '{}'"
HOLDER = "FROM pg_locks WHERE locktype = 'advisory' AND granted AND objsubid = 1 AND objid = {}"


class Case(NamedTuple):
    """What is measured. The generator shares the cores with the system, so all cases of a run get the same one."""

    program: str
    generator: str
    groups: int
    request_clicks: int

    def load_command(self, seed: int, clicks: int, rate: int, users: int = USERS) -> list[str]:
        shape = ["--ads=10000", f"--users={users}", f"--campaigns={CAMPAIGNS}", f"--groups={self.groups}"]
        # At full speed, small requests would measure the generator's wait for answers.
        pace = [
            f"--clicks={clicks}",
            f"--rate={rate}",
            f"--http-batch={self.request_clicks if rate else REQUEST_CLICKS}",
        ]
        return [
            self.generator,
            "load",
            *shape,
            *pace,
            f"--seed={seed}",
            f"--run-id=r{seed}",
            "--quiet",
            "--output=json",
        ]


class Reading(NamedTuple):
    """Seconds of the clock, and CPU-seconds."""

    wall: float
    nodes: float
    postgres: float
    kafka: float

    def since(self, earlier: "Reading") -> "Reading":
        return Reading(*(now - then for now, then in zip(self, earlier, strict=True)))


def executable(path: str) -> str:
    """The type of an argument that names a clicktally binary."""
    if not (os.path.isfile(path) and os.access(path, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{path} is not an executable file: name a clicktally binary")
    return os.path.abspath(path)


def output_of(*command: str) -> list[Any]:
    ran = subprocess.run(command, capture_output=True, text=True, check=False)
    if ran.returncode != 0:
        sys.exit(f"bench: {' '.join(command)} has failed: {ran.stdout}{ran.stderr}")
    return [json.loads(line) for line in ran.stdout.splitlines()]


def warn(text: str) -> None:
    print(f"bench: {text}", file=sys.stderr, flush=True)


def wait_until(what: str, is_done: Callable[[], bool], pause_s: float = 0.1) -> None:
    deadline = time.monotonic() + HANG_S
    while not is_done():
        if time.monotonic() > deadline:
            sys.exit(f"bench: waited {HANG_S} s in vain until {what}")
        time.sleep(pause_s)


class System:
    """Three running nodes with their Kafka and PostgreSQL."""

    def __init__(self, case: Case, data: Path, up: int, brokers: str, psql: "subprocess.Popen[str]") -> None:
        self.case, self.data, self.brokers, self.psql = case, data, brokers, psql
        commands = {pid: Path(f"/proc/{pid}/cmdline").read_text() for pid in children(up)}
        self.nodes = [pid for n in (1, 2, 3) for pid, command in commands.items() if f"node-{n}.toml" in command]
        self.kafka = next(pid for pid, command in commands.items() if "java" in command)
        ports = re.findall(r"http = (\d+)", (data / "layout.toml").read_text())
        self.urls = [f"http://127.0.0.1:{port}" for port in ports]
        self.seeds = itertools.count(1)
        self.terms_before_load = 0

    def metric(self, name: str) -> list[float]:
        """The sum over all labels, for each node."""
        pages = (self.http("/metrics", node=node) for node in range(len(self.urls)))
        return [sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)$", page, re.MULTILINE))) for page in pages]

    def sql(self, statements: str) -> str:
        """They must give exactly one row."""
        print(f"{statements};", file=self.psql.stdin, flush=True)
        return next(self.psql.stdout or iter([]), "").strip() or sys.exit(f"bench: no answer to {statements}")

    def http(self, path: str, method: str = "GET", body: object = None, node: int = 0, timeout_s: int = 60) -> str:
        request = urllib.request.Request(self.urls[node] + path, json.dumps(body).encode() if body else None)
        request.method = method
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=timeout_s) as answer:
            return str(answer.read().decode())

    def has_created(self, campaign: int, advertiser: int | str = "bench") -> bool:
        """A node answers 503 during an election."""
        budget, price = ({"amount_micros": micros, "currency": "USD"} for micros in (10**14, 100_000))
        terms = {"advertiser_id": advertiser, "budget": budget, "cost_per_click": price}
        try:
            self.http(f"/v1/campaigns/campaign_{campaign}", "PUT", terms)
        except urllib.error.HTTPError as error:
            if error.code != 503:
                raise
            return False
        return True

    def load(self, clicks: int, rate: int, *to: str) -> Any:
        return output_of(*self.case.load_command(next(self.seeds), clicks, rate), *to)[0]

    def fifth_of_fraud(self, rate: int, seconds: int) -> list[list[str]]:
        """The commands of two generators. The second one's users click eight times a second."""
        senders = [(rate * 4 // 5, USERS), (rate // 5, rate // 40)] if rate else []
        urls = [f"--url={url}" for url in self.urls]
        return [[*self.case.load_command(next(self.seeds), own * seconds, own, users), *urls] for own, users in senders]

    def read(self) -> Reading:
        return Reading(time.time(), sum(map(cpu_s, self.nodes)), cpu_of_postgres(self.data), cpu_s(self.kafka))

    def entries(self) -> int:
        return sum(group["applied_index"] for group in json.loads(self.http("/v1/cluster"))["groups"])

    def terms(self) -> int:
        return sum(map(int, re.findall(r'"term":(\d+)', self.http("/v1/cluster"))))

    def new_terms(self) -> int:
        return self.terms() - self.terms_before_load

    def are_leaders_spread(self) -> bool:
        """After the founding, one group is handed over every three seconds, each with a new term."""
        leaders = [group["leader"] for group in json.loads(self.http("/v1/cluster"))["groups"]]
        led = [leaders.count(node) for node in (1, 2, 3)]
        return None not in leaders and max(led) - min(led) <= 1

    def wait_until_counted(self) -> None:
        """Until every shard has counted all that was acknowledged before the call."""
        next_second = time.strftime("%FT%T", time.gmtime(time.time() + 1))
        complete_to = re.compile(r'"complete_to":"([^"]+)"')
        wait_until("all is counted", lambda: min(complete_to.findall(self.http("/v1/cluster"))) > next_second, 1)

    def peak_mib(self) -> float:
        statuses = "".join(Path(f"/proc/{pid}/status").read_text() for pid in self.nodes)
        return max(map(int, re.findall(r"VmHWM:\s+(\d+)", statuses))) / 1024

    def complete_before(self, time_sql: str) -> None:
        """Declares the reports complete up to a future time. The nodes would undo that as the work of a wrong clock."""
        self.sql(f"""
            CREATE FUNCTION reports.refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''benchmark''; END';
            CREATE TRIGGER no_rewind BEFORE UPDATE ON reports.complete_before
                FOR EACH ROW WHEN (NEW.minute < OLD.minute) EXECUTE FUNCTION reports.refuse();
            UPDATE reports.complete_before SET minute = greatest(minute, {time_sql}); SELECT 1""")

    def pause(self, lock: int) -> None:
        take = f"SELECT pg_try_advisory_lock({lock}), count(pg_terminate_backend(pid)) {HOLDER.format(lock)}"
        wait_until("a stage has paused", lambda: self.sql(take).startswith("t"))

    def resume(self, lock: int, is_done: str, pause_s: float = 0.1) -> Reading:
        """What the stage takes for its backlog."""
        self.sql(f"SELECT pg_advisory_unlock({lock})")
        wait_until("a stage has resumed", lambda: self.sql(f"SELECT count(*) {HOLDER.format(lock)}") != "0", 0.02)
        before = self.read()
        wait_until(is_done, lambda: self.sql(is_done) == "t", pause_s)
        return self.read().since(before)


@contextmanager
def started(case: Case, more_settings: str) -> Iterator[System]:
    # `load` would send half of its clicks to the Kafka that the environment names.
    os.environ.pop("CLICKTALLY_KAFKA", None)
    with tempfile.TemporaryDirectory(prefix="clicktally-system-") as folder:
        settings = Path(folder, "settings.toml")
        settings.write_text(f"{more_settings}[cluster]\ngroups = {case.groups}\n")
        with running_system(case.program, Path(folder), f"--settings={settings}") as (up, found):
            command = ["psql", "-qAtX", "--set=ON_ERROR_STOP=1", found["DATABASE_URL"]]
            with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as psql:
                system = System(case, Path(folder), up, found["CLICKTALLY_KAFKA"], psql)
                for number in range(1, CAMPAIGNS + 1):
                    wait_until("a campaign is created", partial(system.has_created, number))
                wait_until("the leaders are spread", system.are_leaders_spread, 1)
                yield system


def show(title: str, figures: Figures) -> Figures:
    print(f"\n{title}", *(f"{name:22}{figure:12.2f}" for name, figure in figures.items()), sep="\n", flush=True)
    return figures
