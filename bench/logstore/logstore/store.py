"""The registers, with their recovery, compaction and shutdown."""

import os
import threading
import traceback
from pathlib import Path
from typing import Any

from . import files, records
from .bugs import Bug, Bugs

SEGMENTS_PER_COMPACTION = 6


class StoppingError(Exception):
    """The store takes no more requests."""


class Store:
    """All values are in memory. One lock orders the operations."""

    def __init__(self, directory: Path, bugs: Bugs) -> None:
        self.directory = directory
        self.bugs = bugs
        self.lock = threading.RLock()
        self.stopping = False
        self.marker = directory / "clean"
        # Opening the log syncs the directory, and with it a snapshot that was renamed just before a kill.
        self.log = files.Log(directory, bugs)
        first_segment, self.values = files.read_snapshot(directory, bugs)
        if not self.marker.exists():
            self.values.update(self.log.replay(first_segment))
        elif Bug.STALE_MARKER not in bugs:
            self.marker.unlink()
            files.sync_directory(directory)
        self.log.delete_before(first_segment)

    def read(self, key: str) -> Any:
        with self.lock:
            self._check_running()
            return self.values.get(key)

    def write(self, key: str, value: Any) -> None:
        record = records.encode(key, value, self.bugs)
        with self.lock:
            self._check_running()
            try:
                self._make_room()
                self.log.append(record)
            except OSError:
                # After a failed write or sync, only recovery can tell what the files hold.
                traceback.print_exc()
                os._exit(1)
            self.values[key] = value

    def cas(self, key: str, old: Any, new: Any) -> bool:
        with self.lock:
            if self.read(key) != old:
                return False
            self.write(key, new)
            return True

    def begin_stop(self) -> None:
        """Refuse further requests and take the last snapshot."""
        with self.lock:
            if Bug.EARLY_SNAPSHOT not in self.bugs:
                self.stopping = True
            self._compact()

    def finish_stop(self) -> None:
        """Tell the next start that the snapshot holds everything."""
        with self.lock:
            self.stopping = True
            self.log.close()
            with self.marker.open("wb") as file:
                files.sync_file(file)
            files.sync_directory(self.directory)

    def _check_running(self) -> None:
        if self.stopping:
            raise StoppingError

    def _make_room(self) -> None:
        if not self.log.is_full():
            return
        full_segment = self.log.newest
        self.log.rotate()
        if full_segment % SEGMENTS_PER_COMPACTION == 0:
            self._compact()

    def _compact(self) -> None:
        # The snapshot may overlap the newest segment. Records hold whole values, so replaying them is harmless.
        files.write_snapshot(self.directory, self.log.newest, self.values, self.bugs)
        self.log.delete_before(self.log.newest)
