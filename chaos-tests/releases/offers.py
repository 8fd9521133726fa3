#!/usr/bin/env python3
"""Lists what a build offers to programs, one fact a line, and checks that it still offers what the last release did.

`list` prints the facts of a tree; save them as COMMIT.txt beside this file when a commit is released. `check` fails if
a released fact is gone or has changed, or if something that was optional is required, unless that fact is a line of the
file `withdrawn`. `--program` selects the facts that need no service, and `--url` with `--database` those of a running
cluster.
"""

import argparse
import json
import re
import subprocess
import sys
import tomllib
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
Facts = Iterator[str]
Json = dict[str, Any]
# A fact "SUBJECT needs X" is a demand on callers: it may go, but a released subject must get no new one.
NEEDS = " needs "
LIVE_KINDS = ("series ", "column ")
COLUMNS = """SELECT format('column %s.%s.%s: %s', nspname, relname, attname, format_type(atttypid, atttypmod))
    FROM pg_attribute JOIN pg_class ON pg_class.oid = attrelid JOIN pg_namespace ON pg_namespace.oid = relnamespace
    WHERE nspname IN ('reports', 'billing', 'catalog', 'audit') AND relkind IN ('r', 'p', 'v') AND NOT relispartition
        AND attnum > 0 AND NOT attisdropped"""


def printed(*command: str) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def type_of(schema: Json) -> str:
    if "$ref" in schema:
        return str(schema["$ref"]).rsplit("/", 1)[-1]
    for keyword, sign in (("oneOf", " | "), ("anyOf", " | "), ("allOf", " & ")):
        if keyword in schema:
            return sign.join(sorted({type_of(part) for part in schema[keyword]}))
    kinds = schema.get("type", "any")
    name = " | ".join(sorted(kinds)) if isinstance(kinds, list) else str(kinds)
    inner = schema.get("items") or schema.get("additionalProperties")
    return f"{name} of {type_of(inner)}" if isinstance(inner, dict) else name


def schema_facts(subject: str, schema: Json, is_sent: bool, is_answered: bool) -> Facts:
    yield from (f"{subject} may be {value}" for value in schema.get("enum", []))
    for name, field in schema.get("properties", {}).items():
        yield f"{subject}.{name}: {type_of(field)}"
        yield from schema_facts(f"{subject}.{name}", field, is_sent, is_answered)
    for name in schema.get("required", []):
        if is_sent:
            yield f"{subject}{NEEDS}{name}"
        if is_answered:
            yield f"{subject} always has {name}"
    for part in [*schema.get("oneOf", []), *schema.get("anyOf", []), *schema.get("allOf", []), schema.get("items")]:
        if isinstance(part, dict):
            yield from schema_facts(subject, part, is_sent, is_answered)


def reached(start: list[Any], schemas: Json) -> set[str]:
    """The names of the schemas that these parts of the document refer to, directly or not."""
    names: set[str] = set()
    while start:
        new = set(re.findall(r'"#/components/schemas/([^"]+)"', json.dumps(start))) - names
        names |= new
        start = [schemas[name] for name in new]
    return names


def http_facts(document: Json) -> Facts:
    operations = {
        f"route {method.upper()} {path}": operation
        for path, methods in document["paths"].items()
        for method, operation in methods.items()
    }
    for route, operation in operations.items():
        yield f"{route}: {operation['operationId']}"
        for parameter in operation.get("parameters", []):
            yield f"{route} {parameter['in']} {parameter['name']}: {type_of(parameter['schema'])}"
            if parameter.get("required"):
                yield f"{route}{NEEDS}{parameter['name']}"
        bodies = {"request": operation.get("requestBody", {}), **operation["responses"]}
        for place, body in bodies.items():
            for media, content in body.get("content", {}).items():
                if place == "request" or int(place) < 400:
                    schema = content.get("schema", {})
                    yield f"{route} {place} {media}: {type_of(schema)}"
                    yield from schema_facts(f"{route} {place} {media}", schema, place == "request", place != "request")
    schemas = document["components"]["schemas"]
    sent = reached([operation.get("requestBody") for operation in operations.values()], schemas)
    answered = reached([operation["responses"] for operation in operations.values()], schemas)
    for name, schema in schemas.items():
        yield f"schema {name}: {type_of(schema)}"
        yield from schema_facts(f"schema {name}", schema, name in sent, name in answered)


def command_facts(program: str, words: list[str]) -> Facts:
    subject = " ".join(["command clicktally", *words])
    text = printed(program, *words, "-h")
    usage = re.findall(r"(?m)^Usage: .*", text)[0]
    places = re.findall(r"[<\[][A-Z_]+[>\]]", re.sub(r"\[OPTIONS\]|--[\w-]+ <\w+>|<-.*?>>?", "", usage))
    yield f"{subject}: exists"
    yield from (f"{subject} takes argument {number}" for number in range(1, len(places) + 1))
    yield from (f"{subject}{NEEDS}argument {number}" for number, place in enumerate(places, 1) if place[0] == "<")
    yield from (f"{subject}{NEEDS}{option}" for option in re.findall(r" (--[\w-]+)", usage))
    options = re.findall(r"(?ms)^ {2,6}(?:(-\w), )?(--[\w-]+)( [<\[])?(.*?)(?=^ {2,6}-|^\S|\Z)", text)
    for short, option, value, meaning in options:
        if option not in ("--help", "--version") and not (words and option == "--output"):
            yield from (f"{subject} {name}: {'value' if value else 'flag'}" for name in (short, option) if name)
            for choices in re.findall(r"\[possible\s+values:\s+(.*?)\]", meaning, re.DOTALL):
                yield from (f"{subject} {option} may be {choice.strip()}" for choice in choices.split(","))
            yield from (f"{subject} {option} reads {name}" for name in re.findall(r"\[env:\s+(\w+)", meaning))
    listed = text.partition("\nCommands:\n")[2].partition("\n\n")[0]
    if not words and not listed:
        listed = text  # The subcommands are grouped by task.
    for subcommand in re.findall(r"(?m)^  ([a-z][\w-]*)", listed):
        if subcommand != "help":
            yield from command_facts(program, [*words, subcommand])


def static_facts(tree: Path, program: str) -> Facts:
    yield from http_facts(json.loads((tree / "docs/openapi.json").read_text()))
    yield from command_facts(program, [])
    for section, keys in tomllib.loads(printed(program, "config", "show")).items():
        yield f"key {section}: {type(keys).__name__}"
        if isinstance(keys, dict):
            yield from (f"key {section}.{key}: {type(value).__name__}" for key, value in keys.items())
    yield from (f"make {name}" for name in re.findall(r"(?m)^([a-z-]+):.*## ", (tree / "Makefile").read_text()))
    for crate in ("proto", "raft-store", "billing", "api", "node"):
        for file in (tree / crate).glob("**/src/**/*.rs"):
            # The names in billing/database are those of PostgreSQL's channels.
            is_left_out = "tests" in str(file.relative_to(tree)) or file.is_relative_to(tree / "billing/database")
            code = "" if is_left_out else file.read_text().partition("#[cfg(test)]\nmod tests {")[0]
            yield from (f"metric {name}" for name in re.findall(r'"(clicktally_[a-z0-9_]+)"', code))
    topics = re.findall(r'pub const \w+: &str = "(\w+)";', (tree / "proto/src/click_log.rs").read_text())
    yield from (f"topic {name}" for name in topics)


def live_facts(url: str, database: str) -> Facts:
    with urllib.request.urlopen(f"{url}/metrics", timeout=60) as answer:
        page = answer.read().decode()
    for name, kind in re.findall(r"(?m)^# TYPE (clicktally_\w+) (\w+)", page):
        yield f"series {name}: {kind}"
        for labels in re.findall(rf"(?m)^{name}(?:_count)?\{{(.*)\}}", page):
            yield from (f"series {name}: label {label}" for label in re.findall(r'(\w+)="', labels))
    yield from printed("psql", "--no-psqlrc", "-At", "-c", COLUMNS, database).splitlines()


def breaks(released: set[str], offered: set[str], withdrawn: set[str]) -> list[str]:
    subjects, shown = ({fact.partition(": ")[0] for fact in facts} for facts in (released, offered))
    gone = {fact for fact in released - offered - withdrawn if NEEDS not in fact}
    # Some metrics have no series before their first event. The facts "metric NAME" guard their names.
    gone = {fact for fact in gone if not fact.startswith("series ") or fact.partition(": ")[0] in shown}
    added = offered - released - withdrawn
    demanded = {fact for fact in added if NEEDS in fact and fact.partition(NEEDS)[0] in subjects}
    return sorted([f"gone or changed: {fact}" for fact in gone] + [f"newly required: {fact}" for fact in demanded])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=["list", "check"])
    parser.add_argument("--tree", type=Path, default=HERE.parent.parent, help="the sources that the program is of")
    parser.add_argument("--releases", type=Path, default=HERE, help="the folder with the list of the release")
    parser.add_argument("--program", help="a clicktally binary")
    parser.add_argument("--url", help="a running node")
    parser.add_argument("--database", help="the URL of its PostgreSQL")
    options = parser.parse_args()
    if bool(options.url) != bool(options.database) or not (options.program or options.url):
        parser.error("give --program, or --url with --database, or all three")
    offered = set(static_facts(options.tree, options.program) if options.program else [])
    offered |= set(live_facts(options.url, options.database) if options.url else [])
    if options.action == "list":
        print("\n".join(sorted(offered)))
        return 0
    releases = sorted(options.releases.glob("*.txt"))
    found = [] if releases else [f"{options.releases} has no list of a release"]
    withdrawn = set((options.releases / "withdrawn").read_text().splitlines())
    for release in releases:
        facts = release.read_text().splitlines()
        released = {fact for fact in facts if (options.url if fact.startswith(LIVE_KINDS) else options.program)}
        found += [f"{release.stem}: {fault}" for fault in breaks(released, offered, withdrawn)]
    for fault in found:
        print(fault, file=sys.stderr)
    return int(bool(found))


if __name__ == "__main__":
    sys.exit(main())
