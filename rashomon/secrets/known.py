"""A set of values that are known to be secret, which finds them in a text in each of their spellings."""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from urllib.parse import quote, quote_plus

from rashomon.secrets.command_lines import places_in_script
from rashomon.secrets.names import is_ordinary_word

MIN_SECRET_LENGTH = 6
"""A shorter secret is hidden only as a whole word, because other words and numbers contain it by chance."""
_MIN_WORD_LENGTH = 3
"""A shorter secret is hidden only in its place."""
PASSWORD_MARKERS = (
    "pass", "pw", "auth", "secret", "token", "identified", "user(?:list| add)", r":[^\s:@]*@", r">(?=\S)", r":\*:",
    r"-[apuw](?<=\s..)", "loginmodule", "admins/", "sqlplus",
)  # fmt: skip
_MAY_MARK_PASSWORD = re.compile("|".join(PASSWORD_MARKERS), re.IGNORECASE)
"""Saves the parsing of most lines of a log, which may all have a password such as `postgres` as a name."""
BETWEEN_WORDS = r"""(?:\\?["'],? ?b?\\?["']|\\r\\n\$\d+\\r\\n)"""
"""Matches what separates the quoted words of a logged command, or its words in the protocol of Redis."""
_LOGGED_PASSWORD = re.compile(
    rf"(?:auth2?|requirepass|auth-pass)(?=(?:{BETWEEN_WORDS}([\w.-]+))(?:{BETWEEN_WORDS}([\w.-]+))?)"
    r"""|\bauth(?= (?:default )?([\w-]+))|(?<=["'])>(?=([\w.-]+)\\?["'])""",
    re.IGNORECASE,
)
"""Matches a command as Redis's MONITOR, a client or the protocol spells it. Its groups may be the password.

It only finds passwords that are known already, because `"auth" "billing"` may be any list.
"""


@dataclass(frozen=True)
class KnownSecrets:
    """Immutable, so that one thread can hide secrets while another learns more."""

    values: frozenset[str] = field(default=frozenset(), repr=False)
    names: frozenset[str] = frozenset()
    """The names of users, databases and services. A password that is also such a name is hidden only in its place."""

    def plus(self, values: Iterable[str] = (), names: Iterable[str] = ()) -> KnownSecrets:
        more = KnownSecrets(self.values.union(filter(None, values)), self.names.union(names))
        return self if more == self else more

    def is_distinctive(self, value: str) -> bool:
        """Return whether a text has this value only where it means the secret."""
        is_short = len(value) < _MIN_WORD_LENGTH + value.isdecimal()
        return not (is_short or value in self.names or is_ordinary_word(value))

    @cached_property
    def long_pattern(self) -> re.Pattern[str]:
        """Matches the distinctive secrets that are not short."""
        return re.compile(_any_of(spellings(filter(self.is_distinctive, self.values))))

    @cached_property
    def _short_pattern(self) -> re.Pattern[str] | None:
        short = [value for value in self.values if len(value) < MIN_SECRET_LENGTH and self.is_distinctive(value)]
        longest_first = sorted(short, key=len, reverse=True)
        return re.compile("|".join(map(as_whole_word, longest_first)), re.ASCII) if short else None

    @cached_property
    def indistinct_values(self) -> frozenset[str]:
        """The passwords that are hidden only in their places."""
        return frozenset(value for value in self.values if not self.is_distinctive(value))

    def spans(self, text: str) -> Iterator[tuple[int, int]]:
        """Yield the start and the end of each secret in a text."""
        for pattern in filter(None, [self.long_pattern, self._short_pattern]):
            yield from (match.span() for match in pattern.finditer(text))
        if any(value in text for value in self.indistinct_values) and _MAY_MARK_PASSWORD.search(text):
            places = places_in_script(text)
            yield from ((place.start, place.end) for place in places if place.value in self.indistinct_values)
            for command in _LOGGED_PASSWORD.finditer(text):
                words = enumerate(command.groups(), 1)
                yield from (command.span(group) for group, word in words if word in self.indistinct_values)

    def fragments(self, text: str) -> Iterator[tuple[int, int]]:
        """Yield the parts of secrets that remain where a text has been shortened."""
        for ellipsis in re.finditer(r"…|\.\.\.", text):
            start, end = ellipsis.span()
            for value in self.values - self.indistinct_values:
                for length in range(_MIN_WORD_LENGTH, len(value)):
                    if text.endswith(value[:length], 0, start):
                        yield start - length, start
                    if text.startswith(value[-length:], end):
                        yield end, end + length


def spellings(secrets: Iterable[str]) -> set[str]:
    """Return the secrets that are not short, also as a URL, a form, a quoted string and a binary column would encode them."""
    return {
        spelling
        for secret in secrets
        if len(secret) >= MIN_SECRET_LENGTH
        for data in [secret.encode("utf-8", "replace")]
        for spelling in (secret, quote(data, ""), quote_plus(data), *_escaped(secret, data), data.hex())
    }


def as_whole_word(secret: str) -> str:
    """Return a pattern for a short secret that is no part of a word or a number, unless it follows `-p` or `\\n`."""
    word = re.escape(secret)
    before = rf"(?:(?<![^\W_]{word})(?<!\d[.:]{word})|(?<=\s-[A-Za-z]{word})|(?<=\\[nt]{word}))"
    return rf"{word}{before}(?![^\W_]|\.\d)"


def _any_of(texts: Iterable[str]) -> str:
    return "|".join(map(re.escape, sorted(texts, key=len, reverse=True))) or "(?!)"  # (?!) never matches


def _escaped(secret: str, data: bytes) -> Iterator[str]:
    """Yield a secret as it appears within a string of JSON, XML, SQL, Compose or Python. `data` is its UTF-8."""
    yield json.dumps(secret)[1:-1]
    yield json.dumps(secret, ensure_ascii=False)[1:-1]
    yield html.escape(secret)
    yield html.escape(secret, quote=False)
    yield secret.replace("'", "''")
    yield secret.replace("$", "$$")
    yield repr(secret)[1:-1]
    yield repr(data)[2:-1]
    # Python escapes an apostrophe only in a string that also has a double quote.
    yield repr('"' + secret)[2:-1]
    yield repr(b'"' + data)[3:-1]
    yield repr(json.dumps(secret))[2:-2]
