"""Converts the arguments and results of calls to JSON and back, keeping their Python types.

None, booleans, numbers, strings and lists are written as usual. Any other value is an object with a single key, its tag:

    {"tuple": [1, 2]}    {"dict": [[KEY, VALUE], ...]}    {"path": "/tmp"}    {"record": [CLASS, {FIELD: VALUE, ...}]}

The receiver decides which classes can occur: those in the type annotations that it expects. Decoding imports nothing, and
only fills in the declared fields of these classes. The formats of `run.yaml` and `results.json` would lose some fields.
"""

from __future__ import annotations

import base64
import dataclasses
import json
from collections import Counter
from collections.abc import Mapping
from enum import Enum
from pathlib import Path
from typing import Any, get_args, get_type_hints

from rashomon.checking.history.values import json_value

_COLLECTIONS: dict[str, Any] = {"tuple": tuple, "set": set, "frozenset": frozenset}


class MalformedData(ValueError):
    """Raised for data that does not have the expected format."""


class Codec:
    """Encodes and decodes plain data, and the records and enumerations that are reachable from some type annotations.

    A record is a dataclass, a pydantic model or a msgspec struct. An instance of an undeclared subclass is encoded as its
    declared base class, any other dataclass as a dictionary, and any other object as text.
    """

    def __init__(self, *annotations: Any) -> None:
        self._enum_by_name: dict[str, type[Enum]] = {}
        self._record_by_name: dict[str, Any] = {}
        self._fields_by_record: dict[type, list[str]] = {}
        for annotation in annotations:
            self._declare(annotation)

    def encode(self, value: object) -> bytes:
        return json.dumps(self._to_json(value)).encode()

    def decode(self, data: bytes) -> Any:
        """Return the encoded value. Raises `MalformedData`."""
        try:
            return self._from_json(json.loads(data))
        except (ValueError, TypeError, KeyError, RecursionError) as error:
            raise MalformedData(f"{error!r:.200}") from None

    def _declare(self, annotation: Any) -> None:
        for argument in get_args(annotation):
            self._declare(argument)
        if not isinstance(annotation, type) or annotation in self._fields_by_record:
            return
        if issubclass(annotation, Enum):
            self._enum_by_name[_name(annotation)] = annotation
        elif field_types := _field_types(annotation):
            self._record_by_name[_name(annotation)] = annotation
            self._fields_by_record[annotation] = list(field_types)
            for field_type in field_types.values():
                self._declare(field_type)

    def _to_json(self, value: Any) -> Any:
        if isinstance(value, list):
            return [self._to_json(item) for item in value]
        if isinstance(value, Mapping):
            tag = "counter" if isinstance(value, Counter) else "dict"
            return {tag: [self._to_json([key, item]) for key, item in value.items()]}
        for tag, collection in _COLLECTIONS.items():
            if isinstance(value, collection):
                return {tag: [self._to_json(item) for item in value]}
        if isinstance(value, bytes):
            return {"bytes": base64.b64encode(value).decode()}
        if isinstance(value, Path):
            return {"path": str(value)}
        if type(value) in self._enum_by_name.values():
            return {"enum": [_name(type(value)), value.name]}
        for base in type(value).__mro__:
            if base in self._fields_by_record:
                return self._record_to_json(base, value)
        if dataclasses.is_dataclass(type(value)):
            return self._to_json(dataclasses.asdict(value))
        try:
            return json_value(value)
        except TypeError:
            return str(value)

    def _record_to_json(self, record: type, value: Any) -> dict[str, Any]:
        fields = {name: self._to_json(getattr(value, name)) for name in self._fields_by_record[record]}
        if _is_model(record):  # some defaults of a run depend on which fields the campaign has set
            return {"model": [_name(record), fields, sorted(value.model_fields_set)]}
        return {"record": [_name(record), fields]}

    def _from_json(self, data: Any) -> Any:
        if isinstance(data, list):
            return [self._from_json(item) for item in data]
        if not isinstance(data, dict):
            return data
        ((tag, content),) = data.items()
        match tag, content:
            case "dict", list():
                return dict(self._from_json(content))
            case "counter", list():
                return Counter(dict(self._from_json(content)))
            case "tuple" | "set" | "frozenset", list():
                return _COLLECTIONS[tag](self._from_json(content))
            case "bytes", str():
                return base64.b64decode(content, validate=True)
            case "path", str():
                return Path(content)
            case "enum", [name, member]:
                return self._enum_by_name[name][member]
            case "record", [name, dict(fields)]:
                return self._record_from_json(name, fields, set(fields))
            case "model", [name, dict(fields), list(fields_set)]:
                return self._record_from_json(name, fields, set(fields_set))
        raise ValueError(f"unknown tag or wrong content: {tag}")

    def _record_from_json(self, name: str, fields: dict[str, Any], fields_set: set[str]) -> Any:
        """Restore a record. Its validators and `__post_init__` have already run on the sender's side."""
        record = self._record_by_name[name]
        if set(fields) != set(self._fields_by_record[record]):
            raise ValueError(f"wrong fields for {name}")
        values = {field: self._from_json(content) for field, content in fields.items()}
        if _is_model(record):
            return record.model_construct(fields_set, **values)
        if _is_struct(record):
            return record(**values)
        instance = object.__new__(record)
        for field, value in values.items():
            object.__setattr__(instance, field, value)
        return instance


def _name(cls: type) -> str:
    return f"{cls.__module__}.{cls.__qualname__}"


def _is_model(cls: type) -> bool:
    return hasattr(cls, "model_fields")  # importing pydantic would delay every call


def _is_struct(cls: type) -> bool:
    return hasattr(cls, "__struct_fields__")


def _field_types(cls: Any) -> dict[str, Any]:
    """Return the annotation of each field of a record, or nothing for another class."""
    if _is_model(cls):
        return {name: field.annotation for name, field in cls.model_fields.items()}
    if _is_struct(cls):
        names = cls.__struct_fields__
    elif dataclasses.is_dataclass(cls):
        names = [field.name for field in dataclasses.fields(cls)]
    else:
        return {}
    annotations = get_type_hints(cls)
    return {name: annotations[name] for name in names}
