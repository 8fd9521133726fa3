#!/usr/bin/env -S PYTHONDONTWRITEBYTECODE=1 python3
"""Brings back the installation of stored/COMMIT with a binary, and compares its answers with those of the release.

The database must be empty. A release without `backup` has left a SQL dump and its node's folder instead.
"""

import argparse
import json
import os
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import answers
from answers import Json
from system import Failure, System, Unavailable, environment, eventually, printed, until_equal

VERIFIER = Path(__file__).resolve().parents[2] / "billing/proof/verify_invoice.py"
# These releases had no `billing night`.
WITHOUT_NIGHT = ("e9eb842", "94ddde46", "8859a04f")
SIGNED = ("--by=operator", "--reason=a fixture")


def require_equal(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise Failure(f"{what}: expected {expected}, found {found}")


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def configure(system: System, settings: dict[str, str]) -> None:
    with system.config.open("a") as file:
        file.writelines(f"{key} = {value}\n" for key, value in settings.items())


def restore(system: System) -> None:
    """The defaults of the release may differ from ours. Any other warning is a failure."""
    printed = system.run("restore", f"--from={system.folder}/backup", *SIGNED, "--output=json", codes=(0, 2))
    restored = json.loads(printed)
    warnings = [warning for warning in restored["warnings"] if "differ from the backup's" not in warning]
    require_equal("warnings of the restore", warnings, [])
    configure(system, {"cluster.restore": json.dumps(restored["restore"])})


@contextmanager
def running(system: System) -> Iterator[None]:
    log = system.folder / "node.log"
    command = [system.program, "node", f"--config={system.config}"]
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output, env=environment()) as node:

        def answer() -> None:
            if node.poll() is not None:
                raise Failure("the node has ended")
            try:
                system.visit("/healthz")
            except OSError as error:
                raise Unavailable(f"the node does not answer: {error}") from None

        try:
            eventually(answer, Unavailable)
            yield
        except Failure as failure:
            raise Failure(f"{failure}\n{log.read_text()[-4_000:]}") from None
        finally:
            node.kill()


def check_schedule(system: System, has_night: bool) -> None:
    """An installation that was billed step by step may have left days open, so its schedule waits for a run by hand."""
    facts = """SELECT EXISTS (SELECT FROM billing.archive_manifest) AS has_clicks,
        EXISTS (SELECT FROM billing.night) AS has_night, at IS NULL AS waits FROM billing.schedule_start"""
    expected = {"has_clicks": "t", "has_night": "t" if has_night else "f", "waits": "f" if has_night else "t"}
    require_equal("the schedule", system.sql(facts), [expected])


def check_bills(system: System, expected: Json) -> None:
    require_equal("the books", answers.books(system), expected)
    system.run("billing", "run", "--day=all")
    require_equal("the books after a run", answers.books(system), expected)
    system.run("billing", "night")
    require_equal("the books after a nightly run", answers.books(system), expected)
    system.run("archive", "verify")


def check_proofs(system: System, stored: Path) -> None:
    """The line can be proven again, and today's signed tree contains that of the release's proof."""
    key, proof = (stored / "public-key.txt").read_text().strip(), system.folder / "proof.json"
    system.run("audit", "--invoice-line=CT-000001/1", f"--proof={proof}")
    found, expected = (printed(sys.executable, str(VERIFIER), str(file), key) for file in (proof, stored / proof.name))
    require_equal("the proven line", found, expected)
    system.run("audit", "consistency", f"--since={stored}/proof.json", f"--proof={system.folder}/since.json")


def check_urls(system: System, expected: Json) -> None:
    for url in expected["urls"]:
        keys = f"--keys={system.folder}/link-keys.toml"
        printed(system.program, "link", "check", system.url + url["path"], keys, f"--url={system.url}")
        status, next_hop = system.visit(url["path"])
        require_equal(url["path"], (status // 100, next_hop), (3 if url["next_hop"] else 2, url["next_hop"]))
    spent = expected["campaigns"]["17"]["stream_spend"]["amount_micros"] + sum(
        url["micros"] for url in expected["urls"]
    )
    until_equal("the spend", lambda: answers.campaigns(system)["17"]["stream_spend"]["amount_micros"], spent)


def lasting(campaigns: Json) -> Json:
    """A stopped campaign gets a new revision as soon as a node finds that its clicks have become free."""
    return {name: terms | ({} if terms["state"] == "active" else {"revision": 0}) for name, terms in campaigns.items()}


def reopen(system: System, stored: Path) -> None:
    expected, has_backup = json.loads((stored / "answers.json").read_text("utf-8")), (system.folder / "backup").exists()
    if has_backup:
        restore(system)
    else:
        printed(
            "psql", "--no-psqlrc", "--set=ON_ERROR_STOP=1", f"--file={system.folder}/database.sql", system.database_url
        )
        (system.folder / "node").rename(system.folder / "data/node-1")
    with running(system):
        until_equal("the campaigns", lambda: lasting(answers.campaigns(system)), lasting(expected["campaigns"]))
        if not has_backup:
            eventually(lambda: printed(system.program, "cluster", "adopt-log", *SIGNED, f"--url={system.url}"), Failure)
        until_equal("the status of /readyz", lambda: system.visit("/readyz")[0], 200)
        until_equal(
            "the counts", lambda: answers.counts(system, [*expected["counts"]], expected["span"]), expected["counts"]
        )
        check_schedule(system, has_night=stored.name not in WITHOUT_NIGHT)
        check_bills(system, expected["books"])
        if (stored / "proof.json").exists():
            check_proofs(system, stored)
        check_urls(system, expected)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit")
    parser.add_argument("program", help="a clicktally binary")
    parser.add_argument("--kafka", required=True, metavar="HOST:PORT")
    parser.add_argument("--database", required=True, metavar="URL")
    options = parser.parse_args()
    stored, address = answers.STORED / options.commit, free_address()
    with tempfile.TemporaryDirectory(prefix="clicktally-release-") as place:
        system = System(options.program, Path(place), f"http://{address}", options.database)
        printed("tar", "-xzf", f"{stored}/files.tar.gz", "-C", place)
        system.config.parent.mkdir()
        has_keys = (system.folder / "invoices.key").exists()
        settings = {key: value for key, value in answers.SETTINGS.items() if has_keys or "{folder}" not in value}
        configure(system, {key: value.format(folder=place) for key, value in settings.items()})
        places = {
            "node.data_dir": f"{place}/data/node-1",
            "node.http_listen": address,
            "node.peer_listen": free_address(),
            "archive.location": f"{place}/archive",
            "log.brokers": options.kafka,
            "log.topic_prefix": f"{options.commit}-{os.getpid()}.",
            "postgres.url": options.database,
        }
        configure(system, {key: json.dumps(value) for key, value in places.items()} | {"cluster.auto_finalize": "true"})
        reopen(system, stored)


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        sys.exit(f"what the release stored does not open whole: {failure}")
