"""Gives `clicktally up` the settings of the recommended profile, as a production cluster has them."""

import os
import subprocess
import tomllib
from pathlib import Path

PROFILE = Path(__file__).resolve().parent.parent / "node/src/config/profiles/0.3.toml"


def environment_of_up(program: str) -> dict[str, str]:
    """Sets each key by itself, because `up` overrides some of them, and an earlier release knows no profile.

    Such a release gets the keys that it has. The caller's environment overrides them."""
    known = tomllib.loads(subprocess.check_output([program, "config", "show"], text=True))
    settings = tomllib.loads(PROFILE.read_text())
    # A benchmark starts the runs that it measures.
    settings["nightly"]["schedule"] = ""
    return {
        f"CLICKTALLY_{section}__{key}".upper(): str(value).lower() if isinstance(value, bool) else str(value)
        for section, keys in settings.items()
        for key, value in keys.items()
        if key in known.get(section, {})
    } | dict(os.environ)
