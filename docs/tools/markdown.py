"""Converts docstrings, pydantic models and dataclasses to Markdown for the reference pages."""

from __future__ import annotations

import ast
import inspect
import itertools
import json
import re
import textwrap
import types
import typing
from collections.abc import Collection, Iterable, Iterator
from typing import Any, NamedTuple

from pydantic import BaseModel
from pydantic.fields import FieldInfo
from pydantic_core import to_jsonable_python

from rashomon.harness.report.markdown import markdown_table

_TYPE_NAMES = {bool: "boolean", int: "integer", float: "number", str: "string", type(None): "null"}
_BOUNDS = {"ge": "≥", "gt": ">", "le": "≤", "lt": "<"}
_SANITY_BOUND = 1000
_UNTYPED_DEFAULTS = ("", "required")
_EXAMPLE = re.compile(r"(such as|as in|Example:) `|As in \[")
_UNITS_BY_SUFFIX = {"seconds": "seconds", "ms": "milliseconds"}


def escape(text: str) -> str:
    """Keep angle brackets outside code spans from being read as HTML tags."""
    return re.sub(r"`[^`]*`|<(?=[\w/])", lambda match: "&lt;" if match[0] == "<" else match[0], text)


def sentence(text: str) -> str:
    """Turn a phrase, such as the description of an option, into a sentence."""
    text = escape(" ".join(text.split()))
    first_word = text.partition(" ")[0]
    if first_word.replace("-", "").rstrip(",:;").isalpha() and first_word.islower():
        text = text[0].upper() + text[1:]
    return text if not text or text.endswith((".", "?")) else f"{text}."


def code_block(lines: Iterable[str], language: str = "text") -> str:
    return f"```{language}\n" + textwrap.dedent("\n".join(lines)).strip("\n") + "\n```"


def from_docstring(docstring: str | None) -> str:
    """Convert a docstring to Markdown.

    Indented text becomes a code block. The exception is prose that is indented below a title. Fenced code blocks are kept as
    they are.
    """
    return "\n\n".join(_blocks(inspect.cleandoc(docstring or "").splitlines()))


def first_paragraph(text: str) -> str:
    return text.partition("\n\n")[0]


def _blocks(lines: list[str]) -> Iterator[str]:
    position = 0
    while position < len(lines):
        if not lines[position].strip():
            position += 1
        elif lines[position].startswith("```"):
            end = lines.index("```", position + 1)
            yield code_block(lines[position + 1 : end], lines[position].removeprefix("```") or "text")
            position = end + 1
        elif lines[position].startswith(" "):
            indented = _indented_lines(lines[position:])
            yield code_block(indented)
            position += len(indented)
        elif _is_title(lines, position):
            body = _indented_lines(lines[position + 1 :])
            yield f"**{escape(lines[position].rstrip(':'))}**"
            yield from _blocks(textwrap.dedent("\n".join(body)).splitlines())
            position += 1 + len(body)
        else:
            paragraph = list(itertools.takewhile(str.strip, lines[position:]))
            yield _paragraph(paragraph)
            position += len(paragraph)


def _indented_lines(lines: list[str]) -> list[str]:
    return list(itertools.takewhile(lambda line: not line or line.startswith(" "), lines))


def _is_title(lines: list[str], position: int) -> bool:
    line, following = lines[position], lines[position + 1 : position + 2]
    return bool(following) and following[0].startswith("    ") and not re.match(r"[-*] |\d+\. |.*\S  +\S", line)


def _paragraph(lines: list[str]) -> str:
    if any(re.search(r"\S  +\S", re.sub(r"`[^`]*`", "x", line)) for line in lines):  # aligned columns
        return code_block(lines)
    text = escape("\n".join(lines))
    if text.endswith("::"):
        text = text.removesuffix(":")
    if re.match(r"[-*] |1\. ", text):
        return text
    return re.sub(r"\n(?=[-*] |1\. )", "\n\n", text, count=1)  # a list needs a blank line before it


def options_table(
    model: type[BaseModel],
    heading: str = "Option",
    only: Collection[str] | None = None,
    described_by: type[BaseModel] | None = None,
    without: Collection[str] = (),
) -> str:
    """Format the fields of a pydantic model with their types, defaults and descriptions."""
    rows = [row for row in option_rows(model, described_by) if row.name not in without]
    return rows_table([row for row in rows if only is None or row.name in only], heading)


class OptionRow(NamedTuple):
    """An option, with its other fields formatted as Markdown."""

    name: str
    default: str
    description: str


def option_rows(model: type[BaseModel], described_by: type[BaseModel] | None = None) -> list[OptionRow]:
    """Describe the fields of a pydantic model. A type other than string is added unless the default or an example shows it.

    A field without a description takes that of the field with the same name in `described_by`. If there is none, this raises
    `ValueError`, so that no option can be missing from the manual.
    """
    rows = []
    for name, field in model.model_fields.items():
        description = field.description or (described_by or model).model_fields.get(name, field).description
        if not description:
            raise ValueError(f"{model.__module__}.{model.__qualname__}.{name} needs a Field(description=...)")
        default, description = _default(field), sentence(description)
        if unit := _UNITS_BY_SUFFIX.get(name.rpartition("_")[2]):  # the name already says it
            description = re.sub(rf", in {unit}(?=[.:;,])", "", description)
        kind = type_name(field.annotation).removesuffix(" or null")
        choices = re.findall(r"`[^`]+`", kind)
        if choices:
            is_evident = all(choice in description for choice in choices)
        else:
            has_example = bool(_EXAMPLE.search(description))
            is_evident = default not in _UNTYPED_DEFAULTS or bool(unit) or has_example or kind == "string"
        if facts := [*([] if is_evident or not kind else [kind]), *_bounds(field)]:
            description += f" ({', '.join(facts)})"
        rows.append(OptionRow(field.alias or name, default, description))
    return rows


def rows_table(rows: Iterable[OptionRow], heading: str = "Option") -> str:
    """Format options as a table, or as an empty string if there are none."""
    cells = [(f"`{row.name}`", row.default, row.description) for row in rows]
    return markdown_table((heading, "Default", "Description"), cells) if cells else ""


def type_name(annotation: Any) -> str:
    """Describe a type in the terms of YAML."""
    origin, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    if origin is typing.Annotated:
        return type_name(arguments[0])
    if origin is typing.Literal:
        return ", ".join(f"`{value if isinstance(value, str) else json.dumps(value)}`" for value in arguments)
    if origin in (typing.Union, types.UnionType):
        return " or ".join(dict.fromkeys(map(type_name, arguments)))
    if origin in (list, tuple, set, frozenset):
        return "list"
    if origin is dict or (isinstance(origin, type) and issubclass(origin, BaseModel)):
        return "mapping"
    return _TYPE_NAMES.get(origin, "")


def _bounds(field: FieldInfo) -> list[str]:
    """Format the bounds of a number, except those that merely reject absurd values or that every fraction has."""
    return [
        f"{sign} {bound:g}"
        for name, sign in _BOUNDS.items()
        for constraint in field.metadata
        if (bound := getattr(constraint, name, None)) is not None and bound not in (0, 1) and abs(bound) < _SANITY_BOUND
    ]


def _default(field: FieldInfo) -> str:
    if field.is_required():
        return "required"
    default = field.get_default(call_default_factory=True)
    items = default if isinstance(default, list | tuple) and not hasattr(default, "_fields") else [default]
    if not all(isinstance(item, str | int | float | dict) for item in items) or default in ("", [], (), {}):
        return ""
    if isinstance(default, float):
        return f"`{default:.10g}`"
    return f"`{default if isinstance(default, str) else json.dumps(to_jsonable_python(default))}`"


def class_definition(kind: type) -> ast.ClassDef:
    """Parse the source of a class. Attribute docstrings and unevaluated annotations exist only there."""
    definition = ast.parse(textwrap.dedent(inspect.getsource(kind))).body[0]
    assert isinstance(definition, ast.ClassDef)
    return definition


def attributes(kind: type) -> Iterator[tuple[str, ast.AnnAssign | ast.Assign, str]]:
    """Yield the name, the declaration and the docstring of each public attribute in the body of a class."""
    body = class_definition(kind).body
    for statement, following in itertools.zip_longest(body, body[1:]):
        if isinstance(statement, ast.AnnAssign | ast.Assign):
            name = ast.unparse(statement.target if isinstance(statement, ast.AnnAssign) else statement.targets[0])
            value = following.value if isinstance(following, ast.Expr) else None
            if not name.startswith("_") and name != "model_config":
                yield name, statement, str(value.value) if isinstance(value, ast.Constant) else ""


def fields_table(kind: type, without: Collection[str] = ()) -> str:
    """Format the fields of a dataclass that is stored as JSON. Raises `ValueError` if a field has no docstring."""
    rows = []
    for name, _, docstring in attributes(kind):
        if name in without:
            continue
        if not docstring:
            raise ValueError(f"{kind.__module__}.{kind.__qualname__}.{name} needs a docstring")
        rows.append((f"`{name}`", sentence(docstring)))
    return markdown_table(("Field", "Description"), rows)
