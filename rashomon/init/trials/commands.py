"""Finds the calls of a client program in a text, and the lines that are typed at its prompt. Nothing reaches a shell."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import accumulate, takewhile
from pathlib import PurePath
from typing import NamedTuple

from rashomon.harness.pasted_text import as_typed, split_prompt, without_list_mark
from rashomon.harness.systems.executables.command_operations import split_command
from rashomon.init.trials.administration import is_administration
from rashomon.init.trials.candidates import lacks_value, may_be_operation, mentions_cas, method_of_command
from rashomon.init.trials.credentials import is_credential_name
from rashomon.init.trials.curl import (
    ASSIGNMENT,
    MAX_COMMANDS,
    PRINTERS,
    SEPARATOR,
    FoundExamples,
    expand,
    find_credentials,
    printed_by,
    shell_words,
)
from rashomon.init.trials.curl_options import LOOPBACK, MAX_COMMAND_LENGTH, LeftOut
from rashomon.init.trials.example import ARGUMENT, NUMBERED_SERVER, SERVER, CommandExample
from rashomon.secrets.command_lines import places_in_arguments, places_in_script

_OMITTED_STARTERS = ("sudo", "env", "go", "cargo")
"""The programs that a labelled line loses before the name of the client. Any other program is started."""
_MAX_TYPED_WORDS = 8
_MAX_LINES_OF_SESSION = 60
"""How far a typed line may follow the call that has started its session."""
_PROMPT = re.compile(r"\s*(?:\S+ ){0,2}?\S*?(?:([>»]) *|(?:\]:?|[^\s#]#|[$%]) +)(?=\w)")
"""Matches up to three words that end like a prompt. Its group is the end of one that cannot be a shell's."""
_CONNECT = re.compile(r"(?i)(?:connect|open)(?: \S+){1,2}$")
_ASKED_VALUE = re.compile(r"(?i)\s*[a-z ]*value ?[:>?] *(\S+)\s*")
_INLINE_CODE = re.compile(r"`([^`]+)`")
_OPEN_QUOTE = re.compile(r"""(?>(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^'"\\#]|(?<=\S)#)*)(?!(?<=\w)'\w)['"]""", re.DOTALL)
"""Matches a command up to a quote that is never closed, unless that is an apostrophe or in a comment.

The group is atomic, because the Python 3.11.2 of Debian 12 matches the equivalent `*+` wrongly.
"""
_MAX_LINES_OF_QUOTE = 40
_VARIABLE = re.compile(r"(?!PATH=|HOME=|LD_)[A-Z_][A-Z\d_]*=(?:[^/$]|(?<=:)//)*")
"""Matches an assignment that can configure a program, but cannot select other code."""
_UNNAMED_BUILD = re.compile(r"\b(?:cargo run(?: --release| -[rq]| --quiet)* --|go run (?:\.|main\.go)) ")
"""Matches the start of a project's only program, which is the client if an operation follows."""
_CONTAINER = re.compile(r"(?:docker|podman).* (?:exec|run)(?: (?:-[euw] \S+|-\S+))* ([\w.-]+)")
_LOCAL_HOST = re.compile(r"(?<![\w.-])(?:localhost|127\.0\.0\.1)(?![\w.-])")
_CERTIFICATE = re.compile(r"https://|\.(?:pem|crt)\b")
"""Matches a URL with TLS, or the file of a certificate."""
_UNIX_SOCKET = re.compile(r"(?:^|=)unixs?:|\.sock(?:et)?$")
_OPTIONAL_ARGUMENT = re.compile(r"\[[A-Za-z-][\w .=|<>-]*\](?:\.\.\.)?")


_ADDRESS = re.compile(
    r"(\w+://(?:[^\s/@]+@)?)?(?:(\[[\d:]+\]|[\w.-]*):(\d{2,5})|[<$]\{?(?i:[\w:-]*(?:addr|endpoint|server|host)[\w:-]*)[>}]?)([/?]\S*)?"
)
"""Matches a server with its port, or a placeholder for one."""
_HOST_NAME = re.compile(r"[A-Za-z\d][\w.-]*")
_NAMED_VALUE = re.compile(r"((?:--?)?[A-Za-z][\w-]*=)?(.*)", re.DOTALL)
_PORT = re.compile(r"[1-9]\d{3,4}")


class _Call(NamedTuple):
    variables: list[str]
    ignored_variables: list[str]
    arguments: list[str]
    service: str
    piped: str | None
    """The text that `echo` or `printf` sends to the program."""
    has_prefix: bool = False
    """Whether other words than variables and the start of `--command` precede the program's name."""


def find_commands(text: str, program: str, is_own_host: Callable[[str], bool]) -> FoundExamples:
    """Return the examples that call a program, which may have arguments of its own, as in `python3 client.py`."""
    reader = CommandReader(shlex.split(program), is_own_host)
    for number, line in joined_lines(as_typed(text), reader.mentions_program):
        if len(reader.examples) >= MAX_COMMANDS:
            reader.found.left_out.append(f"everything after line {number}: the limit is {MAX_COMMANDS} commands")
            break
        reader.read(number, line[:MAX_COMMAND_LENGTH])
    for example in reader.examples:
        example.method = method_of_command(example)
    donors = [
        example
        for example in reader.examples
        if may_be_operation(example.path) and has_server(example) and not is_administration(example)
    ]
    for example in reader.examples:
        example = borrow_server(example, donors)
        if (
            reader.found.add_unless_administration(example)
            and example.path.count(" <") > 2
            and not mentions_cas(example)
        ):
            reader.found.left_out.append(
                f"line {example.line}: {example} has other placeholders than a key and a value"
            )
    return reader.found


def joined_lines(text: str, is_command: Callable[[str], bool]) -> Iterator[tuple[int, str]]:
    """Yield each line with its number, joined with the lines that continue it, or that close the quotes of a command.

    A line break within quotes is kept, as in bash. The following lines lose the indentation of the first.
    """
    lines = list(_joined_at_backslashes(text))
    index = 0
    while index < len(lines):
        number, line = lines[index]
        index += 1
        if len(line) <= MAX_COMMAND_LENGTH and is_command(line) and _OPEN_QUOTE.match(line):
            indentation = line.removesuffix(line.lstrip())
            following = (
                other.removeprefix(indentation).removeprefix("> ")
                for _, other in lines[index : index + _MAX_LINES_OF_QUOTE]
            )
            parts = takewhile(lambda part: not (is_command(part) or part.lstrip().startswith("```")), following)
            for count, joined in enumerate(accumulate(parts, "{}\n{}".format, initial=line)):
                if not _OPEN_QUOTE.match(joined):
                    line = joined
                    index += count
                    break
        yield number, line


def _joined_at_backslashes(text: str) -> Iterator[tuple[int, str]]:
    parts: list[str] = []
    for number, line in enumerate([*text.split("\n"), ""], 1):
        line = line.removeprefix("> ") if parts else line
        is_continued = line.rstrip().endswith("\\")
        parts.append(f"{line.rstrip()[:-1]} " if is_continued else line)
        if not is_continued:
            yield number - len(parts) + 1, "".join(parts)
            parts = []


class CommandReader:
    def __init__(self, program: list[str], is_own_host: Callable[[str], bool]) -> None:
        self._program = program
        self._name = PurePath(program[-1]).name
        self._is_own_host = is_own_host
        self.values: dict[str, str] = {}
        self._exported: dict[str, str] = {}
        """The assignment of each exported variable, by its name."""
        self._session: CommandExample | None = None
        """The latest call without an operation. It may have started an interactive program."""
        self._has_later_call = False
        """Whether a call with an operation has followed it. A line without a prompt then shows only arguments."""
        self._caption = ""
        self.examples: list[CommandExample] = []
        self.found = FoundExamples()

    def mentions_program(self, line: str) -> bool:
        return any(map(self.is_program, line.split()))

    def read_assignment(self, line: str) -> None:
        for name, value in ASSIGNMENT.findall(line):
            self.values[name] = expand(value, self.values)
            if "export " in line:
                self._exported[name] = f"{name}={self.values[name]}"

    def split_pipe(self, text: str) -> tuple[str | None, list[str]]:
        """Return what `echo` or `printf` sends to the command of a labelled line, and its words. Raises `LeftOut`."""
        find_credentials(text, self.values, self.found.credentials)
        pipe = next((match for match in SEPARATOR.finditer(text) if match[1] == "|"), None)
        piped = printed_by(self._words_of(text[: pipe.start()])) if pipe else None
        return piped, self._words_of(text[pipe.end() :] if pipe and piped else text, is_exact=True)

    def exact_call(self, number: int, text: str) -> CommandExample:
        """Return the command of a labelled line, which may also call another program. Raises `LeftOut`."""
        piped, words = self.split_pipe(text)
        variables, others = split_command(shlex.join(words))
        exported = self._exported.values()
        if not others:
            raise LeftOut("it calls no program: add one")
        call = self._as_call(words, piped)
        if call and (not call.has_prefix or call.service or others[0] in _OMITTED_STARTERS or self._program[1:]):
            if others[0] == "sudo":
                self.found.remarks.append(f"line {number}: `sudo` is left out, so the program runs as the current user")
            stated = [
                word for word in words if word in call.variables or word.partition("=")[0] in call.ignored_variables
            ]
            return self._example_of(number, call._replace(variables=[*exported, *stated]), self._program)
        return self._example_of(number, _Call([*exported, *variables], [], others[1:], "", piped), others[:1])

    def exact_typed_line(self, number: int, text: str) -> str:
        """Return a labelled line for a prompt, with the values of its variables and without its comment."""
        comment = next((word.start() for word in ARGUMENT.finditer(text) if word[0] == "#"), None)
        find_credentials(text, self.values, self.found.credentials)
        text = expand(re.sub(r"\s*\n\s*", " ", text[:comment].rstrip()), self.values)  # Enter would send the request
        words = ARGUMENT.findall(text)
        if len(words) > 1 and is_credential_name(words[0]):  # as in `AUTH user password`
            self._add_credential(number, words[0], words[-1].strip("'\";"))
        return text

    def _words_of(self, command: str, is_exact: bool = False) -> list[str]:
        return [expand(word, self.values) for word in shell_words(command, is_exact)]

    def read(self, number: int, line: str) -> None:
        self.read_assignment(line)
        for snippet in _INLINE_CODE.findall(line) if not line.lstrip().startswith("$") else ():
            self._read_snippet(number, snippet)
        if not self._add_asked_value(number, line):
            self._read_snippet(number, line)
        self._caption = line.partition("#")[2] if line.lstrip().startswith("#") else ""

    def _add_asked_value(self, number: int, line: str) -> bool:
        """Append a line such as `Value: 5` to the request that was typed just before it. Return whether it is one."""
        last = self.examples[-1] if self.examples else None
        asked = _ASKED_VALUE.fullmatch(line)
        if not (asked and last and last.is_session and last.line == number - 1 and lacks_value(last)):
            return False
        last.path += f"\n{asked[1]}"
        return True

    def _read_snippet(self, number: int, text: str) -> None:
        may_call = self._name in text or _UNNAMED_BUILD.search(text)
        calls = list(self._calls(text)) if may_call else []
        for call in calls:
            self._add_call(number, call)
        if not calls and self._session and number - self._session.line <= _MAX_LINES_OF_SESSION:
            prompt = None if _begins_with_verb(text) else _PROMPT.match(text)
            typed = re.split(r"\s+(?:#|//|->|=>)\s", text[prompt.end() if prompt else 0 :])[0].strip()
            is_request = (prompt and prompt[1]) or (_begins_with_verb(typed) and (prompt or not self._has_later_call))
            if _CONNECT.match(typed) and (server := with_one_server(typed.split(), self._is_own_host)).port:
                self._session = replace(self._session, opening=" ".join(server.words), port=server.port)
            elif is_request and len(typed.split()) <= _MAX_TYPED_WORDS and typed.isprintable():
                self.examples.append(typed_in(self._session, typed, number))

    def _calls(self, text: str) -> Iterator[_Call]:
        piped = None
        position = 0
        ends = [match for match in SEPARATOR.finditer(text) if match[1]]
        for end in [*ends, None]:
            command = text[position : end.start() if end else len(text)]
            if self._name in command:
                find_credentials(command, self.values, self.found.credentials)
            if (build := _UNNAMED_BUILD.search(command)) and may_be_operation(command[build.end() :]):
                command = f"{command[: build.start()]}{shlex.quote(self._name)} {command[build.end() :]}"
            words = self._words_of(self._without_prompt(command))
            if (call := self._as_call(words, piped)) and not self._is_prose(words, call):
                yield call
            piped = printed_by(words) if end and end[1] == "|" else None
            position = end.end() if end else 0

    def _without_prompt(self, command: str) -> str:
        """Return a command without the words before its program that a shell could not read, such as `(venv)` or `>`."""
        words = ARGUMENT.findall(split_prompt(without_list_mark(command))[1])
        if "%" in words[1:3]:  # the prompt of zsh has the directory, which may be named like the program
            words = words[words.index("%") + 1 :]
        index = next((index for index, word in enumerate(words) if self.is_program(word) or word in PRINTERS), 0)
        if not words or words[index] in PRINTERS:
            return " ".join(words[index:])
        plain = [word for word in words[:index] if "=" in word or set(word).isdisjoint("'()<>#`")]
        return " ".join([*plain, words[index].replace("\\", "/"), *words[index + 1 :]])

    def _is_prose(self, words: Sequence[str], call: _Call) -> bool:
        """Return whether a sentence only mentions the program."""
        has_option = any(word.startswith("-") for word in call.arguments)
        is_sentence = len(call.arguments) > _MAX_TYPED_WORDS or words[-1].endswith((".", ":", ","))
        return is_sentence and not has_option and not self.is_program(words[0])

    def _as_call(self, words: list[str], piped: str | None) -> _Call | None:
        """Return the call that begins at the program's name. Of the words before it, only variables and a container count."""
        places = [index for index, word in enumerate(words) if self.is_program(word)]
        if not places:
            return None
        index = places[0]
        if index + 1 in places and index:  # a directory or a container has the program's name
            index += 1
        arguments = words[index + 1 :]
        if "cargo" in words[:index] and "--" in arguments:
            arguments = arguments[arguments.index("--") + 1 :]
        assignments = [word for word in words[:index] if "=" in word and word.partition("=")[0].isidentifier()]
        exported = self._exported.values()
        variables = [word for word in (*exported, *assignments) if _VARIABLE.fullmatch(word)]
        ignored = [word.partition("=")[0] for word in assignments if word not in variables]
        container = _CONTAINER.search(" ".join(words[:index]))
        has_prefix = any(word not in (*assignments, *self._program) for word in words[:index])
        return _Call(variables, ignored, arguments, container[1] if container else "", piped, has_prefix)

    def is_program(self, word: str) -> bool:
        """Return whether a word names the program, or the Go source from which it is built."""
        path = PurePath(word.replace("\\", "/").removesuffix(".exe"))
        names = (path.name, path.stem, path.parent.name) if path.suffix == ".go" else (path.name,)
        return self._name.removesuffix(".exe") in names

    def _example_of(self, number: int, call: _Call, program: Sequence[str]) -> CommandExample:
        """Return a call with placeholders for its server. Raises `LeftOut`."""
        words = [*call.variables, *call.arguments]
        self._find_credentials(number, [*call.variables, program[-1], *call.arguments])
        if any(map(_UNIX_SOCKET.search, words)):
            raise LeftOut("it names a Unix socket, which may lead to your own server")
        variables = with_one_server(call.variables, self._is_own_host)
        arguments = with_one_server(call.arguments, self._is_own_host)
        host = _host_for(" ".join(words))
        return CommandExample(
            number,
            "GET",
            join_arguments(arguments.words).replace("{host}", host),
            arguments.port or variables.port,
            body=call.piped,
            caption=self._caption,
            call=join_arguments([*variables.words, *program]).replace("{host}", host),
            server_list=join_arguments(call.arguments) if arguments.has_several else "",
            service=call.service,
        )

    def _add_call(self, number: int, call: _Call) -> None:
        arguments = [word for word in call.arguments if not _OPTIONAL_ARGUMENT.fullmatch(word)]
        try:
            example = self._example_of(number, call._replace(arguments=arguments), self._program)
        except LeftOut as reason:
            self.found.left_out.append(f"line {number}: {reason}")
            return
        for name in call.ignored_variables:
            self.found.remarks.append(
                f"line {number}: the value of {name} is ignored, because it may select other code. If the program needs it, "
                "give --command a script of the same name that sets it"
            )
        is_typed_line = may_be_operation(call.piped or "") and (call.piped or "").endswith("\n")
        if may_be_operation(example.path) or not is_typed_line:
            self.examples += (
                [example] if example.route != "/" or may_be_operation(f"{example.path} {call.piped}") else []
            )
        else:
            # A program such as `nc` may not end with its input, and another one may not respond before.
            lines = filter(None, map(str.strip, (call.piped or "").split("\n")))
            self.examples += [typed_in(example, line, number) for line in lines]
            self.examples.append(example)
        # A command such as `go build -o kv ./cmd` only names the program.
        may_be_mention = call.has_prefix and self._session and has_server(self._session) and not has_server(example)
        if not may_be_operation(example.path) and call.piped is None and not may_be_mention:
            self._session = example
        self._has_later_call = self._session is not example and may_be_operation(example.path)

    def _find_credentials(self, number: int, words: Sequence[str]) -> None:
        places = [place for _, place in places_in_arguments(words)]
        for place in [*places, *(place for word in words for place in places_in_script(word))]:
            # An exported variable such as PGPASSWORD would also reach the start lines.
            is_assignment = place.name.isupper() and f"{place.name}={place.value}" in words
            if place.is_literal and is_credential_name(place.name):
                self._add_credential(number, "password" if is_assignment else place.name, place.value)

    def _add_credential(self, number: int, name: str, value: str) -> None:
        if "{key}" not in value and "{value}" not in value:
            self.found.credentials.add(name.upper(), value, f"the value of `{name}` in line {number}")


def _host_for(arguments: str) -> str:
    """Return the host to which a command is sent. A certificate is valid only for the name with which it was typed."""
    local = _LOCAL_HOST.search(arguments)
    return local[0] if local and _CERTIFICATE.search(arguments) else "{host}"


def _begins_with_verb(text: str) -> bool:
    verb, _, rest = text.strip().partition(" ")
    return bool(rest) and verb.isidentifier() and may_be_operation(verb)


def typed_in(start: CommandExample, line: str, number: int) -> CommandExample:
    server_list = start.server_list and f"{start.call} {start.server_list}"
    return replace(
        start, line=number, path=line, body=None, call=start.request, is_session=True, server_list=server_list
    )


# Replaces the servers that a command names by `{host}` and `{port}`. `command_sender.py` tests where it then connects.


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
