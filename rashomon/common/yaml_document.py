"""Reads YAML files for validation with pydantic, and reports errors with line numbers: `my.yaml:7: unknown key 'faluts'`."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from types import UnionType
from typing import Annotated, Any, get_args, get_origin

import yaml
from pydantic import BaseModel, ValidationError
from pydantic_core import InitErrorDetails, PydanticCustomError

from rashomon.common.database_url import mentions_database_url, password_spans
from rashomon.common.errors import BadInput
from rashomon.node.registry import unknown_name
from rashomon.secrets.redact import redact_input

_MAX_REPEATED_VALUES = 10_000
"""The maximum number of values that YAML aliases (`*name`) may add. A few nested aliases could otherwise exhaust memory."""
MAX_REPEATED_CHARACTERS = 2_000_000
"""The maximum length of the text that aliases, or the variables of a compose file, may add."""
MAX_FILE_BYTES = 16 * 2**20
"""The size limit of a YAML file. Larger files are rejected without being read completely."""
_MERGE = "tag:yaml.org,2002:merge"
_NO_BREAK = ":\xa0"
_NO_BREAK_SENTENCE = "the space after a colon is a no-break space (U+00A0): type an ordinary one"
_URL_NEEDS_QUOTES = (
    "not valid YAML: put the database URL in quotes, since characters such as , ? [ { have a meaning in YAML"
)
_HINTS = {
    "but got '{'": "; a string that contains braces needs quotes",
    "character '`'": "; if this is a Markdown code fence (```), remove the line",
}
"""Hints to append to obscure errors of the YAML parser, keyed by a substring of the parser's message."""

KeyPath = tuple[str | int, ...]
"""Keys and indexes that lead to a value, such as `("cases", 0, "faults")`."""


class DocumentError(BadInput):
    """An error in a YAML file, printed as `campaigns/x.yaml:7: problem`. `line` is None if the line is unknown."""

    def __init__(self, path: Path, line: int | None, problem: str) -> None:
        problem = redact_input(problem)
        super().__init__(path, line, problem)
        self.path = path
        self.line = line
        self.problem = problem

    def __str__(self) -> str:
        return f"{self.path}{'' if self.line is None else f':{self.line}'}: {self.problem}"


class _Loader(yaml.SafeLoader):
    path: Path
    max_items: int | None

    def compose_node(self, parent: yaml.Node | None, index: Any) -> yaml.Node:
        is_item = type(index) is int and self.check_event(yaml.ScalarEvent)
        if is_item and self.max_items is not None and index >= self.max_items:
            line = self.peek_event().start_mark.line + 1  # type: ignore[no-untyped-call]
            raise DocumentError(
                self.path, line, f"the list is too long: it can't have more than {self.max_items:,} values"
            )
        return super().compose_node(parent, index)


class Document:
    """A parsed YAML file: `data`, and the line of every value in it."""

    def __init__(self, path: Path, text: str, number_keys: Sequence[str] = (), max_items: int | None = None) -> None:
        """Parse `text`.

        `number_keys` names the mappings that may have integer keys. `max_items` limits the number of scalars in a list.
        """
        self.path = path
        self.text = text
        self.words_in_braces: dict[KeyPath, str] = {}
        """Each occurrence of `{word}`, by key path. YAML parses it as a mapping, but the user may have meant a string."""
        self.replacements: set[KeyPath] = set()
        """In a compose file, the places of the values with the tag `!override` or `!reset`."""
        self._number_keys = number_keys
        self._max_items = max_items
        self._lines: dict[KeyPath, int] = {(): 1}
        # Without aliases, each value takes at least one character of the text.
        self._values_left = len(text) + _MAX_REPEATED_VALUES
        self._characters_left = len(text) + MAX_REPEATED_CHARACTERS
        self._passwords = password_spans(text)
        try:
            self.data: Any = self._parse(text)
        except yaml.MarkedYAMLError as error:
            mark = error.problem_mark or error.context_mark
            if mark and mentions_database_url(text[text.rfind("\n", 0, mark.index) + 1 : mark.index]):
                raise DocumentError(path, mark.line + 1, _URL_NEEDS_QUOTES) from None  # the error may quote a password
            problem = str(error.problem or error.context)
            hint = next((hint for part, hint in _HINTS.items() if part in problem), "")
            if match := re.search(rf"^[ -]*[\w-]+{_NO_BREAK}", text, re.MULTILINE):
                line = text.count("\n", 0, match.end()) + 1
                raise DocumentError(path, line, _NO_BREAK_SENTENCE) from error
            raise DocumentError(path, mark.line + 1 if mark else None, f"not valid YAML: {problem}{hint}") from error
        except yaml.reader.ReaderError as error:
            line = text.count("\n", 0, error.position) + 1
            raise DocumentError(path, line, f"not valid YAML: {error.reason} (U+{error.character:04X})") from error
        except yaml.YAMLError as error:
            raise DocumentError(path, None, f"not valid YAML: {' '.join(str(error).split())}") from error
        except RecursionError as error:
            raise DocumentError(path, None, "the YAML is nested too deeply") from error

    def _parse(self, text: str) -> Any:
        loader = _Loader(text)
        loader.path = self.path
        loader.max_items = self._max_items
        try:
            node = loader.get_single_node()
            return None if node is None else self._read(node, (), loader)
        finally:
            loader.dispose()

    def _read(self, node: yaml.Node, key_path: KeyPath, loader: yaml.SafeLoader) -> Any:
        self._lines[key_path] = node.start_mark.line + 1
        self._reject_split_password(node)
        self._values_left -= 1
        self._characters_left -= len(node.value) if isinstance(node, yaml.ScalarNode) else 0
        if min(self._values_left, self._characters_left) < 0:
            raise self.error(
                "the aliases (*name) expand to too many values: write out only the values needed", key_path
            )
        if isinstance(node, yaml.MappingNode):
            mapping: dict[Any, Any] = {}
            merged: dict[Any, Any] = {}
            for key_node, value_node in node.value:
                self._reject_split_password(key_node)
                if key_node.tag == _MERGE:
                    merged = {**self._read_merged(value_node, key_path, loader), **merged}
                    continue
                key: Any = self._read_scalar(key_node, loader) if isinstance(key_node, yaml.ScalarNode) else None
                may_be_number = bool(key_path) and key_path[-1] in self._number_keys and str(key_node.value).isdecimal()
                if not isinstance(key, str) and not (may_be_number and type(key) is int):
                    raise BadInput(f"{self.path}:{key_node.start_mark.line + 1}: a key must be a plain word")
                if _NO_BREAK in str(key):
                    raise BadInput(f"{self.path}:{key_node.start_mark.line + 1}: {_NO_BREAK_SENTENCE}")
                if key in mapping:
                    raise DocumentError(self.path, key_node.start_mark.line + 1, f"{key!r} is given twice: keep one")
                mapping[key] = self._read(value_node, (*key_path, key), loader)
                self._lines[(*key_path, key)] = key_node.start_mark.line + 1
                if (
                    node.flow_style
                    and len(node.value) == 1
                    and value_node.start_mark.index == value_node.end_mark.index
                ):
                    self.words_in_braces[key_path] = str(key)
            return {**merged, **mapping}
        if isinstance(node, yaml.SequenceNode):
            return [self._read(item, (*key_path, index), loader) for index, item in enumerate(node.value)]
        try:
            return self._read_scalar(node, loader)
        except ValueError as error:  # for example, a date with month 13 or a number with 5,000 digits
            raise self.error(f"this value can't be read: {str(error).partition(';')[0]}", key_path) from error

    def _read_scalar(self, node: yaml.Node, loader: yaml.SafeLoader) -> Any:
        return loader.construct_object(node, deep=True)

    def _reject_split_password(self, node: yaml.Node) -> None:
        """Reject a value that ends inside a URL's password. Another error would quote the rest of the password."""
        if self._passwords and any(node.end_mark.index in span for span in self._passwords):
            raise DocumentError(self.path, node.end_mark.line + 1, _URL_NEEDS_QUOTES)

    def _read_merged(self, node: yaml.Node, place: KeyPath, loader: yaml.SafeLoader) -> dict[str, Any]:
        """Return the keys that `<<: *name`, or a list of such names, adds to the mapping at `place`."""
        merged: dict[str, Any] = {}
        for source in node.value if isinstance(node, yaml.SequenceNode) else [node]:
            if not isinstance(source, yaml.MappingNode):
                raise self.error("`<<` takes the keys of another mapping: write `<<: *name`", place)
            merged = {**self._read(source, place, loader), **merged}
        return merged

    def line(self, place: Iterable[str | int]) -> int:
        """Return the line number of the value at the key path `place`, or of the innermost enclosing value in the file.

        A path in a pydantic model can differ from the path in the file. For example, `kill: {every_seconds: -1}`
        becomes a stream with a list of choices. Steps that do not exist in the file are therefore skipped, and the path
        may omit the key of a mapping that has only one key.
        """
        matched: KeyPath = ()
        for step in place:
            if (*matched, step) not in self._lines:
                value = self._value(matched)
                if isinstance(value, dict) and len(value) == 1 and (*matched, *value, step) in self._lines:
                    matched = (*matched, *value)
            if (*matched, step) in self._lines:
                matched = (*matched, step)
        return self._lines[matched]

    def _value(self, place: KeyPath) -> Any:
        value = self.data
        for step in place:
            value = value[step]
        return value

    def error(self, problem: str | Exception, place: Iterable[str | int] = ()) -> DocumentError:
        """Return an error to raise for the value at `place`."""
        return DocumentError(self.path, self.line(place), str(problem))


def read_document(
    path: Path,
    number_keys: Sequence[str] = (),
    max_items: int | None = None,
    kind: Callable[[Path, str, Sequence[str], int | None], Document] = Document,
) -> Document:
    """Read a YAML file, and parse it with `kind`. The other parameters are those of `Document`. Raises
    `BadInput` if the file is unreadable or invalid.
    """
    return kind(path, read_yaml_text(path), number_keys, max_items)


def read_yaml_text(path: Path) -> str:
    """Return the text for a `Document`. Raises `BadInput` if the file is unreadable or too large."""
    try:
        with path.open("rb") as file:
            data = file.read(MAX_FILE_BYTES + 1)
        if len(data) > MAX_FILE_BYTES:
            raise BadInput(
                f"{path}: is larger than {MAX_FILE_BYTES // 2**20} MB, the limit for a YAML file: is it the right file?"
            )
        return re.sub(r"\r\n?", "\n", data.decode("utf-8"))
    except FileNotFoundError:
        # The path may be a database URL that was given instead of a campaign.
        raise BadInput(f"{redact_input(str(path))}: there is no such file") from None
    except IsADirectoryError as error:
        raise BadInput(f"{path}: is a directory, not a YAML file") from error
    except UnicodeDecodeError as error:
        raise BadInput(f"{path}: is not UTF-8 text (byte {error.start})") from error
    except OSError as error:
        raise BadInput(f"{path}: can't be read: {error.strerror}") from error


def problem_error(sentence: object) -> PydanticCustomError:
    """Return an error for a pydantic validator to raise, which `explain` shows as it is."""
    return PydanticCustomError("problem", "{sentence}", {"sentence": str(sentence)})


def validation_error(sentence: object, *key_path: str | int) -> ValidationError:
    """Return an error for a pydantic validator to raise. `key_path` locates the problem inside the validated value."""
    error = problem_error(sentence)
    return ValidationError.from_exception_data("problem", [InitErrorDetails(type=error, loc=key_path, input=None)])


def explain(error: ValidationError, model: type[BaseModel]) -> tuple[str, KeyPath]:
    """Turn a pydantic error for `model` into a one-sentence message and the key path of the offending value."""
    # Report an unknown key first, because a misspelled key also causes an error about a missing key.
    first = min(error.errors(), key=lambda detail: detail["type"] != "extra_forbidden")
    key_path = first["loc"]
    given = first["input"]
    message = first["msg"]
    name = key_path[-1] if key_path else "?"
    if first["type"] == "problem":
        return first.get("ctx", {}).get("sentence", message), key_path
    if first["type"] == "extra_forbidden":
        return str(unknown_name("key", str(name), _keys_at(model, key_path[:-1]))), key_path
    if first["type"] == "missing":
        return f"{name!r} is missing", key_path
    if first["type"] == "value_error" and not key_path:
        # The error concerns several keys together. Printing the whole input would only hide the cause.
        return message.removeprefix("Value error, "), key_path
    if isinstance(name, int):
        name = f"item {name + 1}"
    if given is None and key_path:
        return f"{name} has no value", key_path
    message = re.sub(r"valid dictionary or instance of \w+", "mapping", message)
    is_quoted = isinstance(given, str) and re.fullmatch(r"[+-]?\d+(\.\d+)?|true|false", given)
    if is_quoted and first["type"] in ("int_type", "float_type", "bool_type"):
        message += ": remove the quotes"
    return f"{name} {redact_input(repr(given)):.60}: {message[0].lower()}{message[1:]}", key_path


def _keys_at(model: type[BaseModel], key_path: KeyPath) -> Iterator[str]:
    """Yield the keys that `model` allows at a key path inside it."""
    inner: Any = model
    for step in key_path:
        if models := _models_in(inner):
            inner = next(choice for choice in models if step in choice.model_fields).model_fields[step].annotation
            if type(None) in get_args(inner):
                inner = get_args(inner)[0]
        else:  # a list or a mapping
            inner = get_args(get_args(inner)[0] if get_origin(inner) is Annotated else inner)[-1]
    yield from {field.alias or name for choice in _models_in(inner) for name, field in choice.model_fields.items()}


def _models_in(annotation: Any) -> list[Any]:
    """Return the model that an annotation names, or the models of a union."""
    annotation = get_args(annotation)[0] if get_origin(annotation) is Annotated else annotation
    choices = get_args(annotation) if isinstance(annotation, UnionType) else (annotation,)
    return [choice for choice in choices if hasattr(choice, "model_fields")]


def to_list(value: Any) -> list[Any]:
    """Return a value that may be written as one item or as a list of items, as a list."""
    return value if isinstance(value, list) else [value]
