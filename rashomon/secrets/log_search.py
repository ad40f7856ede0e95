"""Redacts the blocks of a log, in a time that is proportional to their size.

Most secrets are certain from their name and value, and those of a frequent name are replaced all at once. The few other lines
that may have a secret are parsed, as far as the `LogBudget` allows.
"""

from __future__ import annotations

import re
from bisect import bisect
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import accumulate, chain, islice

from rashomon.secrets import log_patterns as patterns
from rashomon.secrets.known import KnownSecrets
from rashomon.secrets.log_budget import (
    LOOKUP,
    MATCH,
    REPLACEMENT,
    SETTING,
    STEP,
    LogBudget,
    OverBudget,
    cost_of_parsing,
    cost_of_scan,
)
from rashomon.secrets.log_values import encoded, known_values
from rashomon.secrets.names import can_be_secret, is_password_name
from rashomon.secrets.private_keys import without_private_keys
from rashomon.secrets.text import HIDDEN, has_secret_name, merged, named_places, replaced

_HIDDEN = HIDDEN.encode()
_MIN_MEAN_LINE_BYTES = 8
_MAX_FEW_SHAPES = 200
"""With more, searching the distinct shapes of a block first may cost more than it saves."""
_SAMPLE_BYTES = 2048
_MIN_SAMPLED_BLOCK_BYTES = 64 * 1024
_MAX_LEAD_INS = 6
_MAX_LEAD_IN_BYTES = 60
_SAMPLED_NAMES = 32
_MAX_HARMLESS_SETTINGS = 12
_MAX_REMEMBERED = 2**14

_Span = tuple[int, int]
_Pattern = re.Pattern[bytes]


@dataclass
class _Found:
    """What has been found in a block. A line is given by the position of its first byte."""

    spans: list[_Span] = field(default_factory=list)
    """The secrets that are certain."""
    unclear: list[int] = field(default_factory=list)
    """The positions from which a line may have further secrets."""
    scripts: set[int] = field(default_factory=set)
    """The lines that may have an ordinary word as a password."""
    skipped: list[_Pattern] = field(default_factory=list)
    """The patterns whose matches the budget has not covered."""
    script_markers: list[_Pattern] = field(default_factory=list, compare=False)
    """The `SCRIPT_MARKERS` that the block may have."""


class LogSearch:
    """Redacts the blocks of whole lines of one log. `redact_line` parses a single line."""

    def __init__(self, known: KnownSecrets, issued: Collection[str], redact_line: Callable[[bytes], bytes]) -> None:
        self._redact_line = redact_line
        self._budget = LogBudget()
        self._values = known_values(known, frozenset(issued))
        self._ordinary = sorted(encoded(known.indistinct_values))
        self._ordinary_words = [patterns.unless_name(word) for word in self._ordinary]
        digits = bytes(set(b"0123456789").difference(b"".join(self._ordinary)))
        self._same_digits = bytes.maketrans(digits, digits[-1:] * len(digits))
        self._pattern_by_lead_in: dict[bytes, _Pattern] = {}
        self._mask_by_harmless_setting: dict[bytes, bytes] = {}
        self._is_secret_name = lru_cache(_MAX_REMEMBERED)(self._decide_name)
        self._secret_span = lru_cache(_MAX_REMEMBERED)(self._decide_setting)
        self._is_harmless = lru_cache(_MAX_REMEMBERED)(lambda shape: self._parse(shape) == shape)

    def redact(self, block: bytes) -> bytes:
        """Return a block without its secrets. It keeps its number of lines."""
        self._budget.add_block(len(block))
        return self._within_budget(block)

    def _within_budget(self, block: bytes) -> bytes:
        try:
            return self._without_secrets(without_private_keys(block, self._budget))
        except OverBudget:
            last_line = block.rfind(b"\n", 0, -1) + 1
            if 0 < last_line < len(block) // 2:  # a huge line ends its block, and is the likely cause
                return self._within_budget(block[:last_line]) + _all_hidden(block[last_line:])
            return _all_hidden(block)

    def _without_secrets(self, block: bytes) -> bytes:
        block, known_spans = self._values.find(self._without_frequent_secrets(block), self._budget)
        found = self._places(block) if self._may_have_places(block) else _Found()
        parsed = self._parsed_lines(block, found)
        hidden = dict.fromkeys(merged([*known_spans, *found.spans]), _HIDDEN)
        return self._without_line_ends(replaced(block, hidden | parsed), found.skipped)

    def _without_frequent_secrets(self, block: bytes) -> bytes:
        """Hide the values after each name that repeatedly precedes a secret in the first lines of a large block."""
        if len(block) < _MIN_SAMPLED_BLOCK_BYTES:
            return block
        sample = block[: block.rfind(b"\n", 0, _SAMPLE_BYTES) + 1]
        for lead_in, pattern in self._pattern_by_lead_in.items():
            sample = pattern.sub(lead_in + _HIDDEN, sample)
        starts = (start for start, _ in self._places(sample).spans)
        lead_ins = (patterns.LEAD_IN.search(sample, max(0, start - _MAX_LEAD_IN_BYTES), start) for start in starts)
        counts = Counter(lead_in[0] for lead_in in lead_ins if lead_in)
        for lead_in, count in counts.most_common(_MAX_LEAD_INS - len(self._pattern_by_lead_in)):
            if count > 1:
                self._pattern_by_lead_in[lead_in] = patterns.value_after(lead_in)
        block = self._values.without_phrases(block)  # otherwise only their first word would be hidden
        for lead_in, pattern in self._pattern_by_lead_in.items():
            if self._budget.spare(cost_of_scan(pattern, block, REPLACEMENT)):
                block = pattern.sub(lead_in + _HIDDEN, block)
        return block

    def _may_have_places(self, block: bytes) -> bool:
        """Return False for a block whose lines have only a few shapes, none of which has the place of a secret."""
        first_shapes = self._shape(block[: 4 * _SAMPLE_BYTES]).split(b"\n")
        if len(set(first_shapes)) > len(first_shapes) // 2:
            return True
        if block.count(b"\n") > len(block) // _MIN_MEAN_LINE_BYTES:
            return True
        shapes = set(self._shape(block).split(b"\n"))
        if len(shapes) > _MAX_FEW_SHAPES or sum(map(len, shapes)) > len(block) // 8:
            return True
        return self._places(b"\n".join(sorted(shapes))) != _Found()

    def _shape(self, line: bytes) -> bytes:
        """Return a line with all its digits made equal. Most lines of a log differ only in their times and numbers."""
        return line.translate(self._same_digits)

    def _searched_form(self, block: bytes) -> bytes:
        self._budget.require(cost_of_scan(patterns.LONE_KEY, block, REPLACEMENT))
        return patterns.searched_form(block)

    def _places(self, block: bytes) -> _Found:
        found = _Found()
        lowered = self._searched_form(block)
        script_markers = patterns.SCRIPT_MARKERS if any(word in block for word in self._ordinary) else []
        possible = patterns.possible_in(
            lowered, [*patterns.NAME_ENDS, *patterns.MARKERS, patterns.INSERT, *script_markers]
        )
        found.script_markers = [marker for marker in script_markers if marker in possible]

        def matches(searched: Sequence[_Pattern]) -> Iterator[re.Match[bytes]]:
            for pattern in searched:
                affordable = self._budget.matches([pattern], lowered, MATCH)
                if affordable is None:
                    found.skipped.append(pattern)
                yield from affordable or ()

        for login in matches([patterns.LOGIN]) if b"@" in block else ():
            if login["password"]:
                found.spans.append(login.span("password"))
            else:
                found.unclear.append(login.start() + 1)
        ends = self._name_ends(block, lowered, [end for end in patterns.NAME_ENDS if end in possible], found)
        self._add_named_secrets(block, lowered, ends, found)
        markers = [marker for marker in patterns.MARKERS if marker in possible]
        if patterns.INSERT in possible and any(self._budget.scan([patterns.INSERT], lowered)):
            self._budget.require(cost_of_scan(patterns.INSERT, lowered, REPLACEMENT))
            markers += self._insert_markers(block)
        found.unclear += (marker.start() for marker in matches(markers))
        self._add_bearer_tokens(block, found)
        if found.script_markers:
            self._add_scripts(block, lowered, found)
        return found

    def _insert_markers(self, block: bytes) -> list[_Pattern]:
        """Return the marker of the statements that insert a password. Each list of columns is examined only once."""
        column_lists = set(patterns.COLUMNS.findall(block))
        size = sum(map(len, column_lists))
        if not self._budget.spend(len(column_lists) * SETTING + size * STEP):
            return [patterns.INSERT]
        with_password = [columns for columns in sorted(column_lists) if _has_password_column(columns)]
        return [patterns.insert_into(with_password)] if with_password else []

    def _name_ends(
        self, block: bytes, lowered: bytes, searched: Sequence[_Pattern], found: _Found
    ) -> list[re.Match[bytes]]:
        """Return the matches of some `NAME_ENDS`. A frequent setting such as `cache_key=k1` uses none of the budget."""
        masked = self._masked(block) if searched and self._mask_by_harmless_setting else lowered
        ends: list[re.Match[bytes]] = []
        for pattern in searched:
            matches = self._budget.scan([pattern], masked)
            while len(first := list(islice(matches, _SAMPLED_NAMES))) == _SAMPLED_NAMES and self._learn_harmless(
                block, first
            ):
                masked = self._masked(block)
                matches = pattern.finditer(masked)
            affordable = self._budget.affordable(chain(first, matches), MATCH)
            if affordable is None:
                found.skipped.append(pattern)
            ends += affordable or ()
        return ends

    def _learn_harmless(self, block: bytes, ends: Iterable[re.Match[bytes]]) -> bool:
        """Remember the shapes of the settings without a secret that occur repeatedly. Returns whether there are new ones."""
        masks = self._mask_by_harmless_setting
        if not (room := _MAX_HARMLESS_SETTINGS - len(masks)) or not self._budget.spend(_SAMPLED_NAMES * MATCH):
            return False
        counts = Counter(filter(None, (self._harmless_setting(block, end) for end in ends)))
        new = {shape: mask for (shape, mask), count in counts.most_common(room) if count > 1 and shape not in masks}
        masks.update(new)
        return bool(new)

    def _harmless_setting(self, block: bytes, name_end: re.Match[bytes]) -> tuple[bytes, bytes] | None:
        """Return the shape of the text that shows a setting to have no secret, and the same with its name blanked."""
        earliest = max(0, name_end.start() - _MAX_LEAD_IN_BYTES)
        before = earliest + block[earliest : name_end.start()].translate(patterns.ONLY_NAMES).rfind(b" ")
        if before < earliest:
            return None
        name = self._shape(block[before + 1 : name_end.end()])
        shape = self._shape(block[before : name_end.end(1)])
        if self._is_secret_name(name):
            if not (value := patterns.SIMPLE_VALUE.match(name_end.string, name_end.end(1))):
                return None
            shape = self._shape(block[before : value.end() + 1])
            if self._secret_span(shape):
                return None
        return shape, shape[:1] + b"x" * len(name) + shape[1 + len(name) :]

    def _masked(self, block: bytes) -> bytes:
        """Return the searched form of a block, without the names of its frequent harmless settings."""
        block = self._shape(block)
        for setting, mask in self._mask_by_harmless_setting.items():
            block = block.replace(setting, mask)
        return self._searched_form(block)

    def _add_named_secrets(self, block: bytes, lowered: bytes, ends: list[re.Match[bytes]], found: _Found) -> None:
        names = block.translate(patterns.ONLY_NAMES) if ends else b""
        for name_end in ends:
            start = names.rfind(b" ", 0, name_end.start()) + 1
            if not self._is_secret_name(names[start : name_end.end()]):
                continue
            # The characters around a setting tell it from a sentence, and a counter from a token in a URL.
            before = start and start - 1
            if not (value := patterns.SIMPLE_VALUE.match(lowered, name_end.end(1))):
                found.unclear.append(name_end.end(1))
            elif value["generated"]:
                begin, end = value.span("generated")
                if self._secret_span(block[before:begin] + patterns.ANY_GENERATED + block[end : end + 1]):
                    found.spans.append((begin, end))
            elif span := self._secret_span(block[before : value.end() + 1]):
                found.spans.append(value.span("value") if span is True else (before + span[0], before + span[1]))

    def _decide_name(self, word: bytes) -> bool:
        if not self._budget.spend(cost_of_parsing(len(word), is_script=False)):
            return True
        return has_secret_name(word.decode("utf-8", "surrogateescape") + "=")

    def _decide_setting(self, setting: bytes) -> _Span | bool:
        """Return the bytes to hide in a name with its sign and value, False for none, or True if the budget is spent."""
        if not self._budget.spend(cost_of_parsing(len(setting), is_script=False)):
            return True
        text = setting.decode("utf-8", "surrogateescape")
        place = next(named_places(text, is_prose=True), None)
        if place and place.is_literal:
            before, value = map(len, encoded([text[: place.start], place.value]))
            return before, before + value
        return False

    def _add_bearer_tokens(self, block: bytes, found: _Found) -> None:
        tokens = self._budget.matches([patterns.BEARER], block, LOOKUP)
        if tokens is None:
            found.skipped.append(re.compile(b"bearer "))
        for token in tokens or ():
            if token["generated"] or not self._budget.spend(SETTING) or can_be_secret(token[2].decode(), "token"):
                found.spans.append(token.span(2))

    def _add_scripts(self, block: bytes, lowered: bytes, found: _Found) -> None:
        words = self._budget.matches(self._ordinary_words, block, MATCH)
        starts = list(_first_by_line(block, (word.start() for word in words or ())))
        lines = [lowered[start : lowered.find(b"\n", start) + 1 or len(block)] for start in starts]
        markers = self._budget.matches(found.script_markers, b"\n".join([b"", *lines]), LOOKUP)
        if markers is None or words is None:
            self._skip_scripts(found)
        else:
            ends = list(accumulate(len(line) + 1 for line in lines))
            found.scripts = {starts[bisect(ends, marker.start())] for marker in markers}

    def _skip_scripts(self, found: _Found) -> None:
        found.skipped += (patterns.after_marker(self._ordinary, marker) for marker in found.script_markers)

    def _parsed_lines(self, block: bytes, found: _Found) -> dict[_Span, bytes]:
        """Return the replacements of the lines that are parsed, and add the ends of the other unclear lines to the spans."""
        unclear_by_line = _first_by_line(block, found.unclear)
        parsed_by_span = {}
        shapes = set()
        has_unparsed_script = False
        for start in sorted(found.scripts.union(unclear_by_line)):
            end = block.find(b"\n", start) + 1 or len(block)
            line = block[start:end]
            shape = self._shape(line)
            # For its first line, parsing a shape would only double the work.
            if shape in shapes and not patterns.NEEDS_PARSING.search(line) and self._is_harmless(shape):
                continue
            shapes.add(shape)
            if (parsed := self._parse(line)) is not None:
                parsed_by_span[start, end] = parsed
                continue
            has_unparsed_script |= start in found.scripts
            if start in unclear_by_line:
                found.spans.append((unclear_by_line[start], end - line.endswith(b"\n")))
        if has_unparsed_script:
            self._skip_scripts(found)
        return parsed_by_span

    def _parse(self, line: bytes) -> bytes | None:
        """Return a redacted line, or None if the budget does not cover it."""
        is_script = any(word in line for word in self._ordinary)
        return self._redact_line(line) if self._budget.spend(cost_of_parsing(len(line), is_script=is_script)) else None

    def _without_line_ends(self, block: bytes, skipped: Sequence[_Pattern]) -> bytes:
        """Hide each line from the first match of a pattern on."""
        if not skipped:
            return block
        self._budget.require(block.count(b"\n") * REPLACEMENT)
        has_only_names = self._mask_by_harmless_setting and all(pattern in patterns.NAME_ENDS for pattern in skipped)
        remaining = self._masked(block) if has_only_names else self._searched_form(block)
        for pattern in dict.fromkeys(skipped):
            self._budget.require(cost_of_scan(pattern, remaining))
            remaining = re.sub(pattern.pattern + b".*", b"", remaining)
        if len(remaining) == len(block):
            return block
        lengths = map(len, remaining.split(b"\n"))
        lines = zip(block.split(b"\n"), lengths, strict=True)
        return b"\n".join([line if len(line) == length else line[:length] + _HIDDEN for line, length in lines])


def _all_hidden(lines: bytes) -> bytes:
    return (_HIDDEN + b"\n") * lines.count(b"\n") + (b"" if lines.endswith(b"\n") else _HIDDEN)


def _has_password_column(columns: bytes) -> bool:
    return any(map(is_password_name, re.findall(r"\w+", columns.decode("utf-8", "surrogateescape"))))


def _first_by_line(block: bytes, positions: Iterable[int]) -> dict[int, int]:
    """Return the first of the positions in each line, by the start of the line."""
    first_by_line = {}
    end = 0
    for position in sorted(positions):
        if position >= end:  # a long line is not searched again for each of its matches
            first_by_line[block.rfind(b"\n", 0, position) + 1] = position
            end = block.find(b"\n", position) + 1 or len(block)
    return first_by_line
