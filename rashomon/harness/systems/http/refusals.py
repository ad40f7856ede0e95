"""Decides from the forms of two responses whether one of them denies what the other acknowledges.

A change without effect was either refused, or acknowledged and lost. Taking the second for the first would hide a bug, so a
response is a refusal only if it has given up what marks the acknowledgment. No rule depends on a name or a word.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

from rashomon.checking.history.response_forms import FieldPath, ResponseForm, ResponsePattern, merge_forms
from rashomon.checking.history.response_patterns import ANY, WILDCARD, as_http_status, is_like, is_of_command
from rashomon.harness.systems.http.observed import ObservedResponse


class FormDifference:
    """How the form of a response differs from the form of a success."""

    def __init__(self, form: ResponseForm, success: ResponseForm) -> None:
        self._status = success.status
        self._fields = form.fields
        self._expected = {path: value for path, value in success.fields.items() if path or value not in ("", {})}
        self._kept = {path: value for path, value in self._expected.items() if self._has(path, value)}
        self._changed = [path for path in self._expected if path not in self._kept]

    def _has(self, path: FieldPath, expected: Any) -> bool:
        if path not in self._fields:
            return False
        value = self._fields[path]
        extends_text = _is_wording(expected) and str(value).startswith(f"{expected} ")
        return repr(value) == repr(expected) or is_like(expected, value, "") or extends_text

    @property
    def only_adds(self) -> bool:
        """Whether the response has everything that the success has."""
        return not self._changed

    @property
    def negates(self) -> bool:
        """Whether something that is true in the success is false, and nothing is still true."""
        return not self._keeps_truth and any(self._fields.get(path) is False for path in self._lost_truths)

    @property
    def keeps_wording(self) -> bool:
        return any(map(_is_wording, self._kept.values()))

    @property
    def has_other_fields(self) -> bool:
        return self._fields.keys() != self._expected.keys() or any(map(self._has_other_words, self._changed))

    def _has_other_words(self, path: FieldPath) -> bool:
        """Return whether a command has printed a text of another length, without any word of the success.

        The words of such a text take the place of fields.
        """
        texts = self._fields.get(path), self._expected[path]
        words, expected = (re.findall(r"\w+", WILDCARD.sub("", str(text)).lower()) for text in texts)
        return is_of_command(self._status) and len(words) != len(expected) and set(words).isdisjoint(expected)

    @property
    def has_other_code(self) -> bool:
        return any(map(self._is_other_code, self._changed))

    @property
    def _keeps_truth(self) -> bool:
        return any(value is True for value in self._kept.values())

    @property
    def _lost_truths(self) -> list[FieldPath]:
        return [path for path in self._changed if self._expected[path] is True]

    def denies(self, is_text_enough: bool, is_also_for_reads: bool = False) -> bool:
        """Return whether the response is a refusal. `is_also_for_reads` means that it also comes in place of a value."""
        if self._keeps_truth or (self.only_adds and self._expected):
            return False
        if is_also_for_reads:
            return True
        if self.keeps_wording:
            return self.negates and self.has_other_fields and len(self._lost_truths) == 1
        if self.negates or self.has_other_code:
            return True
        if any(value is True for value in self._fields.values()) or any(value == 0 for value in self._kept.values()):
            return False
        if any(map(self._is_gone_or_filled, self._changed)):
            return True
        return is_text_enough and any(_is_wording(self._fields.get(path)) for path in self._changed)

    def _is_gone_or_filled(self, path: FieldPath) -> bool:
        """Return whether a field is absent, or an empty one has a content. A shorter list of replicas does not count."""
        if path and isinstance(path[-1], int):
            return False
        return path not in self._fields or self._expected[path] in (None, "", False)

    def _is_other_code(self, path: FieldPath) -> bool:
        """Return whether a number has changed as a status code does, and not as a count of replicas does."""
        value = self._fields.get(path)
        expected = self._expected[path]
        is_code = type(expected) is int and expected in (0, self._status)
        return type(value) is int and (value < 0 or is_code or (value, expected) == (0, 1))

    def conditions(self) -> Iterator[ResponsePattern]:
        """Yield the patterns for single fields that contradict the success. They also match a refusal with another reason."""
        for kind in (bool, int, str):
            for path in self._changed:
                value = self._fields.get(path)
                is_nameable = path and not any("." in str(part) or part == "" for part in path)
                is_telling = value is False or self._is_other_code(path) or _is_wording(value)
                if type(value) is kind and is_nameable and is_telling and not WILDCARD.search(str(value)):
                    yield {"body": {".".join(map(str, path)): value}}


def refusal_patterns(
    forms: Sequence[ResponseForm], success: ResponseForm | None, others: Sequence[ObservedResponse]
) -> list[ResponsePattern]:
    """Return patterns for the forms of refusals that match none of the `others`. Without a `success`, they are exact."""
    patterns = []
    for form in merge_forms(forms):
        wider = list(_wider_patterns(form, success)) if success else []
        fitting = (pattern for pattern in (*wider, form.pattern) if not any(other.matches(pattern) for other in others))
        if (pattern := next(fitting, None)) and pattern not in patterns:
            patterns.append(pattern)
    return patterns


def _wider_patterns(form: ResponseForm, success: ResponseForm) -> Iterator[ResponsePattern]:
    if as_http_status(form.status) >= 300:
        yield {"status": form.status}
        return
    if is_of_command(form.status):
        return  # its fields are only the names of streams
    yield from FormDifference(form, success).conditions()
    if isinstance(form.like, dict) and isinstance(success.like, dict):
        reasons = {name: ANY for name, value in form.like.items() if name not in success.like and value is not False}
        yield form._replace(like=form.like | reasons).pattern


def has_verdict(form: ResponseForm) -> bool:
    """Return whether a form has a constant by which it may report its outcome."""
    return any(value is True or value in (0, "") or _is_wording(value) for value in form.fields.values())


def _is_wording(value: Any) -> bool:
    """Return whether a field has constant words."""
    return isinstance(value, str) and any(map(str.isalpha, WILDCARD.sub("", value)))
