"""Converts the content of a `results.json` into a `RunResult`, guided by the type annotations of its fields.

The file may be old, damaged or written by another program, so parsing never fails. A missing or unusable value becomes
the default of its field. If a string field holds another JSON value, that value is converted to JSON text. Control
characters in strings are left for the display code to escape.

pydantic's `TypeAdapter` rejects a whole record if a required field is damaged, which would lose findings.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import MISSING, fields, is_dataclass, replace
from functools import cache, partial
from pathlib import Path
from types import NoneType, UnionType
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints

from rashomon.checking.checkers.result import CheckResult, Finding, Omission, Verdict, distinct_findings
from rashomon.checking.checkers.run.error_counts import ErrorCount
from rashomon.checking.history.values import as_list
from rashomon.harness.campaign.expectation import anomalies_of
from rashomon.harness.diagnosis.facts import with_facts
from rashomon.harness.earlier_formats import translate_results
from rashomon.harness.report.text import as_dictionaries, as_dictionary, as_integer, as_number, value_text
from rashomon.harness.run_result import CASE_FIELDS, RunResult
from rashomon.harness.spec.run import Named

VERDICTS: tuple[Verdict, ...] = get_args(Verdict)

_NOT_STORED = frozenset(
    {
        "directory",
        "injections",
        "linearization",
        "rejected",
        "caused_by",
        "assertion",
        "maelstrom_gap",
        "suggests_initial_value",
    }
)
_EMPTY_BY_TYPE: dict[Any, Any] = {str: "", int: 0, float: 0.0, bool: False, Verdict: "unknown"}
"""The values of fields that have no default. Lists and dictionaries are empty."""

_Parser = Callable[[Any], Any]
"""Converts a JSON value to the type of a field. Returns None if the value is unusable."""


def parse_results(directory: Path, stored: Mapping[str, Any], spec: Mapping[str, Any] | None = None) -> RunResult:
    """Parse stored results. `spec` is the content of `run.yaml`, and supplies any settings of the case that the results
    lack.
    """
    values = {name: spec[name] for name in CASE_FIELDS if spec and name in spec} | translate_results(dict(stored))
    values |= {name: _parse_named(Named, values.get(name)).name for name in ("machine", "nemesis")}
    if isinstance(values.get("replicas"), list):
        values["replicas"] = len(values["replicas"])
    if not isinstance(stored.get("as_expected"), bool):
        values["as_expected"] = stored.get("verdict") == values.get("expect", "valid")
    return _complete(RunResult(directory, **_parse_fields(RunResult, values)), bool(stored))


def _complete(result: RunResult, is_stored: bool) -> RunResult:
    """Supply what damaged results and those of earlier versions lack."""
    changes: dict[str, Any] = {
        "checks": with_facts(result.checks),
        "findings_total": len(distinct_findings(result.checks)),
    }
    if not result.reason:
        unchecked = "The run ended before its history was checked, so there is no verdict."
        changes["reason"] = "No reason was recorded." if is_stored else unchecked
    if result.verdict == "violation" and not result.anomalies:
        changes["anomalies"] = anomalies_of(result.checks)
    if result.verdict == "valid" and result.interrupted:
        reason = "the run was interrupted, so it may have missed a violation"
        changes |= {"verdict": "unknown", "reason": reason, "headline": "", "rests_on": None}
    return replace(result, **changes)


def _parse_fields(record_type: type, stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments that create a dataclass from its stored form."""
    arguments = {}
    for name, parse, is_required, empty in _field_parsers(record_type):
        if (value := parse(stored.get(name))) is not None:
            arguments[name] = value
        elif is_required:
            arguments[name] = empty
    return arguments


@cache
def _field_parsers(record_type: type) -> list[tuple[str, _Parser, bool, Any]]:
    """Return the name and parser of each stored field, whether the field lacks a default, and its value in that case."""
    types = get_type_hints(record_type)
    return [
        (
            field.name,
            _parser(types[field.name]),
            field.default is field.default_factory is MISSING,
            _EMPTY_BY_TYPE.get(types[field.name]),
        )
        for field in fields(record_type)
        if field.name not in _NOT_STORED
    ]


def _parser(annotation: Any) -> _Parser:
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin in (Union, UnionType):
        return _parser(next(argument for argument in arguments if argument is not NoneType))
    if origin is Literal:
        return lambda value: value if value in arguments else None
    if origin is list:
        parse = _parser(arguments[0])
        entries = as_list if arguments[0] in _EMPTY_BY_TYPE else as_dictionaries
        return lambda value: [entry for entry in map(parse, entries(value)) if entry is not None]
    if origin is dict and arguments[1] is not Any:
        parse = _parser(arguments[1])
        return lambda value: {
            key: entry for key, stored in as_dictionary(value).items() if (entry := parse(stored)) is not None
        }
    if origin is None and isinstance(annotation, type):
        if issubclass(annotation, Named):
            return partial(_parse_named, annotation)
        if is_dataclass(annotation):
            return partial(_parse_record, annotation)
    return _PARSER_BY_TYPE.get(origin or annotation, lambda value: None)


def _parse_record(record_type: type, stored: Any) -> Any:
    if not isinstance(stored, dict) or not stored:
        return None
    if record_type is Omission and as_integer(stored.get("read")) is None:
        return None
    arguments = _parse_fields(record_type, stored)
    if record_type in (CheckResult, Finding):  # these classes treat null characters as placeholders for times
        arguments["sentence"] = arguments["sentence"].replace("\0", "\\u0000")
    if record_type is CheckResult:
        for findings in (arguments["findings"], arguments["allowed"]):
            findings[:] = [
                finding if finding.checker else replace(finding, checker=arguments["checker"]) for finding in findings
            ]
    record = record_type(**arguments)
    if isinstance(record, ErrorCount):  # its message has no field in the file, but is the end of the stored `text`
        text = _text(stored.get("text")) or ""
        if text.startswith(f"{record.text}: "):
            record.message = text.removeprefix(f"{record.text}: ")
        elif text != record.text:  # the fields contradict each other: keep the one that reports show
            record.error = text
            record.place = ""
            record.while_connecting = False
            record.message = ""
    return record


def _parse_named(named_type: type[Named], value: Any) -> Named:
    """Parse a name, or a name with options. The options are not validated."""
    stored = value if isinstance(value, dict) else {"name": value}
    parsed = {name: _parser(field.annotation)(stored.get(name)) for name, field in named_type.model_fields.items()}
    return named_type.model_construct(**{**parsed, "name": parsed["name"] or ""})


def _text(value: Any) -> str | None:
    return value if value is None or isinstance(value, str) else value_text(value, 2000)


_PARSER_BY_TYPE: dict[Any, _Parser] = {
    Any: lambda value: value,
    str: _text,
    int: as_integer,
    float: as_number,
    bool: lambda value: value if isinstance(value, bool) else None,
    dict: as_dictionary,
}
