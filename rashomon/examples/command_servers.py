"""Replaces the servers that a command names by `{host}` and `{port}`. `command_sender.py` tests where it then connects."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import takewhile
from typing import NamedTuple

from rashomon.examples.candidates import may_be_operation
from rashomon.examples.curl_options import LOOPBACK
from rashomon.examples.example import ARGUMENT, NUMBERED_SERVER, SERVER, CommandExample

_ADDRESS = re.compile(
    r"(\w+://(?:[^\s/@]+@)?)?(?:(\[[\d:]+\]|[\w.-]*):(\d{2,5})|[<$]\{?(?i:[\w:-]*(?:addr|endpoint|server|host)[\w:-]*)[>}]?)([/?]\S*)?"
)
"""Matches a server with its port, or a placeholder for one."""
_HOST_NAME = re.compile(r"[A-Za-z\d][\w.-]*")
_NAMED_VALUE = re.compile(r"((?:--?)?[A-Za-z][\w-]*=)?(.*)", re.DOTALL)
_PORT = re.compile(r"[1-9]\d{3,4}")


class ServerArguments(NamedTuple):
    words: list[str]
    port: int | None
    has_several: bool


def with_one_server(words: Sequence[str], is_own_host: Callable[[str], bool]) -> ServerArguments:
    """Return the words of a command with placeholders for its servers. A list of servers becomes one."""
    result: list[str] = []
    ports: list[str] = []
    for index, word in enumerate(words):
        match = _NAMED_VALUE.fullmatch(word)
        assert match is not None
        start, value = match.groups("")
        previous = result[-1] if result else ""
        option = (start or (previous if previous.startswith("-") else "")).lower().strip("-=")
        is_data = not option and may_be_operation(" ".join(words[max(0, index - 2) : index]))
        addresses = [address for part in value.split(",") if (address := _ADDRESS.fullmatch(part))]
        following = (
            [] if "{key}" in " ".join(words[: index + 1]) else words[index + 1 : index + 2]
        )  # `PX 9000` is no server
        if start and " " in value and all("=" in part for part in word.split()):  # as in "host=localhost port=5433"
            settings = with_one_server(word.split(), is_own_host)
            ports += [str(settings.port)] if settings.port else []
            word = " ".join(settings.words)
        elif numbered := NUMBERED_SERVER.findall(value):
            ports += numbered
        elif len(addresses) == len(value.split(",")) and (not is_data or LOOPBACK.fullmatch(addresses[0][2] or "-")):
            ports += [address[3] or "" for address in addresses]
            word = f"{start}{addresses[0][1] or ''}{{host}}:{{port}}{addresses[0][4] or ''}"
        elif _PORT.fullmatch(value) and (option == "p" or option.endswith("port") or previous == "{host}" or not index):
            ports.append(value)
            word = f"{start}{{port}}"
        elif value and not is_data and _is_host(value, option, following, is_own_host):
            word = f"{start}{{host}}"
        if not (SERVER.search(word) and word == previous):
            result.append(word)
    port = next((int(port) for port in ports if port and 0 < int(port) < 2**16), None)
    return ServerArguments(result, port, len(set(ports)) > 1 or len(ports) > 2)


def _is_host(word: str, option: str, following: Sequence[str], is_own_host: Callable[[str], bool]) -> bool:
    if LOOPBACK.fullmatch(word) and not re.fullmatch(r"n\d+", word):
        return True
    precedes_port = not option and any(map(_PORT.fullmatch, following)) and not may_be_operation(word)
    is_address = word.count(".") == 3 and word.replace(".", "").isdecimal()
    may_be_host = is_own_host(word) or is_address or (option in ("h", "host") and "." in word)
    is_in_place = option == "h" or option.endswith("host") or precedes_port
    return is_in_place and may_be_host and bool(_HOST_NAME.fullmatch(word))


def join_arguments(words: Sequence[str]) -> str:
    """Return a command line for some words. Unlike `shlex.join`, it has no quotes around placeholders and variables."""

    def quoted(word: str) -> str:
        name, equals, value = word.partition("=")
        if re.fullmatch(r"""[^\s'"\\]+""", word):
            return word
        if "'" in word and set(word).isdisjoint('"\\'):
            return f'"{word}"'
        return f"{name}={shlex.quote(value)}" if equals and re.fullmatch(r"[A-Z\d_]+", name) else shlex.quote(word)

    return " ".join(map(quoted, words))


def has_server(example: CommandExample) -> bool:
    return SERVER.search(f"{example.call} {example.path}") is not None


def borrow_server(example: CommandExample, donors: Sequence[CommandExample]) -> CommandExample:
    """Give a command that names no server the arguments with which the first suitable donor names one."""
    if has_server(example) or example.is_session:
        return example
    changed = (_with_server_of(donor, example) for donor in donors if not donor.is_session)
    return next((replace(other, as_shown=example) for other in changed if other is not example), example)


def _words_before_verb(example: CommandExample) -> list[str]:
    return list(takewhile(lambda word: not may_be_operation(word), example.route.split("/")))


def _with_server_of(donor: CommandExample, example: CommandExample) -> CommandExample:
    words = ARGUMENT.findall(donor.path)
    places = [index for index, word in enumerate(words) if SERVER.search(word)]
    if not places:
        return replace(example, call=donor.call)
    first = places[0]
    if first and words[first - 1].startswith("-") and "=" not in words[first - 1] and not words[first].startswith("-"):
        first -= 1
    server = " ".join(words[first : places[-1] + 1])
    if may_be_operation(server):
        return example
    follows_verb = may_be_operation(" ".join(words[:first]))
    if follows_verb and may_be_operation(example.path) and _words_before_verb(donor) != _words_before_verb(example):
        return example  # the option belongs to another group of subcommands, as in `shard update 4 --owner=ADDRESS`
    if follows_verb and places[-1] == len(words) - 1:
        return replace(example, path=f"{example.path} {server}")
    verb, _, rest = example.path.partition(" ")
    return replace(example, path=f"{verb} {server} {rest}".strip() if follows_verb else f"{server} {example.path}")
