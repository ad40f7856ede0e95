"""Pauses Python's garbage collector. With millions of live objects, collection would take longer than the actual work."""

from __future__ import annotations

import atexit
import gc
import threading
from collections.abc import Iterator
from contextlib import contextmanager

_lock = threading.Lock()
_pauses = 0
_was_enabled = False
_MANY_OBJECTS = 100_000
"""If a pause has created more objects than this, all objects are moved to the oldest generation when the pause ends.

After a smaller pause nothing is moved, because cycles in the oldest generation are rarely collected and would
accumulate.
"""


@contextmanager
def garbage_collection_paused() -> Iterator[None]:
    """Pause the garbage collector for all threads until the block ends. Such blocks can be nested.

    The block should not create reference cycles, because they are not collected until later.
    """
    global _pauses, _was_enabled
    with _lock:
        if _pauses == 0:
            _was_enabled = gc.isenabled()
            gc.disable()
        _pauses += 1
    try:
        yield
    finally:
        with _lock:
            _pauses -= 1
            if _pauses == 0 and _was_enabled:
                # Skip this step if objects are already frozen, because the program then uses `gc.freeze` itself.
                if gc.get_count()[0] > _MANY_OBJECTS and not gc.get_freeze_count():
                    # Move all objects to the oldest generation. Otherwise the collector would scan all the new objects
                    # immediately.
                    gc.freeze()
                    gc.unfreeze()
                gc.enable()


def skip_collections_at_exit() -> None:
    """Let the process exit without collecting garbage, which takes a fifth of the CPU time of a short command.

    Do not call this in a process that runs a user's code, whose open files might then never be flushed.
    """
    atexit.register(gc.freeze)
