"""Finds the places of secrets whose syntax is unambiguous in any text, also in a log or an error message."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import AnyStr, NamedTuple

from rashomon.secrets.names import (
    EXPANSION,
    NAME_ENDINGS,
    NAME_PARTS,
    VARIABLE,
    can_be_secret,
    is_password_name,
    is_secret_name,
)

HIDDEN = "***"
QUOTED = r"""(?:\\?'((?:[^'\n]|'')*?)\\?'(?!')|\\"([^"\n]*?)\\"|"((?:\\.|[^"\\\n])*)")"""
"""Matches a string, also within another string. The last group that has matched is its content."""
ARRAY = re.compile(r"""(?<![\w$-])(\w+)\+?=\(((?:'[^']*'|"(?:\\.|[^"\\])*"|\([^()]*\)|[^()'"])*+)\)(?!\w)""")
"""Matches the assignment of an array in bash: its name and its elements."""
AFTER_BEARER = r" +(?![a-z]{1,8}\b(?![-.]\w))([\w.~+/=-]++)"
"""Matches the token after the word `Bearer`, but no word of a sentence."""
AFTER_COUNTER_NAME = (
    r"(?:(?<![\w.?&-]token)|(?<=fencing_token)|(?<=fencingtoken)|(?<=fence_token)|(?<=lock_token)|(?<=lease_token))"
    r"""["']? ?[=:] ?\d{1,20}+(?![^\s,;)}\]])"""
)
"""Matches the number after the word `token`, as in the fencing token of a lock, which a log needs as evidence."""
NODE_NAME = (
    r"(?:(?<=leader:)|(?<=follower:)|(?<=candidate:)|(?<=node:)|(?<=peer:)|(?<=member:)|(?<=owner:)|(?<=from:)|(?<=\Wto:))"
    r"[a-z_]++\d?@[\w.-]++(?![(/@])"
)
"""Matches the name of an Erlang node after its role, as in `leader:rabbit@n1`, which only resembles a login."""

_COUNTER = re.compile(f"(?<=token){AFTER_COUNTER_NAME}", re.IGNORECASE | re.ASCII)
_NODE_NAME = re.compile(NODE_NAME, re.IGNORECASE | re.ASCII)
_LOGIN = re.compile(
    r"""(?<![\w:/.@$-])(?!mailto:)[A-Za-z][\w.-]*+:(?!\d{1,5}@)([^\s:/,"']+)@(?!sha256:|\d+\b(?!\.))[\w\[]"""
)
_ELEMENT = re.compile(rf"""(?:\[[^]\s]*\]=)?(?:{QUOTED}|(\$\([^()]*\)|[^\s"']+))""")
_SQL_STRING = rf"""(?:(?:'\\''|'"'"'|'"'|\\?\$\\?\$)([^'"\\$\n]+)|{QUOTED})"""
"""Also matches a string in dollar signs, and one whose quotes are written within the single quotes of a shell."""
_SQL_PASSWORD = r"(?:\bPASSWORD|(?i:\b(?:set |(?:role|user) \S+ (?:\w+ ){0,10}?)password))"
_MAY_HAVE_PLACE = re.compile("|".join([*NAME_PARTS, *NAME_ENDINGS, "@|identified|begin|hook|loginmodule"]))
_JAAS_MODULE = re.compile(rf"LoginModule\s+\w+(?:[\s\\]+[\w.@-]+ *= *(?:{QUOTED}|[^\s;]+))+")
_JAAS_USER = re.compile(rf"\buser_[\w.@-]+ *= *{QUOTED}")
_INSERT = re.compile(r"(?i)\bINTO\s+[^\s(]{1,200}\s*\(([^()]*)\)\s*VALUES?\s*")
_SQL_FIELD = re.compile(r"""(?:(?P<first>(?:\)\s*,\s*)?\()|,)(?:'[^']*'|"[^"]*"|\([^()]*\)|[^,()'"])*""")
_NAME = re.compile(
    rf"(?<![\w.])(?!(?<=\$\{{)\w+:{EXPANSION})"
    r"""(?P<name>[A-Za-z_][\w.-]{0,80}+)(?P<quote>\\?["'])?(?P<sign>[ \t]*(?:=>|=(?!=)|:(?![-?=:/]))[ \t]*)"""
)
_VALUE = re.compile(
    rf"""(?:\$(?=')|\$\(echo (?:-n )?)?"""
    rf"""(?:{QUOTED}|["']?((?:(?i:Bearer|Basic|Token|ApiKey) +)?(?:\$\{{[^}}\n]{{0,200}}\}}|[^\s"']){{1,4096}}))"""
)
_IMAGE_TAG = re.compile(r"latest|stable|main|v?\d{1,4}(\.\d+){1,3}(-[\w.-]+)?")
_SCHEME = re.compile(r"(?i:Bearer|Basic|Token|ApiKey) +")
_END_OF_VALUE = re.compile(r"[&;,][\w -]+=|\\[nr]|[,;\\)}\]`]*$")
_WHOLE_REFERENCE = re.compile(rf"(?:{VARIABLE.pattern}|\{{\w+\}})(?=[&;,\\)}}\]`]|$)")
_NAME_BY_PATTERN = {
    re.compile(r"""://[^/\s:@]*:(?!\d+,)([^/\s"]+)@"""): "password",
    re.compile(r"""(?:http|ws|nat|redi)s?://(?=[^/\s:@]*\d)([\w.~+=%-]{8,}+(?=@)|[\w.~+=%-]{20,}+(?=:[\w-]*@))"""): "token",
    re.compile(rf"(?i)\bidentified(?: (?:with|via) \S+)? (?:by|using)(?: password)?[ (]+{_SQL_STRING}"): "password",
    re.compile(rf"{_SQL_PASSWORD}(?i: FOR \S+ =)?[ (]+E?{_SQL_STRING}"): "password",
    re.compile(r"(?i)<[\w-]{0,80}(?:password|passwd|secret|token)>([^<]+)</"): "password",
    re.compile(r"""https://(?:hooks\.[\w.-]+|[\w./-]{0,200}webhook[\w.-]{0,200})/([^\s"']+)"""): "token",
    re.compile(rf"\bBearer{AFTER_BEARER}"): "token",
    re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY[A-Z ]*-----\s*(.+?)\s*(?:-----END|\Z)", re.DOTALL): "private_key",
}  # fmt: skip


class SecretPlace(NamedTuple):
    """A part of a text where a secret belongs. It may hold a variable or a placeholder instead."""

    start: int
    value: str
    name: str
    """The name that marks the secret, or else its kind, such as `password`."""

    @property
    def end(self) -> int:
        return self.start + len(self.value)

    @property
    def is_literal(self) -> bool:
        return can_be_secret(self.value, self.name)

    def moved(self, offset: int) -> SecretPlace:
        return self._replace(start=self.start + offset)


def places_in_text(text: str, *, is_prose: bool = True) -> Iterator[SecretPlace]:
    """Yield the places of secrets. Prose has none in `invalid token: expired`, `token=48213377` or `leader:rabbit@n1`."""
    if not _MAY_HAVE_PLACE.search(text.lower()):
        return
    yield from named_places(text, is_prose=is_prose)
    for login in places_of(_LOGIN, text, "password"):
        if not (is_prose and _NODE_NAME.match(text, login.start)):
            yield login
    for pattern, name in _NAME_BY_PATTERN.items():
        yield from places_of(pattern, text, name)
    for module in _JAAS_MODULE.finditer(text):
        yield from (place.moved(module.start()) for place in places_of(_JAAS_USER, module[0], "password"))
    for insert in _INSERT.finditer(text):
        yield from _inserted_passwords(insert)


def named_places(text: str, *, is_prose: bool) -> Iterator[SecretPlace]:
    """Yield the places that follow a secret name and a sign, as in `password=VALUE`."""
    for match in _NAME.finditer(text):
        if not is_secret_name(match["name"]) or (is_prose and _COUNTER.match(text, match.end("name"))):
            continue
        if array := ARRAY.match(text, match.start()):
            elements = array_elements(array)
            if not re.search(r"""(?<!\S)["']?--?[A-Za-z][\w-]*["']?[\s=]""", elements):  # it holds no options
                yield from (place.moved(array.start(2)) for place in places_of(_ELEMENT, elements, array[1]))
        elif place := value_at(text, match.end(), match["name"]):
            before = text[max(0, match.start() - 200) : match.start()].rpartition("\n")[2]
            is_image = match["sign"] == ":" and not match["quote"] and _IMAGE_TAG.fullmatch(place.value)
            if not (is_image or "_variables: {" in before or (is_prose and _is_sentence(text, match, place))):
                yield place


def has_secret_name(text: str) -> bool:
    """Return whether a text has a secret name before a sign such as `=`."""
    return any(is_secret_name(match["name"]) for match in _NAME.finditer(text))


def array_elements(array: re.Match[str]) -> str:
    """Return the elements of an `ARRAY` as one line of the same length, without comments."""
    return re.sub(r"\\?\n|(?<!\S)#.*", lambda match: " " * len(match[0]), array[2])


def _inserted_passwords(insert: re.Match[str]) -> Iterator[SecretPlace]:
    """Yield the strings that the rows of an `INSERT` have in columns such as `password`."""
    columns = re.findall(r"\w+", insert[1])
    position = insert.end()
    remaining = iter(columns)
    while field := _SQL_FIELD.match(insert.string, position):
        position = field.end()
        if field["first"]:
            remaining = iter(columns)
        if is_password_name(column := next(remaining, "")):
            strings = places_of(re.compile(_SQL_STRING), field[0], column)
            yield from (place.moved(field.start()) for place in islice(strings, 1))


def places_of(pattern: re.Pattern[str], text: str, name: str) -> Iterator[SecretPlace]:
    """Yield the last group of each match."""
    for match in pattern.finditer(text):
        group = match.lastindex or 0
        yield SecretPlace(match.start(group), match[group], name)


def value_at(text: str, position: int, name: str) -> SecretPlace | None:
    """Return the value that begins at a position, without its quotes and without the punctuation of the text around it."""
    if not (match := _VALUE.match(text, position)):
        return None
    group = match.lastindex or 0
    start, value = match.start(group), match[group]
    if scheme := _SCHEME.match(value):
        start, value = start + scheme.end(), value[scheme.end() :]
    if group == _VALUE.groups:
        if reference := _WHOLE_REFERENCE.match(value):
            value = reference[0]
        elif value.startswith(("[", "{")):
            return None
        else:
            value = _END_OF_VALUE.split(re.split(r"&&|\|\||;", value)[0] if name.isupper() else value)[0]
    return SecretPlace(start, value, name)


def _is_sentence(text: str, name: re.Match[str], place: SecretPlace) -> bool:
    is_word = place.start == name.end() and place.value.rstrip(".:").isalpha()
    is_last = text[place.end : place.end + 1] in ("", "\r", "\n", ",", "}")
    return is_word and name["sign"].startswith(": ") and not (is_last and is_password_name(name["name"]))


def occurrences(values: Iterable[AnyStr], text: AnyStr) -> Iterator[tuple[int, int]]:
    """Yield the start and the end of each occurrence of the values, also of those that overlap."""
    for value in values:
        start = -1
        while (start := text.find(value, start + 1)) >= 0:
            yield start, start + len(value)


def merged(spans: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    """Return spans in order, with those that overlap joined."""
    result: list[tuple[int, int]] = []
    for start, end in sorted(spans):
        if result and start <= result[-1][1]:
            result[-1] = (result[-1][0], max(end, result[-1][1]))
        else:
            result.append((start, end))
    return result


def replaced(text: AnyStr, replacement_by_span: Mapping[tuple[int, int], AnyStr]) -> AnyStr:
    """Apply the replacements, apart from those within a longer one."""
    parts: list[AnyStr] = []
    position = 0
    for start, end in sorted(replacement_by_span, key=lambda span: (span[0], -span[1])):
        if end > position:
            parts += [text[position:start], replacement_by_span[start, end]]
            position = end
    parts.append(text[position:])
    return text[:0].join(parts)


def hide_spans(text: AnyStr, spans: Iterable[tuple[int, int]]) -> AnyStr:
    """Replace parts of a text, which may overlap, with `***`."""
    hidden = HIDDEN if isinstance(text, str) else HIDDEN.encode()
    parts: list[AnyStr] = []
    position = 0
    for start, end in merged(spans):
        parts.append(text[position:start])
        position = end
    parts.append(text[position:])
    return hidden.join(parts)
