"""Learns the secrets in the set-up of a system: its description, its scripts, and the files that they name."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import yaml

from rashomon.secrets.command_lines import places_in_script
from rashomon.secrets.generated_keys import has_random_bytes, keys_in
from rashomon.secrets.key_paths import (
    NAME_KEY,
    PROSE_KEYS,
    KeyPath,
    describes,
    is_prose,
    names_in,
    names_variables,
    secret_name_in,
)
from rashomon.secrets.names import RANDOM_WORD, VARIABLE, can_be_secret, is_any_key_name, is_secret_name
from rashomon.secrets.redact import (
    also_redact,
    holds_secret,
    known_secrets,
    learn_secrets,
    learn_variable_names,
    redact_known,
)
from rashomon.secrets.settings import (
    CONFIGURATION,
    Setting,
    UnreadableSettings,
    hide_settings,
    read_settings,
    with_quoted_asterisks,
)
from rashomon.secrets.source_code import read_constants, without_identifiers
from rashomon.secrets.text import SecretPlace, hide_spans, merged, places_in_text

STORED_SECRET = (
    "every run would store the password in this setting: move it to the `options` of the system description, or export it as "
    "a variable and let the script read that; if it is not a password, rename the option, or move the command into a "
    "script file and call it by its absolute path"
)

_MAX_FILES = 200
_MAX_READ_BYTES = 256 * 1024
_PATH = re.compile(r"[\w.~/-]+")
_HERE = re.compile(r"\$\{?(HERE|PWD)\}?/")
_COMMENT = re.compile(r"(?<=#)(?: |(?<!\S#)\w).*")
_SCRIPT = re.compile(r"(\.(sh|bash|sql|env|txt|acl))?")
_SHELL = re.compile(r"#!.*\b(ba|da|z)?sh\b")
_KEY_FILE = re.compile(r"pass|pw|secret|token|key(file)?$|cookie|userlist", re.IGNORECASE)
_LONE_WORD = re.compile(r'\s*"?([^\s":=(]+=*)"?\s*')
_SCHEME = re.compile(r"^(Bearer|Basic) ")
_NAMES = re.compile(
    rf"""(?:(?<!\S)-[uUd] ?|(?<![A-Za-z]){NAME_KEY}(?:["']? *[=:] *| ))["']?([\w-]+)|://(\w+)[:@]|@([\w-]+)[:\d]*/(\w+)"""
)


def learn_description(data: Any, here: Path, others: Iterable[str] = ()) -> dict[Path, str]:
    """From now on, redact the secrets of a parsed description, of the files that it names, and of the `others`.

    Return the beginning of each file, which is empty unless it is text.
    """
    learn_data(data)
    settings = _settings(data, (), set())
    return learn_files("\n".join(value for name, value in settings if name != "data_paths"), here, others)


def learn_script(script: str) -> None:
    """From now on, redact the secrets of a script or a configuration, and the variables that it uses as secrets."""
    _learn(places_in_script(script), script)


def learn_data(data: Any) -> None:
    """From now on, redact the secrets in parsed YAML or JSON, whose strings may be scripts."""
    settings = list(dict.fromkeys(_settings(data, (), set())))
    _learn((SecretPlace(0, value, name) for name, value in settings if is_secret_name(name)), "")
    learn_secrets(names=[value for name, value in settings if re.search(rf"(^|_){NAME_KEY}$", name)])
    # One script, because a variable can be set in another string than the one that shows it to be a secret.
    learn_script("\n".join(value for name, value in settings if not is_secret_name(name)))
    also_redact((name, value) for name, value in settings if not is_secret_name(name.upper()))


def learn_files(text: str, here: Path, others: Iterable[str] = ()) -> dict[Path, str]:
    """From now on, redact the secrets in the files that a text names, directly or through other files, and in `others`.

    Return the beginning of each file, which is empty unless it is text.
    """
    pending = [*_paths_in(text, here), *existing_files(others, here)]
    content_by_path: dict[Path, str] = {}
    while pending and len(content_by_path) < _MAX_FILES:
        if (path := pending.pop(0)) not in content_by_path:
            content = content_by_path[path] = _read(path)
            _learn_file(path, content)
            pending += _paths_in(content, here) if CONFIGURATION.fullmatch(path.suffix) else []
    return content_by_path


def copy_without_secrets(source: Path, target: Path) -> None:
    """Copy a file of a set-up, with `***` for its secrets. Raises `OSError` or `UnreadableSettings`.

    A file that has to be copied although it `may_hold_key` also loses the words of its settings that may be keys.
    """
    text = without_secrets(source)
    if CONFIGURATION.fullmatch(source.suffix):
        text = with_quoted_asterisks(_without_keys(text, source.suffix), source.suffix)
    target.write_bytes(text.encode("utf-8", "surrogateescape"))
    shutil.copymode(source, target)


def may_hold_key(path: Path) -> bool:
    """Return whether a file does not parse, is binary, is a single word, or has what may be a key besides its secrets."""
    try:
        text = without_secrets(path)
    except UnreadableSettings:
        return True
    words = without_identifiers(text) if path.suffix == ".py" else text
    return bool(
        re.search("[\0\udc80-\udcff]", text)
        or _LONE_WORD.fullmatch(text)
        or has_random_bytes(text)
        or any(keys_in(words, is_program=_is_program(path, text)))
    )


def without_secrets(path: Path) -> str:
    """Return the text of a file with `***` for its secrets. Raises `OSError` or `UnreadableSettings`."""
    text = path.read_bytes().decode("utf-8", "surrogateescape")
    _learn_file(path, text)
    settings = _settings_of_file(path, text)
    named = (setting for setting, place in _named_secrets(path, settings) if place.is_literal)
    known = known_secrets().long_pattern
    escaped = (
        setting
        for setting in settings
        if len(known.findall(setting.value)) > len(known.findall(text, setting.start, setting.end))
    )
    text = hide_settings(text, [*named, *escaped])
    return redact_known(_COMMENT.sub(lambda comment: _without_places(comment[0]), text))


def _without_keys(text: str, suffix: str) -> str:
    """Hide what may be a generated key, except in a setting such as `image` or `cluster_id`, and in the path of a file."""
    if not (keys := merged(keys_in(text))):
        return text
    named = list(filter(_identifies, read_settings(text, suffix)))
    unnamed = (key for key in keys if not any(setting.start <= key[0] < setting.end for setting in named))
    return hide_spans(text, unnamed)


def _identifies(setting: Setting) -> bool:
    """Return whether a random word in a setting identifies something, and grants no access."""
    name, value = "".join(names_in(setting.path)[-1:]), setting.value
    if variable := re.fullmatch(r"(\w+)=(\S+)", value):
        name, value = variable.groups()
    return value.startswith(("/", "./", "../")) or (describes(name) and not re.search(r"://|\?", value))


def _without_places(comment: str) -> str:
    """Hide the secrets of a comment, which may be an old setting or command."""
    places = [*places_in_text(comment), *(places_in_script(comment) if " -" in comment else ())]
    return hide_spans(comment, [(place.start, place.end) for place in places if place.is_literal])


def secret_by_position(path: Path) -> dict[str, str]:
    """Return the secrets of a script by their line and column, such as `3:14`."""
    learn_script(text := _read(path))
    secrets = {}
    for start, end in merged(known_secrets().spans(text)):
        line, column = text.count("\n", 0, start) + 1, start - text.rfind("\n", 0, start)
        secrets[f"{line}:{column}"] = text[start:end]
    return secrets


def export_secrets(position_by_variable: Mapping[str, str], here: Path) -> None:
    """Set each variable that is unset to the secret at a position such as `start.txt:3:14`, if a secret is still there."""
    for variable, position in position_by_variable.items():
        name, line, column = position.rsplit(":", 2)
        if secret := secret_by_position(here / name).get(f"{line}:{column}"):
            os.environ.setdefault(variable, secret)
    learn_variable_names(position_by_variable)


def key_with_secret(data: Any, path: tuple[str | int, ...] = ()) -> tuple[str | int, ...] | None:
    """Return the keys that lead to a secret which parsed YAML spells out, unless it is an ordinary word."""
    if isinstance(data, dict | list):
        items = data.items() if isinstance(data, dict) else enumerate(data)
        settings = ((key, value) for key, value in items if key not in PROSE_KEYS)
        return next(filter(None, (key_with_secret(value, (*path, key)) for key, value in settings)), None)
    if "systems" in path[-1:] or path[-2:-1] == ("systems",):  # the URL of a database is stored without its password
        return None
    name = str(path[-1])
    places = places_in_script(str(data)) or (
        [SecretPlace(0, str(data), "password")] if holds_secret(name, data) else []
    )
    certain = (place for place in places if not (is_any_key_name(name.upper()) or is_any_key_name(place.name)))
    secrets = (place.value for place in certain if place.is_literal)
    return path if any(map(known_secrets().is_distinctive, secrets)) else None


def existing_files(names: Iterable[str], here: Path) -> Iterator[Path]:
    paths = (Path(os.path.normpath(here.absolute() / os.path.expanduser(name))) for name in names)  # noqa: PTH111 (it never raises)
    return (path for path in paths if os.path.isfile(path) and path.parts[1] not in ("dev", "proc", "sys"))  # noqa: PTH113


def _learn(places: Iterable[SecretPlace], text: str) -> None:
    values: set[str] = set()
    tokens_of_urls = set()
    for place in places:
        if text.endswith("://", 0, place.start):
            tokens_of_urls.add(place.value)
        value = _SCHEME.sub("", place.value).strip()
        candidates = [value, value.replace("$$", "$"), re.sub(r"\\(\W)", r"\1", value), *value.splitlines()]
        candidates.append(unquote(value))
        if reference := VARIABLE.fullmatch(value):
            learn_variable_names([reference[1] or reference[2]] if not is_any_key_name(place.name) else [])
            candidates = [reference["default"] or ""]
        elif login := re.fullmatch(r"(?:\w+:(?![/:])|neo4j/)(\S+)", value):
            candidates.append(login[1])
        values.update(candidate for candidate in candidates if can_be_secret(candidate, place.name))
    learn_secrets(values, {name for names in _NAMES.findall(text) for name in names} - tokens_of_urls)


def _settings(data: Any, path: KeyPath, seen: set[tuple[int, KeyPath]]) -> Iterator[tuple[str, str]]:
    """Yield each scalar with its name. The items of a list such as `[redis-cli, -a, VALUE]` are also yielded as one line."""
    name = next((key for key in reversed(path) if isinstance(key, str)), "")
    if isinstance(data, dict | list):
        if (id(data), path[-2:]) in seen:  # an alias of YAML
            return
        seen.add((id(data), path[-2:]))
    if names_variables(name):
        yield from (("password", f"${variable}") for variable in (data.values() if isinstance(data, dict) else [data]))
    elif isinstance(data, dict):
        yield from (("name", str(service)) for service in (data if name == "services" else ()))
        for key, value in data.items():
            yield from _settings(value, (*path, str(key)), seen)
    elif isinstance(data, list):
        is_command = any(isinstance(item, str) and item.startswith("-") for item in data)
        if is_command and not is_prose(path, ""):
            yield "", " ".join(f'"{item}"' if " " in str(item) else str(item) for item in data)
        for index, item in enumerate(() if is_command else data):
            yield from _settings(item, (*path, index), seen)
    elif isinstance(data, str | int) and not isinstance(data, bool) and not is_prose(path, str(data)):
        yield secret_name_in(path, str(data)) or name, str(data)


def _paths_in(text: str, here: Path) -> Iterator[Path]:
    return existing_files(dict.fromkeys(_PATH.findall(_HERE.sub("", text))), here)


def _read(path: Path) -> str:
    with suppress(OSError), path.open("rb") as file:
        content = file.read(_MAX_READ_BYTES)
        return "" if b"\0" in content else content.decode("utf-8", "replace")
    return ""


def _learn_file(path: Path, content: str) -> None:
    if (word := _LONE_WORD.fullmatch(content)) and (_KEY_FILE.search(path.name) or RANDOM_WORD.search(word[1])):
        learn_secrets([word[1]] if can_be_secret(word[1]) else [])
    settings: Sequence[Setting] = ()
    with suppress(UnreadableSettings):
        settings = _settings_of_file(path, content)
    named = list(_named_secrets(path, settings))
    _learn((place for _, place in named), "")
    if path.suffix in (".yaml", ".yml", ".json"):
        with suppress(yaml.YAMLError, ValueError, RecursionError):
            learn_data(list(yaml.safe_load_all(content)))
            return
    if _is_program(path, content):
        parsed = {(setting.start, setting.end) for setting in settings}
        others = (place for place in places_in_text(content) if (place.start, place.end) not in parsed)
        _learn((place for place in others if _is_constant(place, content)), content)
    else:
        content = re.sub("^\ufeff", "\n", content)
        # Otherwise the password in `[passwords] db = VALUE` would count as the name of a database.
        learn_script(
            hide_settings(content, (setting for setting, _ in named if not is_secret_name(str(setting.path[-1]))))
        )
        also_redact(re.findall(r"""(?m)^(?:export )?(\w+)=(?!\()["']?([^\s"']+)""", content))
        _learn(_lines_of_key_file(path.stem, content), "")


def _is_program(path: Path, content: str) -> bool:
    """Return whether a file is neither a configuration nor a script for a shell or a database."""
    is_plain = CONFIGURATION.fullmatch(path.suffix) or _SCRIPT.fullmatch(path.suffix) or path.name.startswith(".env")
    return not is_plain or (content.startswith("#!") and not _SHELL.match(content))


def _settings_of_file(path: Path, content: str) -> Sequence[Setting]:
    if CONFIGURATION.fullmatch(path.suffix):
        return read_settings(content, path.suffix)
    return read_constants(content, path.suffix) if _is_program(path, content) else ()


def _named_secrets(path: Path, settings: Iterable[Setting]) -> Iterator[tuple[Setting, SecretPlace]]:
    """Yield the settings of a file whose keys mark them as secrets, without a scheme such as `Bearer`."""
    is_program = not CONFIGURATION.fullmatch(path.suffix)
    for setting in settings:
        name = secret_name_in(setting.path, setting.value)
        if name and not (is_program and _is_key_of_store(name, setting.value)):
            value = _SCHEME.sub("", setting.value)
            is_verbatim = setting.end - setting.start == len(setting.value)
            start = setting.end - len(value) if is_verbatim else setting.start
            yield setting._replace(start=start), SecretPlace(start, value.strip(), name)


def _lines_of_key_file(file_name: str, content: str) -> Iterator[SecretPlace]:
    """Yield the passwords in a file that holds nothing else."""
    if _KEY_FILE.search(file_name) and "=" not in content.rstrip("=\n"):
        for line in map(str.strip, content.splitlines()):
            if account := re.fullmatch(r'(?!\[)([^\s#]+)|"\S+" +"(.+)"', line):
                yield SecretPlace(0, account[1] or account[2], "password")


def _is_constant(place: SecretPlace, source: str) -> bool:
    """Return whether a place in a program holds a secret, unlike `token = read()`."""
    is_string = (
        source.endswith(('"', "'", "://"), 0, place.start)
        or source[place.end : place.end + 1] == "@"
        or "\n" in place.value
    )
    return is_string and not _is_key_of_store(place.name, place.value)


def _is_key_of_store(name: str, value: str) -> bool:
    """Return whether a program's constant is like `LEADER_KEY = "current"`."""
    return is_any_key_name(name) and not re.search(r"\d", value)
