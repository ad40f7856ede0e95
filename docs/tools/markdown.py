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
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from pydantic import BaseModel
from pydantic.fields import FieldInfo
from pydantic_core import to_jsonable_python

_TYPE_NAMES = {bool: "boolean", int: "integer", float: "number", str: "string", type(None): "null"}
_BOUNDS = {"ge": "≥", "gt": ">", "le": "≤", "lt": "<"}
_SANITY_BOUND = 1000
_EXAMPLE = re.compile(r"(such as|as in|Example:) `|As in \[")
_SENTENCE_END = re.compile(r"`[^`]*`|\([^)]*\)|(?P<end>\. )")
"""Matches code and parentheses too, so that a period within them ends no sentence."""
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


def first_sentence(text: str) -> str:
    text = " ".join(text.partition("\n\n")[0].split())
    ends = (match.start() for match in _SENTENCE_END.finditer(text) if match["end"])
    return sentence(text[: next(ends, None)])


def names(words: Iterable[str]) -> str:
    return ", ".join(f"`{word}`" for word in words)


def definitions(meanings: Mapping[str, str]) -> str:
    """Format a list of names, each with its meaning."""
    return "\n".join(f"- `{name}`: {sentence(meaning)}" for name, meaning in meanings.items())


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


class Option(NamedTuple):
    """An option or a key, with its description formatted as Markdown."""

    name: str
    default: str
    facts: tuple[str, ...]
    """Whether the option is required, its type or choices, and its bounds."""
    description: str
    choices: tuple[str, ...]

    def as_item(self) -> str:
        facts = [*self.facts, f"default `{self.default}`"] if self.default else self.facts
        details = f" ({'; '.join(facts)})" if facts else ""
        return f"- `{self.name}`{details}: {self.description}"

    def with_default(self) -> str:
        if not self.default:
            return f"`{self.name}`"
        others = [choice for choice in self.choices if choice != f"`{self.default}`"]
        return f"`{self.name}: {self.default}`" + (f" (or {', '.join(others)})" if others else "")


def options_list(
    model: type[BaseModel],
    *,
    only: Collection[str] | None = None,
    without: Collection[str] = (),
    full: Collection[str] = (),
    undescribed: Collection[str] = (),
    described_by: type[BaseModel] | None = None,
) -> str:
    """Format the fields of a pydantic model as a list. Those in `undescribed` follow it, with only their defaults."""
    if unknown := {*(only or ()), *full, *undescribed} - {
        option.name for option in options_of(model, (), described_by)
    }:
        raise ValueError(f"{model.__qualname__} has no field {', '.join(sorted(unknown))}")
    options = [option for option in options_of(model, full, described_by) if option.name not in without]
    options = [option for option in options if only is None or option.name in only]
    text = "\n".join(option.as_item() for option in options if option.name not in undescribed)
    others = ", ".join(option.with_default() for option in options if option.name in undescribed)
    return f"{text}\n\nFurther keys: {others}." if others else text


def defaults(model: type[BaseModel], without: Collection[str] = ()) -> str:
    """Format only the names and the defaults of the fields of a pydantic model."""
    return ", ".join(option.with_default() for option in options_of(model) if option.name not in without)


def options_of(
    model: type[BaseModel], full: Collection[str] = (), described_by: type[BaseModel] | None = None
) -> list[Option]:
    """Describe the fields of a pydantic model with their first sentence, and those in `full` with all sentences.

    A field without a description takes that of the field with the same name in `described_by`. If there is none, this raises
    `ValueError`, so that no option can be missing from the manual.
    """
    options = []
    for name, field in model.model_fields.items():
        description = field.description or (described_by or model).model_fields.get(name, field).description
        if not description:
            raise ValueError(f"{model.__module__}.{model.__qualname__}.{name} needs a Field(description=...)")
        key = field.alias or name
        description = sentence(description) if key in full else first_sentence(description)
        if unit := _UNITS_BY_SUFFIX.get(name.rpartition("_")[2]):  # the name already says it
            description = re.sub(rf", in {unit}(?=[.:;,])", "", description)
        default = _default(field)
        facts = ["required"] if field.is_required() else []
        kind = type_name(field.annotation).removesuffix(" or null")
        if choices := re.findall(r"`[^`]+`", kind):
            is_evident = all(choice in description for choice in choices)
        else:
            is_evident = bool(default or unit or _EXAMPLE.search(description)) or kind in ("", "string")
        if not is_evident:
            facts.append(kind)
        options.append(Option(key, default, (*facts, *_bounds(field)), description, tuple(choices)))
    return options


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
        return ""
    default = field.get_default(call_default_factory=True)
    items = default if isinstance(default, list | tuple) and not hasattr(default, "_fields") else [default]
    if not all(isinstance(item, str | int | float | dict) for item in items) or default in ("", [], (), {}):
        return ""
    if isinstance(default, float):
        return f"{default:.10g}"
    return default if isinstance(default, str) else json.dumps(to_jsonable_python(default))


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


def fields_list(kind: type, without: Collection[str] = (), full: Collection[str] = ()) -> str:
    """Format the fields of a dataclass that is stored as JSON. Raises `ValueError` if a field has no docstring."""
    meanings = {}
    for name, _, docstring in attributes(kind):
        if name in without:
            continue
        if not docstring:
            raise ValueError(f"{kind.__module__}.{kind.__qualname__}.{name} needs a docstring")
        meanings[name] = docstring if name in full else first_sentence(docstring)
    return definitions(meanings)
