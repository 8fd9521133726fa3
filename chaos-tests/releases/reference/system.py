"""One node under `clicktally up`, used only through subcommands, routes and SQL."""

import csv
import json
import os
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

Result = TypeVar("Result")
Table = list[dict[str, str]]
# Bounds a hang only.
HANG_MAX_S = 600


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


def environment() -> dict[str, str]:
    """The caller's own settings must not change the results. Releases before 0.3.0 ignore the profile."""
    kept = {name: value for name, value in os.environ.items() if not (name.startswith("CLICKTALLY_") and "__" in name)}
    kept.pop("CLICKTALLY_URL", None)
    return {**kept, "CLICKTALLY_PROFILE": "0.3", "CLICKTALLY_LOG": "warn", "PGTZ": "UTC", "PGCLIENTENCODING": "UTF8"}


def printed(*command: str) -> str:
    ran = subprocess.run(
        command, capture_output=True, encoding="utf-8", check=False, env=environment(), timeout=HANG_MAX_S
    )
    if ran.returncode != 0:
        raise Failure(f"{' '.join(command)} exited with {ran.returncode}: {ran.stdout}{ran.stderr}")
    return ran.stdout


@dataclass
class System:
    program: str
    folder: Path
    url: str
    database_url: str

    def run(self, *arguments: str) -> str:
        return printed(self.program, *arguments, f"--config={self.folder}/data/node-1.toml")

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


@contextmanager
def started(program: str, folder: Path, settings: str) -> Iterator[System]:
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
