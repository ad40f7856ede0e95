"""Reads the values of a configuration file, each with its path of keys and its position.

Only YAML's parser reports positions. For TOML, JSON and INI, the values are replaced or followed by numbered markers before the
file is parsed, so the parser still decides to which key each of them belongs.
"""

from __future__ import annotations

import configparser
import json
import re
import tomllib
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import lru_cache
from itertools import count, pairwise
from typing import Any, NamedTuple

import yaml

from rashomon.secrets.key_paths import KeyPath, holds_accounts, name_of_option, secret_name_in
from rashomon.secrets.names import can_be_secret, is_secret_name
from rashomon.secrets.text import HIDDEN, replaced

CONFIGURATION = re.compile(r"\.(cfg|cnf|conf|config|hcl|ini|json|properties|toml|xml|ya?ml)")
"""Matches the suffix of a configuration file."""
YAML_SUFFIXES = (".yaml", ".yml")
PARSED_SUFFIXES = (*YAML_SUFFIXES, ".toml", ".json")
"""The formats in which a parser accounts for every line. A file with sections may also have lines in a syntax of its own."""
MASK = "\ue000"
"""Stands for the asterisks of `HIDDEN` while a copy is parsed, because a YAML value that begins with `*` is an alias."""
_MARKER = "\ue001"
_STRING = r'"(?:\\.|[^"\\\n])*"'
_INTEGER = r"(?<![\w.+-])(?<!\d:)\d+(?![\w.:+-])"
_JSON_SCALAR = re.compile(rf"(?P<scalar>{_STRING}|{_INTEGER})")
_TOML_SCALAR = re.compile(
    rf"""#.*|(?P<scalar>"{{3}}(?:\\[\s\S]|[^\\])*?"{{3,5}}|'{{3}}[\s\S]*?'{{3,5}}|{_STRING}|'[^'\n]*'|{_INTEGER})"""
)
_LITERAL = re.compile(r"""[A-Za-z]*("{3}|'{3}|["'])\n?(.*)\1""", re.DOTALL)
_ANCHOR_AND_TAG = re.compile(r"(?:[&!]\S*\s+)*")
_SECTION = re.compile(r"""^\[[\w .:/"-]+\]\s*$""", re.MULTILINE)
_INI_VALUE = re.compile(r"""(["'])(?P<quoted>.*?)\1(?:\s+[#;].*)?|(?P<plain>.*?)(?:\s+[#;](?P<attached>\S)?.*)?""")
_OPEN_VALUE = re.compile(
    r"""^[^#\n]*?(?<![\w.-])(?P<name>[\w.-]++)["']?[ \t]*"""
    r"""(?:[=:]?[ \t]*(?P<bracket>\[|\{(?![\w.]+\}))|[=:][ \t]*(?:<<|"{3}|'{3}|"[^"\n]*$|\r?\n[ \t]+\S)"""
    r"""|[=: ][^\r\n]{0,500}+(?<=\\)\r?$)""",
    re.MULTILINE,
)
"""Matches a name whose value is a list, a block, or a text that continues on the next line."""


class UnreadableSettings(ValueError):
    """A file does not parse, so the places of its secrets are unknown."""


class Setting(NamedTuple):
    """A string or an integer in a file. It is hidden by writing `replacement` between `start` and `end`."""

    path: KeyPath
    value: str
    start: int
    end: int
    replacement: str = HIDDEN


def setting_within(text: str, start: int, end: int, path: KeyPath, value: str) -> Setting:
    """Return the setting for a literal between two positions. Its quotes stay, unless it has escapes or several parts."""
    literal = _LITERAL.fullmatch(text, start, end)
    if literal and literal[2] == value:
        return Setting(path, value, *literal.span(2))
    return Setting(path, value, start, end, f'"{HIDDEN}"')


def hide_settings(text: str, settings: Iterable[Setting]) -> str:
    return replaced(text, {(setting.start, setting.end): setting.replacement for setting in settings})


def with_quoted_asterisks(text: str, suffix: str) -> str:
    """Quote each value of YAML that begins with `***`, which would otherwise be an invalid alias."""
    quoted_by_span = {}
    with suppress(yaml.YAMLError):
        for token in yaml.scan(_masked(text), yaml.SafeLoader) if suffix in YAML_SUFFIXES and HIDDEN in text else ():
            if isinstance(token, yaml.ScalarToken) and token.plain and token.value.startswith(MASK):
                assert token.start_mark and token.end_mark
                value = token.value.replace(MASK, "*")
                quoted_by_span[token.start_mark.index, token.end_mark.index] = json.dumps(value, ensure_ascii=False)
    return replaced(text, quoted_by_span)


def _masked(text: str) -> str:
    return text.replace(HIDDEN, MASK * len(HIDDEN))


@contextmanager
def parsing() -> Iterator[None]:
    """Raise `UnreadableSettings` for the error of any parser. Its message is dropped, because it quotes the file."""
    try:
        yield
    except (ValueError, SyntaxError, RecursionError, MemoryError, yaml.YAMLError, configparser.Error):
        raise UnreadableSettings from None


@lru_cache(maxsize=32)  # each run of a search copies the same files
def read_settings(text: str, suffix: str) -> tuple[Setting, ...]:
    """Return the settings of a configuration. There are none if its syntax has no parser. Raises `UnreadableSettings`."""
    if text.startswith("\ufeff"):
        text = f"\n{text[1:]}"
    with parsing():
        if suffix in YAML_SUFFIXES:
            settings = list(_yaml_settings(text))
        elif suffix == ".json":
            settings = list(_marked_settings(text, _JSON_SCALAR, json.loads, json.loads))
        elif suffix == ".toml":
            settings = list(_marked_settings(text, _TOML_SCALAR, tomllib.loads, _toml_scalar))
        elif suffix in (".ini", ".cnf") or _SECTION.search(text):
            settings = list(_ini_settings(text))
        else:
            settings = []
    if suffix not in PARSED_SUFFIXES:
        _reject_open_secrets(text, settings)
    if suffix == ".toml":  # the commands of YAML and JSON are read as scripts
        settings = list(_with_names_of_options(settings))
    return tuple(_with_names_of_pairs(settings))


def _reject_open_secrets(text: str, settings: list[Setting]) -> None:
    """Raise `UnreadableSettings` if only a parser could tell where a secret ends, and none has read it."""
    parsed = {setting.path[-1] for setting in settings}
    for match in _OPEN_VALUE.finditer(text):
        name = match["name"]
        has_secrets = holds_accounts(name) if match["bracket"] == "{" else is_secret_name(name) or holds_accounts(name)
        if has_secrets and (match["bracket"] or name not in parsed):
            raise UnreadableSettings


def _with_names_of_options(settings: list[Setting]) -> Iterator[Setting]:
    """Treat `["--password", VALUE]` like `{password: VALUE}`."""
    yield from settings[:1]
    for option, setting in pairwise(settings):
        is_argument = isinstance(setting.path[-1], int) and option.path[:-1] == setting.path[:-1]
        name = is_argument and name_of_option(option.value, setting.value)
        yield setting._replace(path=(*setting.path, name)) if name else setting


def _with_names_of_pairs(settings: list[Setting]) -> Iterator[Setting]:
    """Treat `{name: DB_PASSWORD, value: VALUE}` like `{DB_PASSWORD: VALUE}`. After `key`, a name needs capitals.

    The same applies to a list of pairs, such as `[[Authorization, VALUE]]`.
    """
    name_by_parent = {
        setting.path[:-1]: setting.value
        for setting in settings
        if _last_key(setting) == "name"
        or (_last_key(setting) == "key" and setting.value.isupper())
        or (_last_key(setting) == "0" and _is_in_nested_list(setting) and is_secret_name(setting.value))
    }
    for setting in settings:
        name = name_by_parent.get(setting.path[:-1]) if _last_key(setting) in ("value", "1") else None
        yield setting._replace(path=(*setting.path[:-1], name, "value")) if name else setting


def _is_in_nested_list(setting: Setting) -> bool:
    return [type(key) for key in setting.path[-2:]] == [int, int]


def _last_key(setting: Setting) -> str:
    return str(setting.path[-1]).lower() if setting.path else ""


def _yaml_settings(text: str) -> Iterator[Setting]:
    visited: set[tuple[yaml.Node, KeyPath]] = set()

    def visit(node: yaml.Node, path: KeyPath) -> Iterator[Setting]:
        if (node, path[-2:]) in visited:  # aliases can form a cycle, or multiply a document
            return
        visited.add((node, path[-2:]))
        if isinstance(node, yaml.ScalarNode):
            yield _yaml_scalar(text, node, path)
        elif isinstance(node, yaml.SequenceNode):
            for index, item in enumerate(node.value):
                yield from visit(item, (*path, index))
        else:
            for key, value in node.value:
                is_named = isinstance(key, yaml.ScalarNode) and key.value != "<<"
                settings = list(visit(value, (*path, key.value) if is_named else path))
                yield from _next_to_key(text, key, value, settings)

    for document in yaml.compose_all(_masked(text), yaml.SafeLoader):
        yield from visit(document, ())


def _yaml_scalar(text: str, node: yaml.ScalarNode, path: KeyPath) -> Setting:
    value = node.value.replace(MASK, "*")
    literal = text[node.start_mark.index : node.end_mark.index].rstrip()
    end = node.start_mark.index + len(literal)
    start = end - len(_ANCHOR_AND_TAG.sub("", literal, count=1))
    return (
        setting_within(text, start, end, path, value) if node.style in ("'", '"') else Setting(path, value, start, end)
    )


def _next_to_key(text: str, key: yaml.Node, value: yaml.Node, settings: list[Setting]) -> list[Setting]:
    """Let a text or a list of plain values on the lines below a key be hidden as a whole, by `key: ***`."""
    items = value.value if isinstance(value, yaml.SequenceNode) else [value]
    if not settings or not all(isinstance(item, yaml.ScalarNode) and not item.style for item in items):
        return settings
    start, end = key.end_mark.index, settings[-1].end
    if not re.fullmatch(r":[ \r]*\n[^&*]*", text[start : value.end_mark.index]):  # an anchor has to stay
        return settings
    return [setting._replace(start=start, end=end, replacement=f": {HIDDEN}") for setting in settings]


def _marked_settings(
    text: str, pattern: re.Pattern[str], parse: Callable[[str], Any], parse_scalar: Callable[[str], Any]
) -> Iterator[Setting]:
    """Yield the settings of TOML or JSON. Quoted keys get markers too, so a repeated key hides no earlier value."""
    scalars = [match for match in pattern.finditer(text) if match["scalar"]]
    scalar_by_marker = {f"{_MARKER}{number}": match for number, match in enumerate(scalars)}

    def visit(data: Any, path: KeyPath) -> Iterator[Setting]:
        if isinstance(data, dict):
            for key, value in data.items():
                name = str(parse_scalar(scalar_by_marker[key][0])) if key in scalar_by_marker else key
                yield from visit(value, (*path, name))
        elif isinstance(data, list):
            for index, item in enumerate(data):
                yield from visit(item, (*path, index))
        elif scalar := scalar_by_marker.get(data):
            value = parse_scalar(scalar[0])
            if isinstance(value, str):
                yield setting_within(text, scalar.start(), scalar.end(), path, value)
            else:
                yield Setting(path, str(value), scalar.start(), scalar.end(), f'"{HIDDEN}"')

    return visit(parse(replaced(text, {match.span(): f'"{marker}"' for marker, match in scalar_by_marker.items()})), ())


def _toml_scalar(literal: str) -> Any:
    return tomllib.loads(f"value = {literal}")["value"]


class _IniParser(configparser.RawConfigParser):
    """Keeps every occurrence of a repeated option, and has no section whose options the others inherit."""

    def __init__(self) -> None:
        self._numbers = count()
        super().__init__(strict=False, default_section=_MARKER * 2, dict_type=dict)

    def optionxform(self, optionstr: str) -> str:
        return optionstr if _MARKER in optionstr else f"{optionstr}{_MARKER}{next(self._numbers)}"


def _ini_settings(text: str) -> Iterator[Setting]:
    """Yield each line of each value. The marker of a line has its end, and a sign in case the option has no value."""
    parser = _IniParser()
    marked = re.sub(r"(?m)(?<=\S)[ \t\r]*$", lambda end: f"={_MARKER}{end.start()}", text.replace(_MARKER, MASK))
    parser.read_string(f"[{_MARKER}]\n{marked}")
    for section in parser.sections():
        for option, lines in parser.items(section):
            path = (*section.strip(_MARKER).split("."), option.partition(_MARKER)[0])
            for line, end in re.findall(rf"(?m)^(.+)={_MARKER}(\d+)$", lines):
                if value := _INI_VALUE.fullmatch(line):
                    group = "quoted" if value[1] else "plain"
                    start = int(end) - len(line) + value.start(group)
                    yield Setting(path, value[group], start, start + len(value[group]))
                    name = value["attached"] and secret_name_in(path, line)
                    if name and can_be_secret(value[group], name):  # many parsers see no comment in `moon #x`
                        yield Setting(path, line, start, int(end))
