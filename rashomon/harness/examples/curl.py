"""Finds the `curl` commands in a text, such as a README or a script. They are only parsed, and never given to a shell."""

from __future__ import annotations

import base64
import re
import shlex
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from urllib.parse import quote, unquote_plus

from rashomon.harness.text import shorten

_MAX_COMMAND_LENGTH = 4000
_MAX_COMMANDS = 500
_START = re.compile(r"(?<![\w./-])(?:/usr/bin/)?curl(?:\.exe)?(?=[ \t])")
_CONTINUATION = re.compile(r"(?:\\|[ \t][\^`])[ \t]*\n[ \t]*(?:[>#][ \t])?")
_WORD = re.compile(r"""[ \t]*(?![#&>]|\d>|</)((?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s'"\\|;`)])+)""")
"""Matches the next word of a command, unless a comment, a pipe, a redirection or the end of the line comes first."""
_ASSIGNMENT = re.compile(r"""^[ \t$]*(?:export +)?(\w+)=["']?([^\s"'`(]*)["']?[ \t]*(?:#.*)?$""", re.MULTILINE)
_VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)(?::?[-=]([^{}]*))?\})")
_URL = re.compile(
    r"(?:(https?)://)?(?:([^/@]*)@)?(\[[^]/]*\]|[^/?:]*)(?::([^/?]*))?([/?][^#]*)?(?:#.*)?", re.IGNORECASE
)
_LOOPBACK = re.compile(r"|localhost|127\.[\d.]+|0\.0\.0\.0|\[::1?\]|n\d+")
_TYPOGRAPHY = str.maketrans("\u2018\u2019\u201c\u201d\u00a0", "''\"\" ")

_LONG_NAMES = {"X": "request", "d": "data", "H": "header", "F": "form", "u": "user", "G": "get", "T": "upload-file"}
_SHORT_WITH_ARGUMENT = "XdHFuTAbcCDeEKmoQrUwxyYz"
_LONG_WITH_ARGUMENT = re.compile(
    r"request|data.*|json|header|form.*|user.*|url|upload-file|output|write-out|max-.*|.*-timeout|retry(-delay|-max-time)?|"
    r"ca(cert|path)|cert|key|cookie.*|proxy|noproxy|resolve|referer|unix-socket|interface|dump-header"
)
_UNSENT_HEADERS = ("host", "content-length", "accept-encoding", "connection")

_ACTIONS = re.compile(
    r"(un|re)?join\w*|leave|shutdown|halt|kill|crash|stop|start|restart|exit|quit|pause|resume|suspend|init\w*|bootstrap|"
    r"del|delete\w*|remove\w*|rm|drop\w*|reset\w*|flush\w*|purge\w*|clear\w*|wipe\w*|destroy|truncate|snapshot|backup|restore|compact\w*|"
    r"defrag\w*|transfer\w*|stepdown|promote|demote|elect|failover|partition|isolate|reshard|rebalance|migrate|"
    r"erase\w*|terminate|alter|add(voter|node|peer|member|learner|server)|log(in|out)|signin"
)
DELETING = re.compile(r"del|delete|remove|rm|erase|unset")
"""Matches the verbs that may delete a single key."""
_SEVERAL_KEYS = re.compile(r"all|recurs\w*|prefix\w*|range\w*|pattern|glob|dir|from|depth")
_SUBJECTS = re.compile(r"admin|members?(hip)?|peers?|nodes?|voters?|learners?|config\w*|conf|debug|maintenance|auth")
"""Matches the words of a path under which only a GET is harmless."""
_COMMAND_FIELD = re.compile(
    r"""(?i)(?<![a-z])(?:op|operation|action|cmd|command|method|type)["']?\s*[:=]\s*["']?([\w-]+)"""
)
_VERB = re.compile(r"""(?:(?:^|&)(?=\w+(?:&|$))|(?:^|[&="])(?=\w+(?: |"\s*:\s*\{)))(\w+)""")
"""Matches a word that begins a statement, names a JSON object, or stands alone."""


@dataclass
class CurlExample:
    """The request of a `curl` command, without its host."""

    line: int
    method: str
    path: str
    """The path with its query."""
    port: int | None = None
    is_tls: bool = False
    headers: dict[str, str] = field(default_factory=dict)
    body: str | None = None
    """The text of the body. A multipart form is written like a URL-encoded one."""

    def __str__(self) -> str:
        return f"{self.method} {shorten(self.path, 60)}"


@dataclass
class FoundExamples:
    usable: list[CurlExample] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)
    """A phrase for each other command, with its line and the reason."""
    deletions: list[CurlExample] = field(default_factory=list, kw_only=True)
    """The commands that may delete a key. They must never be sent with their own key."""


class _LeftOut(Exception):
    """A command must not be sent, or cannot be."""


def find_examples(text: str, directory: Path, is_own_host: Callable[[str], bool]) -> FoundExamples:
    """Return the commands of a text that are for loopback or the project's hosts. `@file` names a file in `directory`."""
    found = FoundExamples()
    text = text.replace("\r\n", "\n").translate(_TYPOGRAPHY)
    variables: dict[str, str] = {}
    line = 1
    position = 0
    for number, start in enumerate(_START.finditer(text)):
        if number == _MAX_COMMANDS:
            found.left_out.append(f"everything after line {line}: the limit is {_MAX_COMMANDS} commands")
            break
        line += text.count("\n", position, start.start())
        for name, value in _ASSIGNMENT.findall(text, position, start.start()):
            variables[name] = _expand(value, variables)[:_MAX_COMMAND_LENGTH]
        position = start.start()
        words = [_expand(word, variables) for word in _words(text[start.end() : start.end() + _MAX_COMMAND_LENGTH])]
        try:
            if example := _parse(line, words, directory, is_own_host):
                (found.deletions if _is_deletion(example) else found.usable).append(example)
        except _LeftOut as reason:
            found.left_out.append(f"line {line}: {reason}")
    return found


def _words(text: str) -> Iterator[str]:
    text = _CONTINUATION.sub(" ", text)
    position = 0
    while word := _WORD.match(text, position):
        yield "".join(shlex.split(word[1]))
        position = word.end()


def _expand(word: str, variables: dict[str, str]) -> str:
    """Fill in the variables that the text itself sets. The environment is not used."""
    return _VARIABLE.sub(lambda match: variables.get(match[1] or match[2]) or match[3] or match[0], word)


def _options(words: list[str]) -> Iterator[tuple[str, str]]:
    """Yield the long name and the argument of each option. The URL has the name `url`."""
    remaining = iter(words)
    for word in remaining:
        if word.startswith("--"):
            name, has_argument, argument = word[2:].partition("=")
            needs_argument = not has_argument and _LONG_WITH_ARGUMENT.fullmatch(name)
            yield name, next(remaining, "") if needs_argument else argument
        elif word.startswith("-"):
            for index, letter in enumerate(word[1:], 2):
                if letter in _SHORT_WITH_ARGUMENT:
                    yield _LONG_NAMES.get(letter, ""), word[index:] or next(remaining, "")
                    break
                yield _LONG_NAMES.get(letter, ""), ""
        else:
            yield "url", word


def _parse(line: int, words: list[str], directory: Path, is_own_host: Callable[[str], bool]) -> CurlExample | None:
    """Return the request of a command, or None if the words are prose. Raises `_LeftOut`."""
    if sum(map(len, words)) > _MAX_COMMAND_LENGTH:
        raise _LeftOut(f"it has more than {_MAX_COMMAND_LENGTH:,} characters")
    options = list(_options(words))
    given = dict(options)
    address = next((text for name, text in options if name == "url"), "")
    url = _URL.fullmatch(address)
    if url is None or not re.search(r"[/:$]|localhost", address):
        return None
    scheme, login, host, port, path = url.groups("")
    if not (_LOOPBACK.fullmatch(host.lower()) or is_own_host(host) or re.search(r"[$<{]", host)):
        raise _LeftOut(f"it is for {shorten(host, 40)}, which is not part of the project")
    if any("$(" in word or "`" in word for word in words):
        raise _LeftOut("it needs the output of another command")
    path = "/" + path.removeprefix("/")
    body = _body(options, directory)
    if "get" in given and body is not None:
        path += ("&" if "?" in path else "?") + body
        body = None
    default_method = "PUT" if "upload-file" in given else "GET" if body is None else "POST"
    example = CurlExample(
        line,
        given.get("request", default_method).upper(),
        re.sub(r"\s", "%20", path),
        int(port) if re.fullmatch(r"[1-9]\d{0,4}", port) and int(port) < 2**16 else None,
        scheme.lower() == "https",
        _headers(options, given.get("user", login)),
        body,
    )
    if example.method not in ("GET", "PUT", "POST", "PATCH", "DELETE"):
        raise _LeftOut(f"{example} is neither a write nor a read")
    if _is_administration(example):
        raise _LeftOut(f"{example} looks like administration")
    return example


def _body(options: list[tuple[str, str]], directory: Path) -> str | None:
    parts = []
    for name, text in options:
        if name == "data-urlencode" or name.startswith("form"):
            if "=@" in text:
                raise _LeftOut("it uploads a file")
            parts.append(quote(text, safe="=$<>{}"))
        elif name == "upload-file":
            parts.append(_read(directory, text))
        elif name.startswith("data") or name == "json":
            parts.append(_read(directory, text[1:]) if text.startswith("@") and name != "data-raw" else text)
    return "&".join(parts) if parts else None


def _read(directory: Path, name: str) -> str:
    """Return the content of a small file below `directory`. Other files may hold the user's secrets."""
    try:
        path = (directory / name).resolve()
        is_near = path.is_relative_to(directory.resolve()) and not re.search(
            r"(^|/)\.", str(path.relative_to(directory.resolve()))
        )
        if is_near and path.is_file() and path.stat().st_size <= _MAX_COMMAND_LENGTH:
            return path.read_text("utf-8-sig").strip()
    except (OSError, ValueError):
        pass
    source = (
        "standard input" if name == "-" else f"{shorten(name, 40)}, which is not a small text file next to the examples"
    )
    raise _LeftOut(f"its body comes from {source}")


def _headers(options: list[tuple[str, str]], login: str) -> dict[str, str]:
    headers = {}
    for name, text in options:
        header, _, value = (part.strip() for part in text.partition(":"))
        if name == "header" and value and header.lower() not in _UNSENT_HEADERS:
            headers[header.title()] = value
        elif name == "json":
            headers["Content-Type"] = "application/json"
        elif name.startswith("form"):
            headers["Content-Type"] = "multipart/form-data"
    if login:
        headers["Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"
    return headers


def words_of(text: str) -> list[str]:
    """Split a path or a name into lowercase words, also at the capitals of `addPeer`."""
    return re.findall(r"[a-z]+", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", text).lower())


def _data_of(example: CurlExample) -> str:
    return unquote_plus(f"{example.path.partition('?')[2]}&{example.body or ''}")


def _command_words(example: CurlExample) -> list[str]:
    """Return the words of the route, and those of the query and the body that may name a command."""
    data = _data_of(example)
    return words_of(" ".join([example.path.partition("?")[0], *_COMMAND_FIELD.findall(data), *_VERB.findall(data)]))


def _is_deletion(example: CurlExample) -> bool:
    fields = re.findall(r'"(\w+)"\s*:\s*["{[]', (example.body or "").lower())
    return example.method == "DELETE" or any(map(DELETING.fullmatch, [*_command_words(example), *fields]))


def _may_name_several_keys(example: CurlExample) -> bool:
    text = " ".join([unquote_plus(example.path), example.body or "", *example.headers])
    return "*" in text or any(map(_SEVERAL_KEYS.fullmatch, words_of(text)))


def _is_administration(example: CurlExample) -> bool:
    route = example.path.partition("?")[0]
    is_deletion = _is_deletion(example)
    words = [word for word in _command_words(example) if not DELETING.fullmatch(word)]
    joined = map("".join, pairwise(words))  # as in `step-down`
    if any(map(_ACTIONS.fullmatch, [*words, *joined])) or (is_deletion and _may_name_several_keys(example)):
        return True
    names_member = re.search(r"\w://|[a-z\d]:\d{4,5}\b", _data_of(example).replace('":', " "))
    is_change = example.method != "GET" or "add" in words or is_deletion
    names = words_of(" ".join(part for part in route.split("/") if not re.search(r"\d", part)))  # `node1` is data
    return bool(names_member) or (is_change and any(map(_SUBJECTS.fullmatch, names)))
