#!/usr/bin/env python3
"""Usage: chaos-tests/test_programs.py [--program PROGRAM | --crate FOLDER | --no-services] [NAME…] [-- OPTION…]

Builds and runs only the test programs that have a test named like a NAME. The options go to those programs.
Without a NAME it runs all programs. The sources tell where a test is, so nothing is built to find out.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from test_needs import NEEDING, is_met

PROJECT = Path(__file__).resolve().parent.parent
CARGO = os.environ.get("CARGO", "cargo")
# All tests of these programs start services. In the others, such tests are in a module named `services`.
WITH_SERVICES = ("live", "nightly")
# A crate without unit tests has its tests in the program of the first folder here that holds it.
SHARED_PROGRAMS = {"billing/proof": "proof", "billing": "billing", "chaos-tests/": "simulation", "": "standalone"}
TEST_FUNCTION = re.compile(r"#\[(?:\w+::)?test\b.*\n(?:\s*#\[.*\n)*\s*(?:async )?fn (\w+)")
# The lists of `claims!` and `dying_at!`, whose tests no attribute marks.
LISTED_TEST = re.compile(r"^\s+(?:\w+::)?(\w+)(?:,| ?[:=].*)$", re.MULTILINE)
# The last line of a program, as Rust's harness and as `nightly` print it.
PASSED = re.compile(rb"^(?:test result: .* )?(\d+) (?:passed;|of \d+ claims hold)")


@dataclass(frozen=True)
class Program:
    name: str
    """Name of the integration program, or the folder of the crate for unit tests."""
    package: str
    sources: Path
    is_unit: bool

    def tests_named(self, name: str) -> list[str]:
        """May hold too many functions: each part of NAME need only be in the function or in a module of its file."""
        found = []
        for file in self.sources.rglob("*.rs"):
            text = file.read_text()
            functions = TEST_FUNCTION.findall(text)
            if re.search(r"^(const CLAIMS|dying_at!)", text, re.MULTILINE):
                functions += LISTED_TEST.findall(text) + re.findall(r"^mod (\w+_claims);", text, re.MULTILINE)
            modules = [*file.relative_to(self.sources).with_suffix("").parts, *re.findall(r"mod (\w+) \{", text)]
            parts = [part for part in name.split("::") if not any(part in module for module in modules)]
            if all(any(part in function for function in functions) for part in parts):
                found += [function for function in functions if not parts or parts[-1] in function]
        return found


def all_programs() -> list[Program]:
    command = [CARGO, "metadata", "--no-deps", "--format-version", "1"]
    programs = []
    for package in json.loads(subprocess.check_output(command, cwd=PROJECT))["packages"]:
        folder = str(Path(package["manifest_path"]).parent.relative_to(PROJECT))
        for target in (target for target in package["targets"] if target["test"]):
            is_unit = target["kind"] != ["test"]
            sources = Path(target["src_path"]).resolve().parent
            programs.append(Program(folder if is_unit else target["name"], package["name"], sources, is_unit))
    return programs


def of_crate(programs: list[Program], folder: str) -> list[Program]:
    folder = os.path.relpath(PROJECT / folder, PROJECT)
    if folder.startswith(".") or not (PROJECT / folder / "Cargo.toml").is_file():
        sys.exit(f"CRATE must be the folder of a crate, such as api, and {folder} is not")
    shared = next(name for start, name in SHARED_PROGRAMS.items() if folder.startswith(start))
    own = [program for program in programs if program.is_unit and program.name == folder]
    if not own:
        print(f"{folder} has its tests in the program {shared}, beside those of other crates", flush=True)
    return own or [program for program in programs if not program.is_unit and program.name == shared]


def with_tests_named(names: list[str], chosen: list[Program], known: list[Program]) -> list[Program]:
    found = {name: [program for program in chosen if program.tests_named(name)] for name in names}
    for name in (name for name in names if not found[name]):
        others = " and ".join(program.name for program in known if program.tests_named(name))
        remark = f" in the chosen programs, but in {others}: run `make test NAME={name}`" if others else ""
        sys.exit(f"no test is named like {name}{remark}")
    return [program for program in chosen if any(program in found[name] for name in names)]


def commands(programs: list[Program]) -> list[list[str]]:
    """Both commands give each library the features that the whole workspace does, so none is built again."""
    # chaos-tests/features explains its package. `--workspace --lib` would also test the crates that opt out.
    units = [f"--package={program.package}" for program in programs if program.is_unit]
    others = [f"--test={program.name}" for program in programs if not program.is_unit]
    selections = [units and [*units, "--package=clicktally-features", "--lib"], others and ["--workspace", *others]]
    return [[CARGO, "test", "--locked", "--no-fail-fast", *selection] for selection in selections if selection]


def run_tests(runs: list[list[str]], arguments: list[str]) -> tuple[bool, int]:
    """Tells whether all tests passed, and how many did."""
    colour = ["--color=always"] if sys.stdout.isatty() else []
    has_failed, passed = False, 0
    for run in runs:
        with subprocess.Popen([*run, "--", *colour, *arguments], cwd=PROJECT, stdout=subprocess.PIPE) as program:
            for line in program.stdout or []:
                sys.stdout.buffer.write(line)
                sys.stdout.buffer.flush()
                passed += sum(map(int, PASSED.findall(line)))
        has_failed |= program.returncode != 0
    return not has_failed, passed


def run_needy_tests(programs: list[Program], names: list[str]) -> tuple[bool, int]:
    """Runs the ignored tests whose need this machine meets. Counts the others too, since it has said why they rest."""
    needy = {
        test: program
        for program in programs
        for name in names or [NEEDING]
        for test in program.tests_named(name)
        if NEEDING in test
    }
    runnable = [test for test in needy if is_met(test.rpartition(NEEDING)[2])]
    for test in needy:
        print("needs are met:" if test in runnable else "stays ignored on this machine:", test, flush=True)
    runs = commands([program for program in programs if any(needy[test] == program for test in runnable)])
    return run_tests(runs, [*runnable, "--ignored"])[0], len(needy)


def main() -> int:
    words = [*sys.argv[1:], "--"]
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--program")
    parser.add_argument("--crate")
    parser.add_argument("--no-services", action="store_true")
    parser.add_argument("--needs", action="store_true", help="also runs the tests of test_needs.py")
    parser.add_argument("--next-tier", dest="tier", help="the target to name if a NAME matches only its tests")
    parser.add_argument("names", nargs="*")
    asked = parser.parse_args(words[: words.index("--")])
    names, options = " ".join(asked.names).split(), words[words.index("--") + 1 : -1]

    if not shutil.which(CARGO):
        sys.exit(f"{CARGO} is not on the PATH: install Rust with rustup")
    programs = known = all_programs()
    if asked.crate:
        programs = of_crate(programs, asked.crate)
    if asked.program:
        programs = [program for program in programs if program.name == asked.program]
        if not programs:
            sys.exit(f"{asked.program} is no test program; these are: {', '.join(program.name for program in known)}")
    if asked.no_services:
        programs = [program for program in programs if program.name not in WITH_SERVICES]
        options.append("--skip=services::")
    # This ignored test rewrites what other tests compare with, so only its own command runs it.
    options.append("--skip=write_the_golden_file")
    if names:
        programs = with_tests_named(names, programs, known)
    # One command keeps all cores busy while it builds.
    whole = [[CARGO, "test", "--locked", "--no-fail-fast", "--workspace", "--tests"]]
    runs = whole if programs == known else commands(programs)
    results = [run_tests(runs, [*names, *options])]
    if asked.needs:
        results.append(run_needy_tests(programs, names))
    if not all(has_passed for has_passed, _ in results):
        return 1
    if asked.tier and names and not any(count for _, count in results):
        sys.exit(f"no test named like {' or '.join(names)} has run: check the name, or try `make {asked.tier}`")
    return 0


if __name__ == "__main__":
    # A test that is interrupted or killed cannot remove its own folders.
    with tempfile.TemporaryDirectory(prefix="clicktally-", ignore_cleanup_errors=True) as scratch:
        # As root, PostgreSQL runs as another user.
        os.chmod(scratch, 0o1777)
        os.environ["TMPDIR"] = scratch
        try:
            sys.exit(main())
        except KeyboardInterrupt:
            sys.exit("interrupted")
