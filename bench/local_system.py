"""Starts `clicktally up` with its defaults, and reads the CPU time of its processes."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


def environment_of_up() -> dict[str, str]:
    """A benchmark starts the runs that it measures. The caller's environment overrides that."""
    return {"CLICKTALLY_NIGHTLY__SCHEDULE": ""} | dict(os.environ)


@contextmanager
def running_system(
    program: str, data: Path, *options: str, environment: dict[str, str] | None = None
) -> Iterator[tuple[int, dict[str, str]]]:
    """Gives the process id of `up`, and the variables that it prints."""
    command = [program, "up", f"--data-dir={data}", "--http-port=0", "--print-env", *options]
    environment = environment or environment_of_up()
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment) as up:
        try:
            found: dict[str, str] = {}
            while "DATABASE_URL" not in found:
                line = next(up.stdout or iter([]), "") or sys.exit(f"{program} up has not started")
                name, _, found[name] = line.strip().partition("=")
            yield up.pid, found
        finally:
            up.terminate()


def children(pid: int) -> list[int]:
    found = subprocess.run(["pgrep", "-P", str(pid)], capture_output=True, text=True, check=False)
    return [int(child) for child in found.stdout.split()]


def cpu_s(pid: int) -> float:
    """Includes the children that have ended. 0 for a process that has ended itself."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    except OSError:
        return 0
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def cpu_of_postgres(data: Path) -> float:
    """The seconds of the server and of all its sessions so far."""
    server = int(next(data.rglob("postmaster.pid")).read_text().split()[0])
    return sum(map(cpu_s, [server, *children(server)]))
