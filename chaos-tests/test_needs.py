"""What a test may need of the machine: public data, or a privilege.

Such a test is marked `#[ignore = "needs …"]`, and its name ends in `_needing_NEED`. `make test` decides at run time
whether to run it, so no build depends on the machine or on the place of the clone.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

NEEDING = "_needing_"
DATA = Path(__file__).resolve().parent.parent.parent / "shared/data"
FOLDERS = {"agents_data": "agents", "merkle_data": "merkle", "nab_data": "nab", "ranges_data": "datacenter-ranges"}
# Each command tries the privilege on the empty folder $0.
PROBES = {"chown": 'touch "$0/file" && chown 901:902 "$0/file"', "tmpfs": 'mount -t tmpfs tmpfs "$0" && umount "$0"'}


def is_met(need: str) -> bool:
    if need in FOLDERS:
        return (DATA / FOLDERS[need]).is_dir()
    if need not in PROBES:
        sys.exit(f"a test has the unknown need '{need}': add it to chaos-tests/test_needs.py")
    with tempfile.TemporaryDirectory() as folder:
        return subprocess.call(["sh", "-c", PROBES[need], folder], stderr=subprocess.DEVNULL) == 0
