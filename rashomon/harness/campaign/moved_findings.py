"""Makes a saved finding test the checkout that contains its file.

A search names the system by a path that is right in its own directory, such as `../../../store.yaml`. From `findings/`, the
same path may lead to another description: that of the outer checkout of a worktree, or of another part of the repository.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rashomon.common.errors import BadInput
from rashomon.harness.sources import checkout_of, is_description_path, nearest_file

_OUT_OF_RESULTS = "../../../"
"""The way from `results/CAMPAIGN/SEARCH` to the project. A shorter one was written by a user."""


@dataclass(frozen=True)
class SavedFinding:
    file: Path
    is_in_search: bool
    """Whether the file is still in the directory of its search."""

    def in_own_checkout(self, systems: Any) -> Any:
        """Return the value of `systems` with the paths that are right for the file's present place.

        Raises `BadInput` if only an outer checkout has a named file.
        """
        if isinstance(systems, list):
            return [self.in_own_checkout(item) for item in systems]
        if isinstance(systems, dict):
            return {self.in_own_checkout(name): self._with_own_program(options) for name, options in systems.items()}
        if not isinstance(systems, str) or "\0" in systems:
            return systems
        if systems.startswith("../"):
            return self._own_relative(systems)
        return self._own_absolute(systems) if systems.startswith("/") and is_description_path(systems) else systems

    def _with_own_program(self, options: Any) -> Any:
        if not isinstance(options, dict):
            return options
        return options | {key: self.in_own_checkout(options[key]) for key in ("bin", "args") if key in options}

    def _own_relative(self, name: str) -> str:
        directory = self.file.parent.resolve()
        named = Path(os.path.normpath(directory / name))
        checkout = checkout_of(directory)
        is_inside = checkout is None or named.is_relative_to(checkout)
        if is_inside and (self.is_in_search or not name.startswith(_OUT_OF_RESULTS)):
            return name
        if nearest := nearest_file(directory, name):
            return str(nearest)
        other = checkout_of(named)
        if not is_inside and other and directory.is_relative_to(other) and os.access(named, os.F_OK):
            raise BadInput(
                f"{self.file}: {name} is only in the outer checkout {other}: name a file of {checkout} under `systems`"
            )
        return name

    def _own_absolute(self, name: str) -> str:
        """Return the counterpart of a description in another checkout. A search with results elsewhere saves such a path."""
        checkout = checkout_of(self.file.parent.resolve())
        other = checkout_of(Path(name))
        if checkout and other and os.access(counterpart := checkout / Path(name).relative_to(other), os.F_OK):
            return str(counterpart)
        return name
