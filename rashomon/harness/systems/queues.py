"""Derives the options of the workload `queue` from a system description."""

from __future__ import annotations

from collections.abc import Collection

from rashomon.harness.systems.command.description import CommandOperation
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.harness.systems.http.operation import HttpOperation
from rashomon.harness.yaml_document import Document

_FUNCTIONS = ("enqueue", "dequeue")


def queue_options(description: Description, methods: Collection[str] | None, document: Document) -> dict[str, bool]:
    """Return the options that differ from their defaults. Raises `BadInput` if the queue cannot be tested."""
    if "delivery" in description.model_fields_set and methods is not None and "dequeue" not in methods:
        raise document.error("`delivery` is only for a system with `enqueue` and `dequeue`: remove it", ("delivery",))
    options = {
        "at_least_once": description.delivery == "at-least-once",
        "single_queue": _has_single_queue(description, document),
    }
    return {name: is_set for name, is_set in options.items() if is_set}


def _has_single_queue(description: Description, document: Document) -> bool:
    section = description.http or description.command
    if section is None or not all(f in section.operations for f in _FUNCTIONS):
        return False
    keyless = [f for f in _FUNCTIONS if not _sends_key(section.operations[f])]
    if not keyless:
        return False
    place = ("http" if description.http else "command", "operations", keyless[0])
    if len(keyless) == 1:
        raise document.error(
            f"{keyless[0]!r} has no {{key}}: name the queue with it in both operations, or in neither", place
        )
    if description.addresses:
        sentence = "a test would consume the messages of an existing queue: write {key} for the name of the queue"
        raise document.error(sentence, place)
    return True


def _sends_key(operation: HttpOperation | CommandOperation) -> bool:
    body = operation.body if isinstance(operation, HttpOperation) else None
    return "key" in operation.placeholders | placeholders_in(body)
