"""Starts the client's threads."""

import threading
from collections.abc import Callable

from .report import LOG


def started(run: Callable[[], None], name: str) -> threading.Thread | None:
    """None if the process may have no further thread now. The caller tries again with its next item."""
    thread = threading.Thread(target=run, name=f"clicktally {name}", daemon=True)
    try:
        thread.start()
    except RuntimeError as error:
        LOG.warning("the thread for %s cannot start: %s", name, error)
        return None
    return thread
