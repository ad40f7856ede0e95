"""The keys `create` and `exists` of a write, for stores that create a key with one request and change it with another.

The second request follows only a response which says that the first has changed nothing, and nothing is sent a third time. A
write therefore takes effect at most once. If another client creates or deletes the key in between, the second request changes
nothing either. Its outcome is then unknown, unless it is acknowledged all the same. That is linearizable too: the write
counts as made just before the other client's change, which has replaced it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from rashomon.common.yaml_document import validation_error

CREATE = (
    "For a `write` that changes only existing keys: the request that creates a key. It follows a response in `missing`, in "
    "the same operation. Without `missing`, it comes first, and the write follows a response in `exists`. `acknowledged` and "
    "`refused` apply to both requests."
)
EXISTS = (
    "The responses which say that the key already exists. A `write` with `exists` and without `create` cannot change a "
    "key, and gets the workload `write-once`."
)
SETUP = (
    "The requests that prepare the empty cluster in each run, such as `CREATE TABLE`. Each goes to the replicas in "
    "turn until its status reports a success. If a `write` of the key `rashomon-setup`, or a `dequeue`, then fails, "
    "they are repeated at the next replica."
)


def check_creation(section: str, name: str, operation: Any) -> None:
    """Reject `create` and `exists` of an `HttpOperation` or a `CommandOperation` where they would have no effect."""
    place = (section, "operations", name, "create" if operation.create else "exists")
    if (operation.create or operation.exists) and name != "write":
        raise validation_error("this key is only for `write`: remove it", *place)
    if operation.create and not (operation.missing or operation.exists):
        raise validation_error("`create` needs `missing`: list the write's response for a missing key", *place)
    if operation.create and not {"key", "value"} <= operation.create.placeholders:
        raise validation_error("`create` needs {key} and {value}: add them to its request", *place)


def only_creates(operations: Mapping[str, Any]) -> bool:
    write = operations.get("write")
    return bool(write and write.exists and not write.create)


def with_creation(write: Any, create: Any, exists: list[dict[str, Any]]) -> Any:
    """Return the client's template of a write. `create` is None, or the same template with the other request."""
    if create is None:
        return {**write, "mismatch": [*write["mismatch"], *exists]}
    if not write["missing"]:
        return {**create, "then": {"after": exists, "request": write}}
    then = {"after": write["missing"], "request": create}
    return {**write, "missing": [], "refused": [*write["refused"], *exists], "then": then}
