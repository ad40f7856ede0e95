"""Derives the form of a response: its body, with wildcards for the values that vary. A pattern states it as `like`.

No rule here depends on the name of a field.
"""

from __future__ import annotations

import json
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import yaml

from rashomon.checking.history.response_patterns import (
    ANY,
    ID,
    ITEMS,
    KEY,
    NUMBER,
    RULE,
    RULE_REGEX,
    TOKEN,
    VALUE,
    WORD,
    is_count,
    is_of_command,
)

FieldPath = tuple[str | int, ...]
ResponsePattern = dict[str, Any]
"""The keys of an `OperationResponse`, as a description writes them."""

_MAX_DEPTH = 8
_MAX_ITEMS = 40
_MAX_TEXT_LENGTH = 120
_MAX_CODE = 999_999
_MIN_RANDOM_SAMPLES = 4
_CODE = re.compile(r"(?<![\w-])(\d{1,6}|[A-Z_]+\d{3,5})(?!\w)")
"""Matches a word that may be a status code. Unlike other words with digits, it is constant until it is seen to vary."""
_CODE_OR_ID = re.compile(f"{ID}|{_CODE.pattern}")
_LABELED_CODE = re.compile(r"[A-Za-z_]+[=:]-?\d{1,6}")
"""Matches a field such as `code=0`, with which the output of a command may report a failure."""
_DATE = re.compile(r"(?:[A-Z][a-z]{2},? +|\d{1,4} +){2,4}\d\d:\d\d:\d\d(?: [A-Z]{3,4}\b)?")
_TABLE_RULE = re.compile(f"(?m)^{RULE_REGEX}$")
_DAY_IN_LOG = re.compile(r"\b(?:\d+/\d+/\d+|[IWEF]\d{4})(?= \d\d:\d\d)")
"""Matches a date that looks like codes, and that would therefore count as constant until the next day."""


class _NumberPlace(NamedTuple):
    """Identifies a number in the output of a command. A status may stand next to a duration, so each number varies alone."""

    line: str
    """The line without its numbers."""
    later_lines: int
    """How many such lines follow."""
    position: int


class ResponseForm(NamedTuple):
    status: int | str
    like: Any

    @property
    def pattern(self) -> ResponsePattern:
        return self._asdict()

    @property
    def fields(self) -> dict[FieldPath, Any]:
        """The scalars and the empty collections of the body."""
        return dict(_leaves(self.like, ()))

    @property
    def shape(self) -> str:
        """A text that is equal for forms that differ only in their numbers."""
        fields = ((path, without_numbers(value)) for path, value in self.fields.items())
        return repr((self.status, sorted(map(repr, fields))))

    @property
    def numbers(self) -> dict[FieldPath, list[int]]:
        """The constant numbers of each field that has any. Each number in the text of a command has its own path."""
        fields = self.fields
        for path, text in self._texts_of_command.items():
            del fields[path]
            fields |= {(*path, *place): number[0] for place, number in _numbers_in(text).items()}
        return {
            path: [int(digits) for digits in re.findall(r"\d+", str(value))]
            for path, value in fields.items()
            if without_numbers(value) != value
        }

    @property
    def _texts_of_command(self) -> dict[FieldPath, str]:
        fields = self.fields if is_of_command(self.status) else {}
        return {path: value for path, value in fields.items() if isinstance(value, str)}

    def varying_at(self, paths: Collection[FieldPath]) -> ResponseForm:
        """Return the form with wildcards for the numbers at some paths, which are those of `fields` or of `numbers`."""

        texts = {path: _mask_numbers(text, paths, path) for path, text in self._texts_of_command.items()}
        fields = {path: without_numbers(value) for path, value in self.fields.items() if path in paths}
        return self.replacing(texts | fields)

    def replacing(self, value_by_path: Mapping[FieldPath, Any]) -> ResponseForm:
        def replaced(like: Any, path: FieldPath) -> Any:
            if isinstance(like, dict):
                return {name: replaced(part, (*path, name)) for name, part in like.items()}
            if isinstance(like, list):
                return [replaced(part, (*path, index)) for index, part in enumerate(like)]
            return value_by_path.get(path, like)

        return ResponseForm(self.status, replaced(self.like, ()))


class KnownWords(NamedTuple):
    """The words of a response that are known to be data."""

    key: str
    values: Collection[str] = ()
    names: Collection[str] = ()
    """Other words that vary although they may lack a digit, such as the names of hosts."""
    is_output: bool = False
    """Whether the response is the output of a command. It is never shortened, because its end often has the outcome."""

    def generalize(self, body: Any, depth: int = 0) -> Any:
        """Return a body with wildcards for everything that varies by its nature, such as keys, times and addresses."""
        if isinstance(body, str):
            return self._generalize_text(body.strip())
        if isinstance(body, dict | list):
            return self._generalize_collection(body, depth)
        if not is_count(body):
            return body
        if str(body) in self.values:
            return VALUE
        return NUMBER if isinstance(body, float) or body > _MAX_CODE else body

    def _generalize_collection(self, body: dict[str, Any] | list[Any], depth: int) -> Any:
        if body and (depth >= _MAX_DEPTH or len(body) > _MAX_ITEMS or (depth and self._lists_names(body))):
            return ITEMS
        if isinstance(body, list):
            return [self.generalize(part, depth + 1) for part in body]
        return {KEY if name == self.key else name: self.generalize(part, depth + 1) for name, part in body.items()}

    def _lists_names(self, body: dict[str, Any] | list[Any]) -> bool:
        """Return whether a collection has an entry for each of some replicas, as a vector clock does."""
        if not all(
            isinstance(name, str) and without_numbers(self._generalize_text(name)) in (ID, WORD) for name in body
        ):
            return False
        return isinstance(body, list) or all(without_numbers(self.generalize(part)) == NUMBER for part in body.values())

    def _generalize_text(self, text: str) -> str:
        for value in sorted((value for value in self.values if value in text), key=len, reverse=True):
            text = text.replace(value, VALUE)
        if self.key:
            text = text.replace(self.key, KEY)
        if text in self.names:
            return WORD
        if len(text) > _MAX_TEXT_LENGTH and not self.is_output and " " in text:
            text = f"{text[:_MAX_TEXT_LENGTH].rpartition(' ')[0]}{ANY}"
        if self.is_output:  # the width of a table depends on its values
            text = _TABLE_RULE.sub(RULE, re.sub(" +", " ", text))
        text = _DAY_IN_LOG.sub(ID, _DATE.sub(ANY, text))
        text = re.sub(f"{TOKEN}+", lambda token: self._generalize_token(token[0]), text)
        return text if self.is_output or len(text) < 2 * _MAX_TEXT_LENGTH else WORD

    def _generalize_token(self, token: str) -> str:
        if self.is_output and _LABELED_CODE.fullmatch(token):
            return token
        if re.search(r"\d", token):
            return token if all(map(_CODE.fullmatch, token.strip("-.:").split("/"))) else ID
        return WORD if any(part in self.names for part in re.split(r"[.:/@]", token)) else token


def without_numbers(value: Any) -> Any:
    if isinstance(value, str):
        return _CODE.sub(ID, value)
    return NUMBER if is_count(value) else value


def _numbers_in(output: str) -> dict[_NumberPlace, re.Match[str]]:
    """Return the numbers in an output, and the wildcards for numbers, with the last one first."""
    numbers: dict[_NumberPlace, re.Match[str]] = {}
    later_lines = Counter[str]()
    for line in reversed(list(re.finditer(r".+", output))):
        shape = without_numbers(line[0].strip())
        matches = list(enumerate(_CODE_OR_ID.finditer(output, *line.span())))
        numbers |= {_NumberPlace(shape, later_lines[shape], position): match for position, match in reversed(matches)}
        later_lines[shape] += 1
    return numbers


def _mask_numbers(output: str, varying: Collection[FieldPath], path: FieldPath = ()) -> str:
    """Replace the numbers whose place, appended to the `path` of the output, is in `varying`."""
    for place, number in _numbers_in(output).items():
        if (*path, *place) in varying:
            output = output[: number.start()] + ID + output[number.end() :]
    return output


def merge_forms(forms: Sequence[ResponseForm], min_distinct: int = 2) -> list[ResponseForm]:
    """Return the distinct forms of responses with one meaning. A number varies if it has `min_distinct` values among them."""
    merged: dict[str, ResponseForm] = {}
    for status in dict.fromkeys(form.status for form in forms):
        samples = [form.like for form in forms if form.status == status]
        for like in _mark_varying(samples, min_distinct, is_of_command(status)):
            merged.setdefault(json.dumps([status, like], sort_keys=True), ResponseForm(status, like))
    return list(merged.values())


def _mark_varying(samples: list[Any], min_distinct: int, is_output: bool) -> list[Any]:
    """Return the values that one field has in several responses, with wildcards for the parts that vary."""
    samples = [sample.copy() if isinstance(sample, dict | list) else sample for sample in samples]
    if len({len(sample) for sample in samples if isinstance(sample, list)}) > 2:
        return [ITEMS if isinstance(sample, list) and sample else sample for sample in samples]
    for name in dict.fromkeys(name for sample in samples for name in _children(sample)):
        parents = [sample for sample in samples if name in _children(sample)]
        children = _mark_varying([parent[name] for parent in parents], min_distinct, is_output)
        for parent, child in zip(parents, children, strict=True):
            parent[name] = child
    texts = {without_numbers(sample) for sample in samples if isinstance(sample, str)}
    if len(texts - {ID}) >= _MIN_RANDOM_SAMPLES and not any(" " in text for text in texts):
        return [WORD if isinstance(sample, str) else sample for sample in samples]
    if is_output and all(isinstance(sample, str) for sample in samples):
        return _mark_varying_in_outputs(samples, min_distinct)
    masked = [without_numbers(sample) for sample in samples]

    def varies(mask: Any) -> bool:
        values = {repr(sample) for sample, other in zip(samples, masked, strict=True) if other == mask}
        return len(values) >= min_distinct or repr(mask) in values

    return [mask if varies(mask) else sample for sample, mask in zip(samples, masked, strict=True)]


def _mark_varying_in_outputs(outputs: list[str], min_distinct: int) -> list[str]:
    values_by_place = defaultdict(set)
    for output in outputs:
        for place, number in _numbers_in(output).items():
            values_by_place[place].add(number[0])
    varying = {place for place, values in values_by_place.items() if len(values) >= min_distinct or ID in values}
    return [_mask_numbers(output, varying) for output in outputs]


def _children(like: Any) -> dict[Any, Any]:
    if isinstance(like, list):
        return dict(enumerate(like))
    return like if isinstance(like, dict) else {}


def _leaves(like: Any, path: FieldPath) -> Iterator[tuple[FieldPath, Any]]:
    if not _children(like):
        yield path, like
    for name, child in _children(like).items():
        yield from _leaves(child, (*path, name))


def as_flow_yaml(value: Any) -> str:
    """Format a value as YAML on one line."""
    text: str = yaml.safe_dump([value], default_flow_style=True, sort_keys=False, allow_unicode=True, width=10_000)
    line = text.strip()[1:-1]
    is_awkward = "\n" in line or "? '' :" in line  # PyYAML writes an empty key like that
    return json.dumps(value, ensure_ascii=False) if is_awkward else line
