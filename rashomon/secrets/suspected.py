"""Hides the settings of a configuration that only may be secret, for the files of a search, which are meant to be sent.

A copy has to keep working, so it loses only the values whose name says that they are credentials. A page also hides the values
whose name merely mentions credentials, and unusual words.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from string import punctuation

from rashomon.secrets.key_paths import describes, has_hint, is_choice, names_in, suggests_credential
from rashomon.secrets.known import MIN_SECRET_LENGTH
from rashomon.secrets.names import RANDOM_WORD, VARIABLE, can_be_secret, is_password_name, is_secret_name, words_of
from rashomon.secrets.redact import redact_known
from rashomon.secrets.settings import (
    PARSED_SUFFIXES,
    YAML_SUFFIXES,
    Setting,
    hide_settings,
    read_settings,
    with_quoted_asterisks,
)
from rashomon.secrets.text import HIDDEN, places_in_text, replaced

_MIN_UNMARKED_LENGTH = 8
_MAX_WORDS_OF_KEY_FILE = 4
_QUOTES = ("'", '"')
_COMMENT = re.compile(r"(?:^|\s)(?:#|//|;).*|<!--[\s\S]*?-->|(?:^|\s)/\*[\s\S]*?\*/", re.MULTILINE)
_LINE = re.compile(
    r"""^[ \t-]*["']?(?P<name>[\w.-]+)["']?(?P<sign>[ \t]*[=:][ \t]*|[ \t]+)(?P<value>.*\S)""", re.MULTILINE
)
_SENTENCE_WITH_VALUE = re.compile(r"([\w-]+)(?=(?: [\w-]+){0,3}?(?: is | was |: | ?= ?)\S)")
_QUANTITY = re.compile(r"(?i)\d{1,5}([kmgt]i?b?|[mnu]?s|[bhd]|sec|min)")
_ORDINARY_KEY = re.compile(r"[A-Za-z_.@ -]*\d{0,3}|[A-Za-z]\d[a-z_]*")
_WORD = re.compile(r"""[^\s"'=:,;{}\[\]()<>]+""")
_ORDINARY_PART = re.compile(r"[A-Za-z]*\d{0,5}|\d+[A-Za-z]{0,3}|\*")
_SEPARATORS = re.compile(r"[._/$-]")
_NUMBERED_WORD = re.compile(r"[A-Za-z]{5,}\d+")
_LICENSE_NAME = re.compile(r"[A-Za-z]+(-\d(\.\d)?)?(-[A-Za-z]+)*")
_VERSION = re.compile(r"v?\d+\.\d+")


def without_credentials(text: str, suffix: str) -> str:
    """Return a configuration without the settings and comments that may be credentials. Raises `UnreadableSettings`."""
    text = hide_settings(text, _suspected_settings(text, suffix, is_for_page=False))
    values = read_settings(text, suffix)
    comments = (
        comment
        for comment in _COMMENT.finditer(text)
        if _may_have_credential(comment[0]) and not any(value.start <= comment.start() < value.end for value in values)
    )
    return with_quoted_asterisks(replaced(text, {comment.span(): "" for comment in comments}), suffix)


def only_ordinary_settings(text: str, suffix: str, description: str) -> str:
    """Return a configuration as a page shows it. The words of the `description` are ordinary. Raises `UnreadableSettings`."""
    text = without_comments(redact_known(hide_settings(text, _suspected_settings(text, suffix, is_for_page=True))))
    values = _without_references(text, suffix)
    numbered = [word for word in _NUMBERED_WORD.findall(values) if word not in description]
    unusual = [word for word in _WORD.findall(values) if _is_unusual(word) and word.strip(punctuation)]
    for word in dict.fromkeys([*numbered, *unusual]):
        text = re.sub(rf"(?<![^\s=])[^\s=]*{re.escape(word)}\S*", HIDDEN, text)
    return text


def without_comments(text: str) -> str:
    return "\n".join(line.rstrip() for line in _COMMENT.sub("", text).splitlines() if line.strip())


def unmarked_secrets(text: str, suffix: str) -> Iterator[str]:
    """Yield the words that may be credentials without a name: those of a file with nothing else, and unusual ones."""
    words = text.split()
    is_version = _VERSION.match(text) and not _is_unusual(text.strip())
    if len(words) <= _MAX_WORDS_OF_KEY_FILE and len(words) == len(text.strip().splitlines()) and not is_version:
        yield from (part for word in words for part in (word, word.rpartition(":")[2]))
    values = _without_references(without_comments(text), suffix)
    yield from (word for word in _WORD.findall(values) if len(word) >= _MIN_UNMARKED_LENGTH and _is_unusual(word))


def _suspected_settings(text: str, suffix: str, *, is_for_page: bool) -> Iterator[Setting]:
    lines = () if suffix in PARSED_SUFFIXES else _settings_of_lines(text)
    for setting in (*read_settings(text, suffix), *lines):
        *headings, name = names_in(setting.path) or [""]
        is_ordinary = describes(name) or is_choice(name, setting.value)
        is_below_credentials = any(map(suggests_credential, headings)) and not is_ordinary
        is_mentioned = is_for_page and has_hint(name) and not is_ordinary
        if is_below_credentials and not _ORDINARY_KEY.fullmatch(name):  # the key itself may be a token
            start = key if (key := text.rfind(name, 0, setting.start)) >= 0 else setting.start
            has_lone_quote = text.endswith(_QUOTES, 0, setting.start) and not text.endswith(_QUOTES, 0, start)
            yield setting._replace(start=start, end=setting.end + int(has_lone_quote), replacement=HIDDEN)
        elif _is_credential(setting, name) or ((is_below_credentials or is_mentioned) and _can_be_credential(setting)):
            yield setting


def _is_credential(setting: Setting, name: str) -> bool:
    """Return whether a setting's own name or its value says that it is a credential."""
    if any(place.is_literal for place in places_in_text(setting.value) if setting.value[place.end :].startswith("@")):
        return True
    if name.lower() == "user":  # the first word is the user's name
        return _can_be_credential(setting._replace(value=setting.value.partition(" ")[2]))
    value = setting.value.strip("\"'")
    is_plain_key = words_of(name) in ("key", "keys") and re.fullmatch(r"[a-z_.:/-]+\d?", value)
    if is_plain_key or (words_of(name).endswith(("key", "keys")) and len(value) < MIN_SECRET_LENGTH):
        return False  # the keys of a store
    if words_of(name) in ("license", "licence") and _LICENSE_NAME.fullmatch(value):
        return False
    return suggests_credential(name) and _can_be_credential(setting)


def _can_be_credential(setting: Setting) -> bool:
    value = VARIABLE.sub(lambda reference: reference["default"] or "", setting.value)
    name = "pin" if isinstance(setting.path[-1], int) else ""  # a single number is more likely a port
    return any(can_be_secret(word, name) and not _QUANTITY.fullmatch(word) for word in _words_in(value))


def _words_in(value: str) -> list[str]:
    return re.sub(r"[,;]", " ", re.sub("[\"']", "", value)).split()


def _settings_of_lines(text: str) -> Iterator[Setting]:
    """Yield each way to read a line of an unknown syntax as a name with a value. Each hides all but the line's first word."""
    for line in _LINE.finditer(_COMMENT.sub(lambda comment: re.sub(".", " ", comment[0]), text)):
        yield Setting((line["name"],), line["value"], *line.span("value"))
        words = _words_in(line["value"].replace(" = ", "="))
        for position, word in enumerate(words):
            name, has_value, value = word.partition("=")
            if has_value or (line["sign"].isspace() and name.isidentifier()):
                yield Setting((name,), value or " ".join(words[position + 1 : position + 3]), *line.span("value"))


def _may_have_credential(comment: str) -> bool:
    """Return whether a comment is an earlier setting such as `login ann sesame`, or says what a secret is."""
    text = comment.strip().lstrip("#/;*<!- ")
    if line := _LINE.match(text):
        lengths = (1, 2) if is_password_name(line["name"]) else (2,)
        is_setting = not line["sign"].isspace() or len(line["value"].split()) in lengths
        if is_setting and _is_credential(Setting((line["name"],), line["value"], 0, 0), line["name"]):
            return True
    return HIDDEN not in text and any(map(is_secret_name, _SENTENCE_WITH_VALUE.findall(text)))


def _without_references(text: str, suffix: str) -> str:
    """Remove the names of variables and of YAML's anchors, which only resemble unusual words."""
    text = re.sub(r"\$\{\w+\}", "", text)
    anchors = re.findall(r"(?<=[:-] )&([\w-]+)(?!\S)", text) if suffix in YAML_SUFFIXES else []
    return re.sub(r"(?<![^\s\[])[&*]([\w-]+)", lambda word: "" if word[1] in anchors else word[0], text)


def _is_unusual(word: str) -> bool:
    """Return whether a word is more than names, numbers and units with the punctuation of paths and addresses."""
    return bool(RANDOM_WORD.search(word)) or not all(map(_ORDINARY_PART.fullmatch, _SEPARATORS.split(word)))
