"""Guesses which words of the examples are the key and the values. Experiments decide among the guesses."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import permutations
from typing import Any, NamedTuple
from urllib.parse import parse_qsl

from rashomon.harness.examples.curl import DELETING, CurlExample, words_of

_MAX_WRITES = 40
_MAX_READS = 12
_MAX_PER_EXAMPLE = 6
_MAX_WORDS = 40
_MAX_CHANGES = 6

_WRITING = {"set", "put", "write", "insert", "update", "upsert", "propose", "create"}
_READING = {"get", "read", "query", "fetch", "lookup"}
_STRONG = re.compile(r"consistent|lineari[sz]able|strong|quorum")
_WEAK = {"stale", "local", "weak", "eventual", "relaxed", "none", "false", "watch", "wait"}
_ROUTE = re.compile(rf"(?i)api|v\d+|kvs?|store|keys?|data|db|raft|true|false|{'|'.join(sorted(_WRITING | _READING))}")
_STATUS = re.compile(
    r"stat(us|s|e)|(is)?leader|master|role|info|health\w*|raft|cluster|metrics|nodes?|self|whoami|debug"
)
_KEY_FIELD = re.compile(r"(?i)k|\w*key|name|id")
_VALUE_FIELD = re.compile(r"(?i)v|val|\w*value|data|content")
_SAMPLE_KEY = re.compile(r"(?i)foo|hello|test|[akx]\d*|.+key.*|key.+")
_SAMPLE_VALUE = re.compile(r"(?i)bar|world|[by]\d*|\d+|.+val.*|value.+")
_OLD_FIELD = re.compile(r"(?i).*(old|prev|expect|match|compare|current).*|from")
_NEW_FIELD = re.compile(r"(?i).*new.*|to")
_SWAPPING = re.compile(r"cas|swap|compare\w*|expect\w*|prev\w*|old\w*|match")
_NAME_OF_COMMAND = re.compile(r"op|operation|action|cmd|command|method|type|k|name|id")
_USUAL_HEADERS = ("Accept", "Authorization", "Content-Type")
_TERM = re.compile(r"""[^\W_]+|[^\w\s/?&=:,"'{}\[\].-]""")
"""Matches a word of a request, or a character that is more than a separator."""

_IN_URL = re.compile(r"[^/?&=]+")
_IN_JSON = re.compile(r'"((?:\\.|[^"\\])*)"|-?\d[\d.eE+-]*|true|false')
_IN_STRING = re.compile(r"""\\u\w{4}|\\.|([^\s=:,;'"()\\]+)""")
"""Matches a word, which is its group, or an escape."""
_FORM = re.compile(r"[^\s={]+=[^&]*(&[^\s=]+=[^&]*)*")
_MARK_BY_PLACEHOLDER = {"key": "\ue000", "value": "\ue001", "old": "\ue002", "new": "\ue003"}


class Candidate(NamedTuple):
    """A request that may read or change a key."""

    operation: dict[str, Any]
    """The keys of an `HttpOperation`."""
    example: CurlExample
    needs_strings: bool = False
    """Whether the example sends its value as a JSON string."""
    sample_key: str = ""
    """The word of the example that `{key}` has replaced."""


class _Word(NamedTuple):
    """A part of an example that may be the key or the value."""

    in_body: bool
    start: int
    end: int
    text: str
    field: str = ""
    """The name of the field or parameter that has this word as its value."""
    is_name: bool = False
    """Whether the word is itself the name of a field or parameter."""
    is_last: bool = False
    """Whether the word ends the path, or the body."""
    is_literal: bool = False
    """Whether the word is a number or a boolean in JSON."""
    header: str = ""
    """The name of the header that has the word, if it is in neither the path nor the body."""


def write_candidates(examples: Sequence[CurlExample]) -> list[Candidate]:
    """Return the possible writes, with the most likely one first."""
    read_words = {word.text for example in examples if _may_read(example) for word in _words(example)}
    scored = []
    for example in examples:
        verbs = _verbs(example)
        words = _words(example)
        is_get = example.method == "GET" and not any(_VALUE_FIELD.fullmatch(word.field) for word in words)
        if not verbs & _WRITING and (is_get or verbs & _READING):
            continue
        pairs = [
            (_key_score(key) + 2 * (key.text in read_words) + _value_score(value), key, value)
            for key, value in permutations(words, 2)
            if not _overlap(key, value)
        ]
        pairs.sort(key=lambda pair: -pair[0])
        scored += [(score, _candidate(example, key=key, value=value)) for score, key, value in pairs[:_MAX_PER_EXAMPLE]]
    return _best(scored, _MAX_WRITES)


def read_candidates(examples: Sequence[CurlExample], write: Candidate) -> list[Candidate]:
    """Return the possible reads for a write, with the most likely one first. The last ones are derived from the write."""
    written = {word.text for word in _words(write.example)}
    scored = []
    for example in filter(_may_read, examples):
        verbs = _verbs(example)
        strength = 3 if any(map(_STRONG.fullmatch, verbs)) else 0
        if verbs & _WEAK:
            strength = -4
        keys = [(_key_score(key) + 2 * (key.text in written) + strength, key) for key in _words(example)]
        keys.sort(key=lambda pair: -pair[0])
        scored += [(score, _candidate(example, key=key)) for score, key in keys[: _MAX_PER_EXAMPLE // 2]]
    return [*_best(scored, _MAX_READS), *_derived_reads(write)]


def status_candidates(examples: Sequence[CurlExample]) -> list[Candidate]:
    """Return the requests that may show a replica's role."""
    queries = [example for example in examples if example.method == "GET" and not _verbs(example) & _WRITING]
    # These requests are sent unchanged, so a path that may do anything else is left alone.
    about_status = [
        query for query in queries if query.path == "/" or any(map(_STATUS.fullmatch, words_of(_route(query))[-1:]))
    ]
    return _best([(0, _candidate(example)) for example in about_status], _MAX_READS)


def delete_candidates(deletions: Sequence[CurlExample], known: Sequence[Candidate]) -> list[Candidate]:
    """Return the possible deletes of one key, given the `known` write and read.

    A wrong guess could delete the user's data. Apart from its verb, a candidate therefore has only words that the known
    requests have too, so that neither the example's key nor an option such as `recurse` remains.
    """
    known_terms = {term for request in known for term in _terms(request)}

    def is_harmless(term: str) -> bool:
        return term in known_terms or any(pattern.fullmatch(term) for pattern in (DELETING, _ROUTE, _NAME_OF_COMMAND))

    scored = []
    for example in deletions:
        for key in _key_words(example, known):
            candidate = _candidate(example, key=key)
            if candidate and all(map(is_harmless, _terms(candidate))) and not _may_name_other_key(candidate, known):
                scored.append((_key_score(key), candidate))
    return _best(scored, _MAX_CHANGES)


def _may_name_other_key(deletion: Candidate, known: Sequence[Candidate]) -> bool:
    """Return whether a request lists a fixed word next to its key, or has none where the `known` requests have their key."""
    lists = re.findall(r"\[([^][{}]*\{key\}[^][]*)\]", json.dumps(deletion.operation.get("body")))
    if any("," in items for items in lists):
        return True
    method, route = _method_and_route(deletion)
    for parent, has_key, _ in (_method_and_route(request)[1].partition("/{key}") for request in known):
        if has_key and "{key}" not in route and f"{route}/".startswith(f"{parent}/"):
            rest = route.removeprefix(parent).strip("/")
            if not DELETING.fullmatch(rest) and (rest or method == "DELETE"):
                return True
    return False


def _method_and_route(candidate: Candidate) -> tuple[str, str]:
    method, _, path = candidate.operation["request"].partition(" ")
    return method, path.partition("?")[0]


def mentions_cas(example: CurlExample) -> bool:
    return any(map(_SWAPPING.fullmatch, [*_verbs(example), *words_of(" ".join(example.headers))]))


def cas_candidates(examples: Sequence[CurlExample], known: Sequence[Candidate]) -> list[Candidate]:
    """Return the possible compare-and-sets, given the `known` write and read, with the most likely one first."""
    scored = []
    for example in examples:
        is_likely = mentions_cas(example)
        key = max(_key_words(example, known), key=_key_score, default=None)
        if key is None or (_may_read(example) and not is_likely):
            continue
        values = [
            word
            for word in (*_words(example), *_words_in_headers(example))
            if not (word.is_name or _overlap(word, key) or _ROUTE.fullmatch(word.text) or _is_verb(word))
        ]
        for old, new in permutations(values, 2):
            if not _overlap(old, new):
                score = 20 * is_likely + _swap_score(old, new)
                scored.append((score, _candidate(example, key=key, old=old, new=new)))
    return _best(scored, _MAX_CHANGES)


def _is_verb(word: _Word) -> bool:
    return word.text.lower() in ("cas", "swap") or DELETING.fullmatch(word.text.lower()) is not None


def _swap_score(old: _Word, new: _Word) -> int:
    score = 5 if _OLD_FIELD.fullmatch(old.field) else 0
    score += 5 if _NEW_FIELD.fullmatch(new.field) or _VALUE_FIELD.fullmatch(new.field) else 0
    return score + (1 if old < new else 0) + (1 if new.is_last else 0)


def _key_words(example: CurlExample, known: Sequence[Candidate]) -> Iterator[_Word]:
    """Yield the words that are the key of a known request, that are where it has its key, or that are called a key."""
    sample_keys = {request.sample_key for request in known}
    paths = [request.operation["request"].partition(" ")[2] for request in known]
    for word in _words(example):
        is_in_place = not word.in_body and any(path.startswith(example.path[: word.start] + "{key}") for path in paths)
        is_fixed = word.is_name or _is_verb(word) or _ROUTE.fullmatch(word.text)
        if " " not in word.text and (
            word.text in sample_keys or (not is_fixed and (is_in_place or _key_score(word) > 2))
        ):
            yield word


def _terms(candidate: Candidate) -> set[str]:
    """Return the words of a request, other than its placeholders, its method and the usual headers."""
    operation = candidate.operation
    path = operation["request"].partition(" ")[2]
    headers = {name: text for name, text in operation.get("headers", {}).items() if name not in _USUAL_HEADERS}
    parts = [path, *(json.dumps(part) for part in (operation.get("body"), operation.get("form"), headers) if part)]
    text = re.sub(r"\{(key|value)\}", " ", " ".join(parts))
    names_directory = path.partition("?")[0].endswith("{key}/")
    return {*_TERM.findall(text.lower()), *(["{key}/"] if names_directory else [])}


def _overlap(first: _Word, second: _Word) -> bool:
    is_same_text = (first.in_body, first.header) == (second.in_body, second.header)
    return first == second or (is_same_text and first.start < second.end and second.start < first.end)


def _derived_reads(write: Candidate) -> Iterator[Candidate]:
    """Yield the reads that usually go with a write, such as `GET /get?key=...` for `/set`."""
    route, _, query = write.operation["request"].partition(" ")[2].partition("?")
    route = re.sub(r"(?i)/(set|put)\b", "/get", route.replace("/{value}", "")).replace("/write", "/read")
    if write.example.method == "GET" and "/get" not in route and "/read" not in route:
        return  # without its value, the request might still write
    parameters = [parameter for parameter in query.split("&") if parameter.endswith("={key}")]
    paths = [f"{route.rstrip('/')}/{{key}}", f"{route}?{next(iter(parameters), 'key={key}')}"]
    headers = {name: text for name, text in write.example.headers.items() if name != "Content-Type"}
    for path in [route] if "{key}" in route else paths:
        yield Candidate({"request": f"GET {path}", **({"headers": headers} if headers else {})}, write.example)


def _best(scored: Iterable[tuple[int, Candidate | None]], limit: int) -> list[Candidate]:
    distinct: dict[str, Candidate] = {}
    for _, candidate in sorted(scored, key=lambda pair: -pair[0]):
        if candidate is not None:
            distinct.setdefault(json.dumps([candidate.operation, candidate.needs_strings]), candidate)
    return list(distinct.values())[:limit]


def _route(example: CurlExample) -> str:
    return example.path.partition("?")[0]


def _verbs(example: CurlExample) -> set[str]:
    return set(words_of(f"{example.path} {example.body or ''}"))


def _may_read(example: CurlExample) -> bool:
    verbs = _verbs(example)
    return not verbs & _WRITING and (example.method == "GET" or bool(verbs & _READING))


def _key_score(word: _Word) -> int:
    is_placeholder = re.fullmatch(r"(?i)[$<{:]+\w*key\w*[>}]*", word.text)
    score = 3 if is_placeholder or _SAMPLE_KEY.fullmatch(word.text) else 0
    score += 5 if _KEY_FIELD.fullmatch(word.field) and not word.is_name else 0
    score += 2 if word.is_last and not word.in_body else 0
    score -= 4 if _ROUTE.fullmatch(word.text) or _VALUE_FIELD.fullmatch(word.field) else 0
    return score - (4 if word.is_name and word.text.lower() in ("key", "value") else 0)


def _value_score(word: _Word) -> int:
    score = 2 if _SAMPLE_VALUE.fullmatch(word.text) else 0
    score += 5 if _VALUE_FIELD.fullmatch(word.field) else 0
    score += 2 if word.is_last else 0
    score += 2 if word.in_body else 0
    return score - (6 if word.is_name or _ROUTE.fullmatch(word.text) else 0)


def _words(example: CurlExample) -> list[_Word]:
    words = list(_words_in_url(example.path, in_body=False))
    body = example.body or ""
    if _is_json(example):
        words += _words_in_json(body)
    elif _FORM.fullmatch(body):
        words += _words_in_url(body, in_body=True)
    elif body:
        words += _words_in_string(_Word(True, 0, len(body), body, is_last=True))
    return words[:_MAX_WORDS]


def _words_in_headers(example: CurlExample) -> Iterator[_Word]:
    for name, text in example.headers.items():
        if name not in _USUAL_HEADERS and (match := re.search(r'[^"]+(?="?$)', text)):
            yield _Word(False, match.start(), match.end(), match[0], name, header=name)


def _words_in_url(text: str, in_body: bool) -> Iterator[_Word]:
    end = len(text.partition("?")[0].rstrip("/"))
    previous = ""
    for match in _IN_URL.finditer(text):
        field = previous if text.endswith("=", 0, match.start()) else ""
        previous = match[0]
        is_name = text.startswith("=", match.end())
        is_last = match.end() in (end, len(text))
        yield _Word(in_body, match.start(), match.end(), match[0], field, is_name, is_last)


def _words_in_json(body: str) -> Iterator[_Word]:
    field = ""
    for match in _IN_JSON.finditer(body):
        rest = body[match.end() :].lstrip()
        is_last = not rest.strip("]} \n\t")
        if match[1] is None:
            yield _Word(True, match.start(), match.end(), match[0], field, is_last=is_last, is_literal=True)
        elif rest.startswith(":"):
            field = match[1]
            yield _Word(True, match.start(1), match.end(1), match[1], is_name=True)
        else:
            yield from _words_in_string(_Word(True, match.start(1), match.end(1), match[1], field, is_last=is_last))


def _words_in_string(whole: _Word) -> Iterator[_Word]:
    """Yield a string, and then its words if it has several, as `SET foo bar` does."""
    yield whole
    parts = [part for part in _IN_STRING.finditer(whole.text) if part[1]]
    for part in parts if len(parts) > 1 else ():
        yield _Word(True, whole.start + part.start(), whole.start + part.end(), part[0], is_last=part is parts[-1])


def _is_json(example: CurlExample) -> bool:
    """Return whether the body is a JSON object, array or string. A bare number is sent like any other text."""
    try:
        return isinstance(json.loads(example.body or ""), dict | list | str)
    except (ValueError, RecursionError):
        return False


def _candidate(example: CurlExample, **word_by_placeholder: _Word) -> Candidate | None:
    """Return the example with placeholders for some of its words, or None if other placeholders remain in its path."""
    marked = example
    marks = [(word, _MARK_BY_PLACEHOLDER[name]) for name, word in word_by_placeholder.items()]
    for word, mark in sorted(marks, reverse=True):  # from the end, so that the positions stay valid
        marked = _with_mark(marked, word, mark)
    if re.search(r"[${<]", marked.path):
        return None
    operation = {"request": f"{marked.method} {marked.path}", **_body_keys(marked, _is_json(example))}
    filled = json.dumps(operation, ensure_ascii=False)
    for name, mark in _MARK_BY_PLACEHOLDER.items():
        filled = filled.replace(mark, f"{{{name}}}")
    key = word_by_placeholder.get("key")
    needs_strings = _is_json(example) and any(
        word is not key and not word.is_literal and f'"{mark}"' in (marked.body or "") for word, mark in marks
    )
    return Candidate(json.loads(filled), example, needs_strings, key.text if key else "")


def _with_mark(example: CurlExample, word: _Word, mark: str) -> CurlExample:
    def marked(text: str) -> str:
        return text[: word.start] + (f'"{mark}"' if word.is_literal else mark) + text[word.end :]

    if word.header:
        return replace(example, headers={**example.headers, word.header: marked(example.headers[word.header])})
    return (
        replace(example, body=marked(example.body or ""))
        if word.in_body
        else replace(example, path=marked(example.path))
    )


def _body_keys(example: CurlExample, is_json: bool) -> dict[str, Any]:
    """Return the keys of a request that send the body and the headers of an example."""
    headers = dict(example.headers)
    media_type = headers.pop("Content-Type", "")
    keys: dict[str, Any] = {}
    if example.body is None:
        pass
    elif is_json:
        keys["body"] = json.loads(example.body)
    elif _FORM.fullmatch(example.body) and (not media_type or "form" in media_type):
        keys["form"] = {name: text.replace("$", "$$") for name, text in parse_qsl(example.body, keep_blank_values=True)}
        headers |= {"Content-Type": media_type} if media_type.startswith("multipart/") else {}
    else:
        keys["body"] = example.body
        headers["Content-Type"] = media_type or "application/x-www-form-urlencoded"  # the default of curl
    return {**keys, "headers": headers} if headers else keys
