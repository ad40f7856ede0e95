"""The key `survives` of a system description: the faults that `rashomon explore` tries in addition to its defaults."""

from __future__ import annotations

from typing import Any

from rashomon.harness.fault_catalog import FAULTS, make_fault, with_implied_options
from rashomon.harness.yaml_document import validation_error
from rashomon.node.registry import UnknownName, unknown_name


def parse_survived_faults(items: list[Any]) -> list[tuple[str, dict[str, Any]]]:
    """Return the name and the options of each fault in a list. Raises `ValidationError` if an item is invalid."""
    faults = []
    for index, item in enumerate(items):
        named = {item: {}} if isinstance(item, str) else item
        if not (isinstance(named, dict) and [type(options) for options in named.values()] == [dict]):
            sentence = (
                f"{item!r:.60} is not a fault: write a name, or a name with options as in `restart: {{signal: INT}}`"
            )
            raise validation_error(sentence, index)
        ((name, options),) = named.items()
        try:
            if name not in FAULTS.paths:  # reading a description must not import a user's class
                raise unknown_name("built-in fault", str(name), FAULTS.paths)
            options = with_implied_options(name, options)
            make_fault(name, options)
        except UnknownName as error:
            raise validation_error(error, index) from error
        faults.append((name, options))
    return faults
