"""Varies what an example sends besides its key and its value: their spelling, request IDs, and times to live."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.init.trials.lines import Candidate
from rashomon.init.trials.request_words import USUAL_HEADERS
from rashomon.init.trials.vocabulary import REQUEST_ID

OMITTED = object()
"""The replacement that removes a field."""
_MAX_FIELDS = 4
_NUMBER = re.compile(r"(\D{0,12})(\d+(?:\.\d+)?)(\D{0,8})")
_NUMERIC_OPTION = re.compile(r"(?P<start> -{0,2}(?P<name>[A-Za-z][\w-]*)[= ])(?P<number>\d+[a-z]{0,2})(?!\S)")
"""Matches an argument of a command such as `--ttl=30s` or `EX 30`."""


class Variation(NamedTuple):
    keys: str = "any"
    """The value of `http.keys`."""
    encodes_values: bool = False
    replacements: Mapping[str, Any] = {}
    """The new values of fields, parameters and headers, by name. They apply to all operations."""

    def replacing(self, name: str, value: Any) -> Variation:
        return self._replace(replacements={**self.replacements, name: value})

    def apply(self, candidate: Candidate) -> Candidate:
        if not self.replacements:
            return candidate
        return candidate._replace(operation=_map_fields(candidate.operation, self.replacements.get))


def variations_of(write: Candidate) -> Iterator[Variation]:
    """Yield the ways to send a write, with the closest to its example first."""
    if write.example.label:
        yield from map(Variation, ("any", "alphanumeric", "numbers"))
        yield from (Variation(keys, encodes_values=True) for keys in ("base64", "any"))
        return
    if _is_base64(write.sample_value):
        yield Variation("base64" if _is_base64(write.sample_key) else "any", encodes_values=True)
    if ids := {name: _fresh_id(value) for name, value in other_fields(write).items() if REQUEST_ID.search(name)}:
        yield Variation(replacements=ids)
    yield Variation()
    like_example = Variation("numbers" if write.sample_key.isdecimal() else "alphanumeric")
    yield like_example
    # The store may drop a write whose request ID or sequence number it has seen.
    fields = sorted(other_fields(write).items(), key=lambda field: not re.search(r"\d", str(field[1])))[:_MAX_FIELDS]
    for name, value in fields:
        yield like_example.replacing(name, _fresh_id(value))
    for name, _ in fields:
        yield like_example.replacing(name, OMITTED)


def _fresh_id(sample: Any) -> str:
    return "{request_number}" if str(sample).isdecimal() else "{request_id}"


def other_fields(candidate: Candidate) -> dict[str, Any]:
    """Return the fields, parameters and headers of a request that have a constant value."""
    fields: dict[str, Any] = {}
    _map_fields(candidate.operation, fields.setdefault)
    return fields


def amount_of(value: Any) -> float | None:
    """Return the number in a value such as `30` or `"30s"`, or None for any other value."""
    match = _NUMBER.fullmatch(str(value))
    return float(match[2]) if match else None


def with_amount(value: Any, amount: int) -> Any:
    return _NUMBER.sub(rf"\g<1>{amount}\3", value) if isinstance(value, str) else amount


def _map_fields(operation: Mapping[str, Any], change: Callable[[str, Any], Any]) -> dict[str, Any]:
    """Return an operation in which `change` has replaced each constant value."""

    def changed(name: str, value: Any) -> Any:
        if isinstance(value, dict):
            fields = {field: changed(field, part) for field, part in value.items()}
            return {field: part for field, part in fields.items() if part is not OMITTED}
        if isinstance(value, list):
            return [changed("", part) for part in value]
        is_constant = name and name not in USUAL_HEADERS and not placeholders_in([name, value])
        return change(name, value) if is_constant else value

    def changed_option(option: re.Match[str]) -> str:
        value = changed(option["name"], option["number"])
        return "" if value is OMITTED else f"{option['start']}{value}"

    route, _, query = _NUMERIC_OPTION.sub(changed_option, operation["request"]).partition("?")
    parameters = []
    for name, equals, text in (parameter.partition("=") for parameter in query.split("&") if parameter):
        value = changed(name, text) if equals else ""
        if value is not OMITTED:
            parameters.append(f"{name}{equals}{value}")
    keys = {key: changed("", part) for key, part in operation.items()}
    return {**keys, "request": f"{route}?{'&'.join(parameters)}" if parameters else route}


def _is_base64(text: str) -> bool:
    try:
        return re.fullmatch(rb"[\w ./:-]+", base64.b64decode(text, validate=True)) is not None
    except ValueError:
        return False
