"""Guesses which words of the examples are the key and the values. Experiments decide among the guesses."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import permutations
from typing import NamedTuple, Self

from pydantic import ValidationError

from rashomon.harness.mappings import without_keys
from rashomon.init.trials.administration import is_administration, is_deletion, words_of
from rashomon.init.trials.curl import FoundExamples
from rashomon.init.trials.example import CommandExample, Example
from rashomon.init.trials.lines import Candidate, LabelledLines
from rashomon.init.trials.request_words import (
    MARK_BY_PLACEHOLDER,
    USUAL_HEADERS,
    RequestWord,
    has_json,
    overlap,
    placeholders_of,
    template_of,
    with_mark,
    words_in,
    words_in_headers,
)
from rashomon.init.trials.vocabulary import (
    COMMAND_FIELDS,
    COMPARING,
    DATA,
    DELETING,
    KEY_FIELD,
    QUESTIONS,
    READING,
    ROUTE,
    SAMPLE_KEY,
    STATUS,
    STRONG,
    SWAPPING,
    VALUE_FIELD,
    WEAK,
    WRITING,
)

_MAX_WRITES = 40
_MAX_READS = 12
_MAX_PER_EXAMPLE = 6
_MAX_CHANGES = 6
_MAX_SCORE_GAP = 7

_LARGE_NUMBER = re.compile(r"[4-9]|\d\d")
_TERM = re.compile(r"""[^\W_]+|[^\w\s/?&=:,"'{}\[\].-]""")
"""Matches a word of a request, or a character that is more than a separator."""


class _KeyPlace(NamedTuple):
    """Where a request has its key."""

    key: RequestWord
    subject: tuple[str, ...]
    """The words of the route, without the key, the value and the verbs."""

    @classmethod
    def of(cls, example: Example, key: RequestWord, value: RequestWord | None = None) -> _KeyPlace:
        data = (key.text, value.text if value and not value.in_body else "")
        words = words_of(" ".join(part for part in example.route.split("/") if part not in data))
        return cls(key, tuple(word.removesuffix("s") for word in words if word not in WRITING | READING))

    def matches(self, other: _KeyPlace) -> bool:
        """Return whether a write and a read with these places seem to concern the same data."""
        is_likely = _key_score(self.key) >= 0 and _key_score(other.key) > 0
        return self.subject == other.subject or (self.key.text == other.key.text and is_likely)


def _place_of(write: Candidate) -> _KeyPlace:
    word_by_text = {word.text: word for word in sorted(words_in(write.example), key=_key_score)}
    return _KeyPlace.of(write.example, word_by_text[write.sample_key], word_by_text[write.sample_value])


def write_candidates(examples: Sequence[Example]) -> list[Candidate]:
    """Return the possible writes, with the most likely one first.

    A write needs a read of its key or its route, unless it is the likeliest of all and calls itself a write.
    """
    writes = _writes(examples)
    chosen = _with_matching_read(writes, examples)
    chosen += [write for write in writes[:1] if _calls_itself_write(write.example)]
    return _plainest_first([write for write in writes if any(write.example is other.example for other in chosen)])


def change_candidates(examples: Sequence[Example], create: Candidate) -> list[Candidate]:
    """Return the other writes of the same key. They may change a key that `create` can only create."""
    others = [
        write
        for write in _writes(examples)
        if _action_of(write.example) != _action_of(create.example)
        and _calls_itself_write(write.example)
        and not mentions_cas(write.example)
    ]
    return [write for write in others if write.sample_key == create.sample_key][: _MAX_CHANGES // 2]


def _action_of(example: Example) -> set[str]:
    return {example.method} | (_verbs(example) & WRITING)


def setup_candidates(examples: Sequence[Example], write: Candidate) -> list[Candidate]:
    """Return the examples before a write that create something which the write names, such as its table."""
    names = set(words_of(f"{write.example.route} {write.example.body or ''}")) - WRITING
    steps = [
        _candidate(example)
        for example in examples
        if example.line < write.example.line
        and ("create" in _verbs(example) or (example.method == "PUT" and example.body is None))
        and names & _verbs(example)
        and write.sample_key not in (word.text for word in words_in(example))
    ]
    return _distinct(steps)[:_MAX_CHANGES]


def without_route(examples: Sequence[Example], write: Candidate) -> list[Example]:
    """Return the examples without the writes that have the same route as this one."""
    subject = _place_of(write).subject
    # An unlikely reading may take the word that distinguishes two routes for the key.
    likeliest = {id(other.example): other for other in reversed(_writes(examples))}
    alike = [other.example for other in likeliest.values() if _place_of(other).subject == subject]
    return [example for example in examples if example not in (write.example, *alike)]


def _with_matching_read(writes: Sequence[Candidate], examples: Sequence[Example]) -> list[Candidate]:
    read_places = {_KeyPlace.of(example, key) for example, key in _possible_reads(examples)}
    return [write for write in writes if any(map(_place_of(write).matches, read_places))]


def _calls_itself_write(example: Example) -> bool:
    is_about_data = not DATA.isdisjoint(words_of(example.route))
    return example.method == "PUT" or is_about_data or bool(_verbs(example) & WRITING) or _has_pair(example)


def admit_ordinary_keys(found: FoundExamples) -> None:
    """Admit a write and its read that look like administration only by their key or value, if there is no other write."""
    if any(_calls_itself_write(write.example) for write in write_candidates(found.usable)):
        return
    suspects = [example for example in found.administration.values() if not is_deletion(example)]
    examples = [*found.usable, *suspects]
    writes = [write for write in _writes(examples) if _calls_itself_write(write.example)]
    for write in _with_matching_read(writes[:1], examples):
        for phrase, example in found.administration.items():
            keys = (word for word in words_in(example) if word.text == write.sample_key)
            if example is write.example or any(_candidate(example, key=key) for key in keys):
                found.left_out.remove(phrase)
                found.add(example)


def _has_pair(example: Example) -> bool:
    return any(VALUE_FIELD.fullmatch(word.field) for word in words_in(example))


def _writes(examples: Sequence[Example]) -> list[Candidate]:
    read_keys = {key.text for _, key in _possible_reads(examples)}
    scored = []
    for example in examples:
        creates_table = {"create", "table"} <= _verbs(example) and "(" in f"{example.path}{example.body}"
        if creates_table or _may_read(example):
            continue
        words = words_in(example)
        pairs = [
            (_pair_score(example, key, value) + 2 * (key.text in read_keys), key, value)
            for key, value in permutations(words, 2)
            if not overlap(key, value)
        ]
        pairs.sort(key=lambda pair: -pair[0])
        for score, key, value in pairs[:_MAX_PER_EXAMPLE]:
            if score >= pairs[0][0] - _MAX_SCORE_GAP:
                scored.append(
                    (
                        score + 4 * _calls_itself_write(example) - _piping_penalty(example),
                        _candidate(example, key=key, value=value),
                    )
                )
    return _best(scored, _MAX_WRITES)


def _piping_penalty(example: Example) -> int:
    """Rank a piped request below the same line in a session, because a program such as `nc` may not end with its input."""
    return 5 if isinstance(example, CommandExample) and may_be_operation(example.body or "") else 0


def _plainest_first(writes: list[Candidate]) -> list[Candidate]:
    """Of the examples of the likeliest write, prefer one that asks for consistency, and then one without a time to live."""
    best_by_line = {write.example.line: write for write in reversed(writes)}
    alike = [
        write
        for write in writes
        if write is best_by_line[write.example.line] and _method_and_route(write) == _method_and_route(writes[0])
    ]
    alike.sort(key=lambda write: (_strength(write) < 1, any(map(_LARGE_NUMBER.match, _terms(write)))))
    return [*alike[:1], *(write for write in writes if write is not alike[0])]


def _possible_reads(examples: Sequence[Example]) -> Iterator[tuple[Example, RequestWord]]:
    """Yield each example that may read a key, with each of its likeliest keys."""
    changes = [example for example in examples if not _may_read(example)]
    written_routes = {example.route for example in changes}
    written_keys = {word.text for example in changes for word in words_in(example) if KEY_FIELD.fullmatch(word.field)}

    def has_key(read: Example) -> bool:
        is_written = read.route in written_routes or read.route.rpartition("/")[2] in written_keys
        return is_written or "=" in read.path or not _is_about_status(read)

    reads = [example for example in examples if _may_read(example) and has_key(example)]
    # Some stores take every request as a POST. Such a read has only a key.
    posts = [example for example in examples if example.method == "POST" and _sends_only_key(example)]
    for example in (
        [*reads, *posts] if not any(_key_score(key) > 2 for read in reads for key in words_in(read)) else reads
    ):
        keys = sorted(words_in(example), key=lambda key: -_key_score(key))
        plausible = [key for key in keys if _key_score(key) >= _key_score(keys[0]) - _MAX_SCORE_GAP]
        yield from ((example, key) for key in plausible[: _MAX_PER_EXAMPLE // 2])


def _sends_only_key(example: Example) -> bool:
    fields = [word.text for word in words_in(example) if word.is_name]
    return len(fields) == 1 and KEY_FIELD.fullmatch(fields[0]) is not None


def read_candidates(examples: Sequence[Example], write: Candidate) -> list[Candidate]:
    """Return the possible reads for a write: the matching examples, others that read data, and derived ones."""
    others = [
        (_key_score(key), _candidate(example, key=key))
        for example, key in _possible_reads(examples)
        if _key_score(key) > 0 and example.method == "GET" and not (READING | DATA).isdisjoint(words_of(example.route))
    ]
    return _distinct([*matching_reads(examples, write), *_best(others, _MAX_PER_EXAMPLE // 2), *_derived_reads(write)])


def matching_reads(examples: Sequence[Example], write: Candidate) -> list[Candidate]:
    """Return the reads of the key or the route of a write, with the most likely one first."""
    place = _place_of(write)
    scored = []
    for example, key in _possible_reads(examples):
        read_place = _KeyPlace.of(example, key)
        if place.matches(read_place) and (read := _candidate(example, key=key)):
            closeness = 2 * (key.text == write.sample_key) + 4 * (read_place.subject == place.subject)
            scored.append((_key_score(key) + closeness + 6 * _strength(read), read))
    return _best(scored, _MAX_READS)


def _strength(candidate: Candidate) -> int:
    """Return 1 if a request or its caption asks for consistency, -1 if it waives that, and otherwise 0."""
    for text in (json.dumps(candidate.operation), candidate.example.caption):
        words = words_of(text)
        for word, following in zip(words, [*words[1:], ""], strict=False):
            if STRONG.fullmatch(word):
                return -1 if following == "false" else 1
            if word in WEAK and following != "false":
                return -1
    return 0


def _is_about_status(example: Example) -> bool:
    words = words_of(example.route.rstrip("/0123456789").rpartition("/")[2])
    nouns = [word for word in words if word not in QUESTIONS]
    return example.path == "/" or (bool(nouns) and all(map(STATUS.fullmatch, nouns)))


def status_candidates(examples: Sequence[Example]) -> list[Candidate]:
    """Return the requests that may show a replica's role."""
    queries = [example for example in examples if example.method == "GET" and not _verbs(example) & WRITING]
    # These requests are sent unchanged, so a path that may do anything else is left alone.
    about_status = filter(_is_about_status, queries)
    return _distinct(map(_candidate, about_status))[:_MAX_READS]


def delete_candidates(deletions: Sequence[Example], known: Sequence[Candidate]) -> list[Candidate]:
    """Return the possible deletes of one key, given the `known` write and read.

    A wrong guess could delete the user's data. Apart from its verb, a candidate therefore has only words that the known
    requests have too, so that neither the example's key nor an option such as `recurse` remains.
    """
    known_terms = {term for request in known for term in _terms(request)}

    def is_harmless(term: str) -> bool:
        return (
            term in known_terms
            or term in (*DELETING, *COMMAND_FIELDS)
            or _is_route(term)
            or bool(KEY_FIELD.fullmatch(term) and "key" not in term)
        )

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
            if rest not in DELETING and (rest or method == "DELETE"):
                return True
    return False


def _method_and_route(candidate: Candidate) -> tuple[str, str]:
    method, _, path = candidate.operation["request"].partition(" ")
    return method, path.partition("?")[0]


def mentions_cas(example: Example) -> bool:
    words = [*_verbs(example), *words_of(" ".join(example.headers))]
    return any(word in SWAPPING or COMPARING.fullmatch(word) for word in words)


def cas_candidates(examples: Sequence[Example], known: Sequence[Candidate]) -> list[Candidate]:
    """Return the possible compare-and-sets, given the `known` write and read, with the most likely one first."""
    scored = []
    for example in examples:
        is_likely = mentions_cas(example)
        key = max(_key_words(example, known), key=_key_score, default=None)
        if key is None:
            continue
        is_like_write = _KeyPlace.of(example, key).subject == _place_of(known[0]).subject and not _may_read(example)
        if not (is_likely or is_like_write):
            continue
        # The route stays as it is, except for the parts that follow its key.
        route_end = len(example.route) if key.in_body else min(key.start, len(example.route))
        words = [word for word in words_in(example) if word.in_body or word.start >= route_end]
        values = [
            word
            for word in (*words, *words_in_headers(example))
            if not (word.is_name or overlap(word, key) or _is_route(word.text) or _is_verb(word))
        ]
        for old, new in permutations(values, 2):
            if not overlap(old, new):
                score = 20 * is_likely + _swap_score(old, new)
                scored.append((score, _candidate(example, key=key, old=old, new=new)))
    return _best(scored, _MAX_CHANGES)


def _is_verb(word: RequestWord) -> bool:
    return word.text.lower() in SWAPPING | DELETING


def _key_words(example: Example, known: Sequence[Candidate]) -> Iterator[RequestWord]:
    """Yield the words that are the key of a known request, that are where it has its key, or that are called a key."""
    sample_keys = {request.sample_key for request in known}
    paths = [request.operation["request"].partition(" ")[2] for request in known]
    for word in words_in(example):
        is_in_place = not word.in_body and any(path.startswith(example.path[: word.start] + "{key}") for path in paths)
        is_in_place |= isinstance(example, CommandExample) and example.route.split("/")[2:3] == [word.text]
        is_fixed = word.is_name or _is_verb(word) or _is_route(word.text)
        if " " not in word.text and (
            word.text in sample_keys or (not is_fixed and (is_in_place or _key_score(word) > 2))
        ):
            yield word


def _terms(candidate: Candidate) -> set[str]:
    """Return the words of a request, other than its placeholders, its method and the usual headers."""
    operation = candidate.operation
    path = operation["request"].partition(" ")[2]
    headers = without_keys(operation.get("headers", {}), USUAL_HEADERS)
    parts = [path, *(json.dumps(part) for part in (operation.get("body"), operation.get("form"), headers) if part)]
    text = re.sub(r"\{(key|value)\}", " ", " ".join(parts))
    names_directory = path.partition("?")[0].endswith("{key}/")
    return {*_TERM.findall(text.lower()), *(["{key}/"] if names_directory else [])}


def _derived_reads(write: Candidate) -> Iterator[Candidate]:
    """Yield the reads that usually go with a write, such as `GET /get?key=...` for `/set`."""
    if isinstance(write.example, CommandExample):
        request, count = re.subn(
            r"(?i)\b(?:set|put)( \S*\{key\}\S*) \S*\{value\}\S*$", r"get\1", write.operation["request"]
        )
        read = Candidate({**write.operation, "request": request}, write.example, needs_strings=True)
        if count and _is_valid(read):
            yield read
        return
    route, _, query = write.operation["request"].partition(" ")[2].partition("?")
    route = re.sub(r"(?i)/(set|put)\b", "/get", route.replace("/{value}", "")).replace("/write", "/read")
    if write.example.method == "GET" and "/get" not in route and "/read" not in route:
        return  # without its value, the request might still write
    parameters = [parameter for parameter in query.split("&") if parameter.endswith("={key}")]
    paths = [f"{route.rstrip('/')}/{{key}}", f"{route}?{next(iter(parameters), 'key={key}')}"]
    headers = without_keys(write.operation.get("headers", {}), ["Content-Type"])
    for path in [route] if "{key}" in route else paths:
        yield Candidate({"request": f"GET {path}", **({"headers": headers} if headers else {})}, write.example)


def _best(scored: Iterable[tuple[int, Candidate | None]], limit: int) -> list[Candidate]:
    return _distinct(candidate for _, candidate in sorted(scored, key=lambda pair: -pair[0]))[:limit]


def _distinct(candidates: Iterable[Candidate | None]) -> list[Candidate]:
    distinct: dict[str, Candidate] = {}
    for candidate in filter(None, candidates):
        distinct.setdefault(json.dumps([candidate.operation, candidate.needs_strings]), candidate)
    return list(distinct.values())


def _verbs(example: Example) -> set[str]:
    text = re.sub(r"--\w+-[\w-]+", "", f"{example.path} {example.body or ''}")  # `--write-out` writes no key
    return set(words_of(text))


def may_be_operation(text: str) -> bool:
    """Return whether a command or a line has a verb that reads or changes a key."""
    return not (WRITING | READING | SWAPPING | DELETING).isdisjoint(words_of(text))


def lacks_value(example: CommandExample) -> bool:
    """Return whether a typed line is a write that has only a key."""
    return len(example.path.split()) == 2 and not _verbs(example).isdisjoint(WRITING)


def method_of_command(example: CommandExample) -> str:
    """Return POST for a command that has enough arguments for a change, and is not called a read."""
    may_change = example.route.count("/") + bool(example.body) > 2 or not _verbs(example).isdisjoint(WRITING)
    return "POST" if may_change and _verbs(example).isdisjoint(READING) else "GET"


def _may_read(example: Example) -> bool:
    verbs = _verbs(example)
    return not verbs & WRITING and ((example.method == "GET" and not _has_pair(example)) or bool(verbs & READING))


def _candidate(example: Example, **word_by_placeholder: RequestWord) -> Candidate | None:
    """Return the example with placeholders for some of its words, or None if it cannot be sent or is administration."""
    marked = example
    marks = [(word, MARK_BY_PLACEHOLDER[name]) for name, word in word_by_placeholder.items()]
    key = word_by_placeholder.get("key")
    marks += [(word, MARK_BY_PLACEHOLDER["key"]) for word in _repetitions(example, key, word_by_placeholder.values())]
    for word, mark in sorted(marks, reverse=True):  # from the end, so that the positions stay valid
        marked = with_mark(marked, word, mark)
    is_command = isinstance(example, CommandExample)
    if re.search(r"(?<!\S)<\w" if is_command else r"[${<]", marked.path) or is_administration(marked):
        return None
    values = [(word, mark) for word, mark in marks if mark != MARK_BY_PLACEHOLDER["key"]]
    is_quoted = any(not word.is_literal and f'"{mark}"' in (marked.body or "") for word, mark in values)
    candidate = Candidate(
        template_of(marked, has_json(example)),
        example,
        is_command or (has_json(example) and is_quoted),
        key.text if key else "",
        values[0][0].text if values else "",
    )
    return candidate if _is_valid(candidate) else None


def _repetitions(example: Example, key: RequestWord | None, taken: Collection[RequestWord]) -> Iterator[RequestWord]:
    """Yield the other places of a key that stands both in the path and in the body."""
    for word in words_in(example) if key else ():
        is_same = key and word.text == key.text and word.in_body != key.in_body and not word.is_name
        may_be_option = word.text.isdecimal() and word.field and not KEY_FIELD.fullmatch(word.field)
        if (
            is_same
            and not may_be_option
            and not _is_route(word.text)
            and not any(overlap(word, other) for other in taken)
        ):
            yield word


def _is_valid(candidate: Candidate) -> bool:
    try:
        return placeholders_of(candidate.example, candidate.operation) <= MARK_BY_PLACEHOLDER.keys()
    except ValidationError:
        return False


# ---- How likely a word is the key or a value. The scores only order the experiments.


def _is_route(text: str) -> bool:
    return text.lower() in DATA | WRITING | READING or ROUTE.fullmatch(text.lower()) is not None


def _key_score(word: RequestWord) -> int:
    score = 3 if SAMPLE_KEY.fullmatch(word.text) else 0
    score += 5 if KEY_FIELD.fullmatch(word.field) and not word.is_name else 0
    score += 2 if word.is_last and not word.in_body else 0
    score -= 4 if _is_route(word.text) or VALUE_FIELD.fullmatch(word.field) else 0
    return score - (4 if word.is_name and word.text.lower() in ("key", "value") else 0)


def _value_score(word: RequestWord) -> int:
    score = 5 if VALUE_FIELD.fullmatch(word.field) else 0
    score += 2 if word.is_last else 0
    score += 2 if word.in_body else 0
    return score - (6 if word.is_name or _is_route(word.text) else 0)


def _pair_score(example: Example, key: RequestWord, value: RequestWord) -> int:
    is_next_argument = not (key.in_body or value.in_body) and example.path[key.end : value.start].strip("'\"").isspace()
    return _key_score(key) + _value_score(value) + (3 if is_next_argument else 0)


def _swap_score(old: RequestWord, new: RequestWord) -> int:
    return (5 if COMPARING.search(old.field.lower()) else 0) + (old < new)


# Guesses the labelled lines of a text that has no labels.


class GuessedLines(LabelledLines):
    """Has several requests for each label. Experiments decide among them."""

    are_guessed = True

    @property
    def _usable(self) -> list[Example]:
        return [example for example in self.examples if not is_deletion(example)]

    def candidates(self, label: str, known: Sequence[Candidate] = ()) -> list[Candidate]:
        unused = [example for example in self._usable if all(example != request.example for request in known)]
        match label:
            case "setup":
                return setup_candidates(self._usable, self.first_writes[0])
            case "write" if known:
                return change_candidates(self._usable, known[0])
            case "write":
                return write_candidates(self._usable)
            case "read":
                return read_candidates(self._usable, known[0])
            case "delete":
                return delete_candidates(self.shown(label), known)
            case "cas":
                return cas_candidates(unused, known)
            case "leader":
                return status_candidates(self._usable)
        return []

    def shown(self, label: str) -> list[Example]:
        if label == "delete":
            return list(filter(is_deletion, self.examples))
        return list(filter(mentions_cas, self._usable)) if label == "cas" else []

    def alternative_reads(self, write: Candidate) -> list[Candidate]:
        return matching_reads(self._usable, write)

    def without_route(self, write: Candidate) -> Self | None:
        others = replace(self, examples=[*without_route(self._usable, write), *self.shown("delete")])
        return others if others.first_writes else None
