"""Learns which live value has taken the place of a recorded value, by comparing the two responses to a request.

A token is unique, so it is replaced wherever it occurs. A numeric ID is replaced only where a request names its entity, and
a version only in a field whose name suggests a version.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Any
from urllib.parse import quote, unquote

from rashomon.checking.history.operations import grouped
from rashomon.flows.har.exchanges import LiteralResponse, RecordedRequest
from rashomon.flows.har.fields import (
    URL_START,
    HttpField,
    header_fields,
    input_fields,
    owner_of,
    parse_json,
    rewrite_url,
    unescape,
    url_fields,
)
from rashomon.flows.har.names import (
    VERSION_NAME,
    entity_of,
    is_id_name,
    is_number,
    is_token,
    looks_random,
    may_be_short_ids,
    noun_of,
)
from rashomon.flows.har.secrets import is_token_name

_LARGE_ID_DIGITS = 8
"""An ID with this many digits is random, or comes from a sequence that the search has moved."""
_WORD = re.compile(r"[\w%+/.:~|$-]+=*", re.ASCII)
_UUID = r"[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}"
_PARTS = (_WORD, re.compile(r"[\w-]+", re.ASCII), re.compile(rf"{_UUID}|[A-Za-z\d]+"))
"""Split a text into ever smaller parts, each of which may be a token."""


_FieldsByContext = defaultdict[Hashable, list[HttpField]]


class ValueMap:
    """Maps recorded tokens, IDs and versions to their live values."""

    def __init__(self) -> None:
        self._tokens: dict[str, str] = {}
        self._live_tokens: set[str] = set()
        self._credentials_by_user: dict[str, dict[str, str]] = {}
        """The tokens that may be renewed. The latest live value counts, whereas an ID keeps its first live value."""
        self._ids: dict[tuple[str, str], dict[bool, str]] = {}
        """The live IDs by entity and recorded ID, then by whether a path had them: `/issues/1` may not be `issue_id=1`."""
        self._versions: dict[str, dict[str, str]] = {}
        """The live versions by recorded version, and then by the recorded ID of their object. The latest has the ID ""."""

    def knows(self, recorded: str) -> bool:
        return recorded in self._tokens

    def is_taken(self, live: str) -> bool:
        return live in self._live_tokens

    def translate(self, field: HttpField, user: str, object_ids: Sequence[str] = ()) -> str:
        """Return the live value for a field. `object_ids` are the recorded IDs in the field's request."""
        value = field.value
        if VERSION_NAME.search(field.name) and (versions := self._versions.get(version := _bare_version(value))):
            return value.replace(version, next(versions[key] for key in (*object_ids, "") if key in versions))
        if field.name and (ids := self._ids.get((entity_of(field.name, field.owner), value))):
            return ids.get(field.place == "path") or ids[field.place != "path"]
        if value not in self._tokens and field.place != "path" and _is_url(value):
            return rewrite_url(value, lambda part: self.translate(part, user))
        return self._replace_tokens(value, self._credentials_by_user.get(user, {}))

    def _replace_tokens(self, text: str, credentials: Mapping[str, str], level: int = 0) -> str:
        if text in self._tokens:
            return credentials.get(text) or self._tokens[text]
        if (decoded := unquote(text)) in self._tokens:
            live = self._replace_tokens(decoded, credentials)
            return text if live == decoded else quote(live, "", errors="replace")
        if level == len(_PARTS) or len(text) < 6:
            return text
        return _PARTS[level].sub(lambda part: self._replace_tokens(part[0], credentials, level + 1), text)

    def add_token(self, old: str, new: str, level: int = 1) -> None:
        if old in self._tokens or new in self._live_tokens:
            return
        self._tokens[old] = new
        self._live_tokens.add(new)
        for pattern in _PARTS[level:]:
            if pattern.sub("", old) == pattern.sub("", new):
                for old_part, new_part in zip(pattern.findall(old), pattern.findall(new), strict=False):
                    if is_token(old_part):
                        self.add_token(old_part, new_part, len(_PARTS))

    def add_credential(self, old: str, new: str, user: str) -> None:
        self.add_token(old, new)
        self._tokens.setdefault(old, new)
        self._credentials_by_user.setdefault(user, {})[old] = new

    def add_id(self, old: HttpField, new: str, overrides: bool) -> None:
        ids = self._ids.setdefault((entity_of(old.name, old.owner), old.value), {})
        if overrides or (old.place == "path") not in ids:
            ids[old.place == "path"] = new

    def add_ids_of(self, other: ValueMap) -> None:
        self._ids |= other._ids

    def add_version(self, old: str, new: str, object_id: str) -> None:
        if version := _bare_version(old):
            self._versions.setdefault(version, {}).update(dict.fromkeys((object_id, ""), _bare_version(new)))


class ResponseMatcher:
    """Pairs the values of a recorded response with those of the live response, and adds them to a `ValueMap`."""

    def __init__(self, values: ValueMap, recorded: RecordedRequest) -> None:
        self._values = values
        self._recorded = recorded
        self._owner = owner_of(recorded.request.path)
        ids = [
            field.value
            for field in url_fields(recorded.request.path)
            if is_number(field.value) or looks_random(field.value)
        ]
        self._object_id = ids[0] if ids else ""

    def match(self, live: LiteralResponse) -> None:
        expected = self._recorded.response
        is_result = not self._recorded.request.is_reading
        for field in header_fields(expected):
            self._match_value(field, live.header(field.name), is_result)
        old = parse_json(expected.text)
        new = parse_json(live.text)
        if old is not None and new is not None:
            self._match_json(HttpField("id", "", self._owner), old, new, is_result)
        elif expected.text and live.text:
            self._match_text(expected.text, live.text)

    def _match_value(self, field: HttpField, new: str, is_result: bool = False, object_id: str = "") -> None:
        """Learn one pair. `is_result` says that a write returned the value outside any list, so the pair is certain."""
        old = field.value
        if not old or not new:
            return
        if VERSION_NAME.search(field.name):
            self._values.add_version(old, new, object_id or self._object_id)
            if not is_token(old):
                return
        if is_number(old) and len(old) < _LARGE_ID_DIGITS:
            if is_number(new) and (
                len(new) >= _LARGE_ID_DIGITS or (is_id_name(field.name) and (is_result or old == new))
            ):
                self._values.add_id(field, new, is_result)
        elif re.search(r'[\s"<]', old):
            if old != new:
                self._match_text(old, new)
        else:
            self._match_word(field, new, is_result)

    def _match_word(self, field: HttpField, new: str, is_result: bool) -> None:
        old = field.value
        is_random = len(old) >= 5 and (looks_random(old) or looks_random(new) or may_be_short_ids(old, new))
        if field.place != "path" and ((_is_url(old) and _is_url(new)) or field.name == "location"):
            self._match_url(old, new, is_result)
        elif is_token_name(field.name) and (is_random or (len(old) >= 6 and field.name != "key")):
            self._values.add_credential(old, new, self._recorded.user)
        elif is_random and not re.fullmatch(r"\d{4}-\d\d-\d\d|-?\d+\.\d+|.*@.*", old):
            self._values.add_token(old, new)
        elif is_result and is_id_name(field.name) and (field.place != "path" or may_be_short_ids(old, new)):
            self._values.add_id(field, new, overrides=False)
            if len(old) == len(new) >= 6:
                self._values.add_token(old, new)

    def _match_url(self, old: str, new: str, is_result: bool) -> None:
        old_by_name, live_by_name = (grouped(url_fields(url), attrgetter("place", "name")) for url in (old, new))
        for name, fields in old_by_name.items():
            if len(fields) == len(live_by_name[name]):
                for field, live in zip(fields, live_by_name[name], strict=True):
                    if field.owner and (field.owner == live.owner or field.place == "query"):
                        self._match_value(field, live.value, is_result)
                    elif looks_random(field.value) and looks_random(live.value):
                        self._match_value(field, live.value)

    def _match_json(self, field: HttpField, old: Any, new: Any, is_result: bool, object_id: str = "") -> None:
        if isinstance(old, dict) and isinstance(new, dict):
            owner = noun_of(str(old.get("__typename", ""))) or noun_of(field.name) or field.owner
            for key in (key for key in old if key in new):
                is_page = key == "items" and "id" not in old and owner.endswith("s")
                child = HttpField("id" if is_page else key, "", owner)
                self._match_json(child, old[key], new[key], is_result, str(old.get("id", object_id)))
        elif isinstance(old, list) and isinstance(new, list):
            for old_element, new_element in self._align(field, old, new):
                self._match_json(field, old_element, new_element, False, object_id)
        elif type(old) is type(new) and type(old) in (str, int, float):
            self._match_value(field._replace(value=str(old)), str(new), is_result, object_id)

    def _align(self, field: HttpField, old: list[Any], new: list[Any]) -> Iterable[tuple[Any, Any]]:
        """Pair the elements of two lists by known ID, content, or else position. Random IDs may decide the order."""

        def keys(element: Any, is_recorded: bool) -> tuple[Hashable, ...]:
            members = element if isinstance(element, dict) else {"id": element}
            identity = str(members.get("id", members))
            if is_recorded:
                identity = self._values.translate(field._replace(value=identity), self._recorded.user)
            words = (value for value in members.values() if isinstance(value, str) and not looks_random(value))
            return identity, frozenset(word for word in words if not re.search(r"^\d+$|\d:\d\d", word)), None

        old_keys = {index: keys(element, True) for index, element in enumerate(old)}
        new_keys = {index: keys(element, False) for index, element in enumerate(new)}
        for criterion in range(3):
            old_by_key, new_by_key = (
                grouped(remaining, {index: key[criterion] for index, key in remaining.items()}.get)
                for remaining in (old_keys, new_keys)
            )
            for key, indexes in old_by_key.items():
                if len(indexes) == len(new_by_key[key]):
                    for old_index, new_index in zip(indexes, new_by_key[key], strict=True):
                        del old_keys[old_index], new_keys[new_index]
                        yield old[old_index], new[new_index]

    def _match_text(self, old: str, new: str) -> None:
        """Pair the inputs that have the same name, and the changed words that follow the same words."""
        old_inputs, new_inputs = (grouped(input_fields(page, self._owner), attrgetter("name")) for page in (old, new))
        self._match_groups(old_inputs, new_inputs)
        old_words, new_words = (_WORD.findall(unescape(text)) for text in (old, new))
        common = {word for word in set(old_words) & set(new_words) if not is_number(word)}
        for word in sorted(filter(looks_random, common)):
            for field in url_fields(word) if _is_url(word) else [HttpField("", word)]:
                if looks_random(field.value):
                    self._values.add_token(field.value, field.value)
        old_segments, new_segments = (set("/".join(words).split("/")) for words in (old_words, new_words))
        segments = {segment for segment in old_segments & new_segments if len(segment) > 2 and not is_number(segment)}
        self._match_groups(_changed_words(old_words, common, segments), _changed_words(new_words, common, segments))

    def _match_groups(self, old: _FieldsByContext, new: _FieldsByContext) -> None:
        for context, fields in old.items():
            live = [field.value for field in new[context]]
            if is_token_name(fields[0].name) or VERSION_NAME.search(fields[0].name):
                pairs = list(zip(fields, live, strict=False))
            else:
                guesses = {field.value: self._values.translate(field, self._recorded.user) for field in fields}
                known = set(guesses.values()) & set(live)
                unknown = {field.value: field for field in fields if guesses[field.value] not in known}
                unused = [value for value in dict.fromkeys(live) if value not in known]
                pairs = list(zip(unknown.values(), unused, strict=False))
                if len(unknown) != len(unused):  # pair only tokens, and only if the recorded body may be truncated
                    pairs = [pair for pair in pairs if len(unknown) < len(unused) and is_token(pair[0].value)]
            for field, value in pairs:
                self._match_value(field, value)


def _changed_words(words: list[str], common: set[str], segments: set[str]) -> _FieldsByContext:
    """Group the words that are not `common` by their context: the two previous words, and a link's unchanged `segments`."""
    words = ["", "", *(word for word in words if word != ":")]
    changed = _FieldsByContext(list)
    for index, word in enumerate(words):
        if word and word not in common:
            link, name = words[index - 2 : index]
            context = tuple(tuple(part for part in text.split("/") if part in segments) for text in (link, name, word))
            value = word if _is_url(word) else unquote(word)
            owner = owner_of(link) if "/" in link else ""
            changed[context].append(HttpField(name.rstrip("=:") if name in common else "", value, owner))
    return changed


def _is_url(text: str) -> bool:
    may_be_base64 = re.fullmatch(r"(?!/[a-z]{3,}/)(?=.*[A-Z])[A-Za-z\d+/]{20,}=*", text) and is_token(text)
    return URL_START.match(text) is not None and " " not in text and not may_be_base64


def _bare_version(text: str) -> str:
    """Remove the quotes of an ETag."""
    return text.removeprefix("W/").strip('"')
