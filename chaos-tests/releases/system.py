"""One node, used only through subcommands, routes and SQL."""

import csv
import http.client
import json
import os
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

Result = TypeVar("Result")
Table = list[dict[str, str]]
# Bounds a hang only.
HANG_MAX_S = 600
BROWSER = "Mozilla/5.0 (X11; Linux x86_64; rv:120.0) Gecko/20100101 Firefox/120.0"


class Failure(Exception):
    """The system has refused a step."""


class Unavailable(Failure):
    """The step may succeed later."""


def table_of(text: str) -> Table:
    return list(csv.DictReader(text.removeprefix("\ufeff").splitlines()))


def eventually(step: Callable[[], Result], passing: type[Failure]) -> Result:
    deadline = time.monotonic() + HANG_MAX_S
    while True:
        try:
            return step()
        except passing:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def until_equal(what: str, find: Callable[[], object], expected: object) -> None:
    def compare() -> None:
        if (found := find()) != expected:
            raise Unavailable(f"{what}: expected {expected}, found {found}")

    eventually(compare, Unavailable)


def environment() -> dict[str, str]:
    """The caller's own settings must not change the results."""
    kept = {name: value for name, value in os.environ.items() if not (name.startswith("CLICKTALLY_") and "__" in name)}
    kept.pop("CLICKTALLY_URL", None)
    # The `up` of e9eb842 waits for a line that its node logs there.
    return {**kept, "CLICKTALLY_LOG": "warn,clicktally_node::cli=info", "PGTZ": "UTC", "PGCLIENTENCODING": "UTF8"}


def printed(*command: str, codes: Sequence[int] = (0,)) -> str:
    ran = subprocess.run(
        command, capture_output=True, encoding="utf-8", check=False, env=environment(), timeout=HANG_MAX_S
    )
    if ran.returncode not in codes:
        raise Failure(f"{' '.join(command)} exited with {ran.returncode}: {ran.stdout}{ran.stderr}")
    return ran.stdout


@dataclass
class System:
    program: str
    folder: Path
    url: str
    database_url: str

    @property
    def config(self) -> Path:
        return self.folder / "data/node-1.toml"

    def run(self, *arguments: str, codes: Sequence[int] = (0,)) -> str:
        return printed(self.program, *arguments, f"--config={self.config}", codes=codes)

    def sql(self, query: str) -> Table:
        return table_of(printed("psql", "--no-psqlrc", "--csv", "-c", query, self.database_url))

    def request(self, method: str, path: str, body: object = None) -> str:
        """Repeats the request while a busy node asks for that."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": "application/json"}, method=method)

        def send() -> str:
            try:
                with urllib.request.urlopen(request, timeout=HANG_MAX_S) as answer:
                    return str(answer.read().decode())
            except urllib.error.HTTPError as error:
                kind = Unavailable if error.code in (408, 429, 503) else Failure
                raise kind(f"{method} {path}: {error.read().decode()}") from None

        return eventually(send, Unavailable)

    def json(self, method: str, path: str, body: object = None) -> Any:
        return json.loads(self.request(method, path, body) or "null")

    def visit(self, path: str) -> tuple[int, str | None]:
        """The status and the next hop that a browser gets."""
        connection = http.client.HTTPConnection(self.url.removeprefix("http://"), timeout=HANG_MAX_S)
        with closing(connection):
            connection.request("GET", path, headers={"User-Agent": BROWSER})
            answer = connection.getresponse()
            return answer.status, answer.getheader("Location")


@contextmanager
def started(program: str, folder: Path, settings: str) -> Iterator[System]:
    """Runs the node, Kafka and PostgreSQL under `clicktally up`."""
    (folder / "settings.toml").write_text(settings)
    places = [f"--data-dir={folder}/data", f"--settings={folder}/settings.toml"]
    command = [program, "up", "--nodes=1", "--http-port=0", "--print-env", *places]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment()) as up:
        try:
            found: dict[str, str] = {}
            for line in up.stdout or []:
                name, _, found[name] = line.strip().partition("=")
                if name == "DATABASE_URL":
                    break
            else:
                raise Failure("`clicktally up` ended before it was ready")
            yield System(program, folder, found["CLICKTALLY_URL"], found["DATABASE_URL"])
        finally:
            up.terminate()
