"""Learns the secrets in the set-up of a system: its description, its scripts, and the files that they name."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import yaml

from rashomon.secrets.command_lines import places_in_script
from rashomon.secrets.names import RANDOM_WORD, VARIABLE, can_be_secret, is_any_key_name, is_secret_name
from rashomon.secrets.redact import (
    also_redact,
    holds_secret,
    known_secrets,
    learn_secrets,
    learn_variable_names,
    redact_known,
)
from rashomon.secrets.text import SecretPlace, hide_spans, merged, places_in_text

CONFIGURATION = re.compile(r"\.(cfg|cnf|conf|config|hcl|ini|json|properties|toml|xml|ya?ml)")
"""Matches the suffix of a configuration file."""
PROSE_KEYS = ("description", "record_name", "acknowledged", "refused", "missing", "save", "trigger")
"""The keys of a description or a campaign whose values are prose, responses, names or the words of a log."""
STORED_SECRET = (
    "every run would store the password in this setting: move it to the `options` of the system description, or export it as "
    "a variable and let the script read that; if it is not a password, rename the option, or move the command into a "
    "script file and call it by its absolute path"
)

_PAIRS_OF_NAMES = ("links", "external_links", "extra_hosts")
"""The keys of a Compose service with values such as `auth:ALIAS`, in which `auth` is a host."""
_MAX_FILES = 200
_MAX_READ_BYTES = 256 * 1024
_PATH = re.compile(r"[\w.~/-]+")
_HERE = re.compile(r"\$\{?(HERE|PWD)\}?/")
_COMMENT = re.compile(r"(?<=#) .*")
_SCRIPT = re.compile(r"(\.(sh|bash|sql|env|txt|acl))?")
_SHELL = re.compile(r"#!.*\b(ba|da|z)?sh\b")
_KEY_FILE = re.compile(r"pass|pw|secret|token|key(file)?$|cookie|userlist", re.IGNORECASE)
_LONE_WORD = re.compile(r'\s*"?([^\s":=(]+=*)"?\s*')
_BASE64_WORD = re.compile(r"[\w+/-]{22,}")
_BYTES_AS_NUMBERS = re.compile(r"(?:\b(?:0x\w\w|\d{1,3}),\s*){15}|(?:\\x\w\w.{0,12}?){4}")
_ACCOUNTS = re.compile(r"(admin|user|account|login|password|token|credential)s", re.IGNORECASE)
"""Matches the heading of a section whose settings may be names with their passwords."""
_NAME_KEY = r"(?i:user(?:name)?|role|db(?:name)?|database|image|host(?:name)?|name|uuid|cluster.id)"
_NAMES = re.compile(
    rf"""(?:(?<!\S)-[uUd] ?|(?<![A-Za-z]){_NAME_KEY}(?:["']? *[=:] *| ))["']?([\w-]+)|://(\w+)[:@]|@([\w-]+)[:\d]*/(\w+)"""
)


def learn_description(data: Any, here: Path, others: Iterable[str] = ()) -> dict[Path, str]:
    """From now on, redact the secrets of a parsed description, of the files that it names, and of the `others`.

    Return the beginning of each file, which is empty unless it is text.
    """
    learn_data(data)
    settings = _settings(data, "", set())
    return learn_files("\n".join(value for name, value in settings if name != "data_paths"), here, others)


def learn_script(script: str) -> None:
    """From now on, redact the secrets of a script or a configuration, and the variables that it uses as secrets."""
    _learn(places_in_script(script), script)


def learn_data(data: Any) -> None:
    """From now on, redact the secrets in parsed YAML or JSON, whose strings may be scripts."""
    settings = list(dict.fromkeys(_settings(data, "", set())))
    _learn((SecretPlace(0, value, name) for name, value in settings if is_secret_name(name)), "")
    learn_secrets(names=[value for name, value in settings if re.search(rf"(^|_){_NAME_KEY}$", name)])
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
    """Copy a file of a set-up, with `***` for its secrets. Raises `OSError`."""
    target.write_bytes(_without_secrets(source).encode("utf-8", "surrogateescape"))
    shutil.copymode(source, target)


def may_hold_key(path: Path) -> bool:
    """Return whether a file is binary, is a single word, or still has what may be a key when its secrets are hidden."""
    text = _without_secrets(path)
    if re.search("[\0\udc80-\udcff]", text):
        return True
    words = [
        re.sub("[_+/-]", "", word) for word in _BASE64_WORD.findall(text) if not (word.islower() or word.isupper())
    ]
    return bool(
        _LONE_WORD.fullmatch(text) or _BYTES_AS_NUMBERS.search(text) or any(map(RANDOM_WORD.search, [text, *words]))
    )


def _without_secrets(path: Path) -> str:
    _learn_file(path, _read(path))
    text = path.read_bytes().decode("utf-8", "surrogateescape")
    return redact_known(_COMMENT.sub(lambda comment: _without_places(comment[0]), text))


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


def names_variables(key: str) -> bool:
    """Return whether the value under a key is the name of a variable, or a mapping to such names."""
    return key.endswith(("_variable", "_variables"))


def _learn(places: Iterable[SecretPlace], text: str) -> None:
    values: set[str] = set()
    for place in places:
        value = re.sub(r"^(Bearer|Basic) ", "", place.value).strip()
        candidates = [value, value.replace("$$", "$"), re.sub(r"\\(\W)", r"\1", value), *value.splitlines()]
        candidates.append(unquote(value))
        if reference := VARIABLE.fullmatch(value):
            learn_variable_names([reference[1] or reference[2]] if not is_any_key_name(place.name) else [])
            candidates = [reference["default"] or ""]
        elif login := re.fullmatch(r"(?:\w+:(?![/:])|neo4j/)(\S+)", value):
            candidates.append(login[1])
        values.update(candidate for candidate in candidates if can_be_secret(candidate, place.name))
    learn_secrets(values, (name for names in _NAMES.findall(text) for name in names))


def _settings(data: Any, name: str, seen: set[tuple[int, str]]) -> Iterator[tuple[str, str]]:
    """Yield each scalar with its key. The items of a list such as `[redis-cli, -a, VALUE]` are also yielded as one line."""
    if isinstance(data, dict | list):
        if (id(data), name) in seen:  # an alias of YAML
            return
        seen.add((id(data), name))
    if names_variables(name):
        yield from (("password", f"${variable}") for variable in (data.values() if isinstance(data, dict) else [data]))
    elif isinstance(data, dict):
        yield from (("name", str(service)) for service in (data if name == "services" else ()))
        for key, value in data.items():
            is_account = _ACCOUNTS.fullmatch(name) and isinstance(value, str) and not re.search(_NAME_KEY, str(key))
            if key not in (*PROSE_KEYS, *_PAIRS_OF_NAMES):
                yield from _settings(value, "password" if is_account else str(key), seen)
    elif isinstance(data, list):
        is_command = any(isinstance(item, str) and item.startswith("-") for item in data)
        if is_command:
            yield "", " ".join(f'"{item}"' if " " in str(item) else str(item) for item in data)
        for item in () if is_command else data:
            yield from _settings(item, name, seen)
    elif isinstance(data, str | int) and not isinstance(data, bool):
        yield name, str(data)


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
    if path.suffix in (".yaml", ".yml", ".json"):
        with suppress(yaml.YAMLError, ValueError, RecursionError):
            learn_data(list(yaml.safe_load_all(content)))
            return
    is_program = content.startswith("#!") and not _SHELL.match(content)
    is_plain = CONFIGURATION.fullmatch(path.suffix) or _SCRIPT.fullmatch(path.suffix) or path.name.startswith(".env")
    if is_plain and not is_program:
        learn_script(content)
        also_redact(re.findall(r"""(?m)^(?:export )?(\w+)=(?!\()["']?([^\s"']+)""", content))
        _learn(_accounts(path.stem, content), "")
    else:
        _learn((place for place in places_in_text(content) if _is_constant(place, content)), content)


def _accounts(file_name: str, content: str) -> Iterator[SecretPlace]:
    """Yield the passwords in a file that holds nothing else, and those in a section such as `[admins]`."""
    is_key_file = _KEY_FILE.search(file_name) and "=" not in content.rstrip("=\n")
    section = ""
    for line in map(str.strip, content.splitlines()):
        if heading := re.fullmatch(r"\[(.*)\]", line):
            section = heading[1]
        elif _ACCOUNTS.fullmatch(section) and (account := re.fullmatch(r"[\w.@-]+ *= *(\S+)", line)):
            yield SecretPlace(0, account[1].strip("\"'"), "password")
        elif is_key_file and (account := re.fullmatch(r'([^\s#]+)|"\S+" +"(.+)"', line)):
            yield SecretPlace(0, account[1] or account[2], "password")


def _is_constant(place: SecretPlace, source: str) -> bool:
    """Return whether a place in a program holds a secret, unlike `token = read()` and `LEADER_KEY = "current"`."""
    is_string = source[place.start - 1] in "\"'" or source[place.end : place.end + 1] == "@" or "\n" in place.value
    return is_string and not (is_any_key_name(place.name) and not re.search(r"\d", place.value))
