"""Finds the `curl` commands in a text, such as a README or a script. They are only parsed, and never given to a shell."""

from __future__ import annotations

import math
import os
import re
import shlex
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from rashomon.harness.pasted_text import as_typed
from rashomon.init.trials.administration import is_administration, is_deletion
from rashomon.init.trials.credentials import Credentials, is_credential_name
from rashomon.init.trials.curl_options import MAX_COMMAND_LENGTH, CurlCommand, LeftOut
from rashomon.init.trials.example import Example

MAX_COMMANDS = 500
_START = re.compile(r"(?<![\w./-])(?:/usr/bin/)?curl(?:\.exe)?(?=[ \t])")
_CONTINUATION = re.compile(r"(?:\\|[ \t][\^`])[ \t]*\n[ \t]*(?:[>#][ \t])?")
_WORD = re.compile(r"""[ \t]*(?![#&>]|\d>|</)((?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s'"\\|;`)])+)""")
"""Matches the next word of a command, unless a comment, a pipe, a redirection or the end of the line comes first."""
ASSIGNMENT = re.compile(
    r"""^[ \t$]*(?:export +)?(\w+)=["']?((?<=["'])[^\n"'`(]*(?=["'])|[^\s"'`(]*)["']?[ \t]*(?:#.*)?$""", re.MULTILINE
)
_VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)(?::?[-=]([^{}]*))?\})")
_ESCAPED_STRING = re.compile(r"(?<=[\s=])\$'((?:\\.|[^'\\])*)'")
_QUOTED = re.compile(r"""'[^']*'|"(?:\\.|[^"\\])*"|\\.""")
_JSON_BLOCK = re.compile(r"```json\s*(\{[^`]*\})\s*```[^`]{0,200}```[^`]*\Z")
"""Matches the block of JSON that directly precedes the block of a command."""
_CAPTION = re.compile(r"#(.*)\n.*\Z")
SEPARATOR = re.compile(r"""(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|\$\([^()]*\))|(&&|;|\|)""")
"""Matches a quoted text, or else the end of a command, which is its group."""
PRINTERS = ("echo", "printf")
_PRINTING_BEFORE_PIPE = re.compile(r"""\b((?:echo|printf) (?:'[^']*'|"[^"]*"|[^\n|;&'"])*)\|[\s\\]*\Z""")


@dataclass
class FoundExamples:
    usable: list[Example] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)
    """A phrase for each other command, with its line and the reason."""
    deletions: list[Example] = field(default_factory=list)
    """The commands that may delete a key. They must never be sent with their own key."""
    administration: dict[str, Example] = field(default_factory=dict)
    """The commands that look like administration, by their phrase in `left_out`."""
    remarks: list[str] = field(default_factory=list)
    """A phrase for each part of a command that is not sent as it stands."""
    credentials: Credentials = field(default_factory=Credentials)

    def add(self, example: Example) -> None:
        (self.deletions if is_deletion(example) else self.usable).append(example)

    def as_shown(self) -> FoundExamples:
        """Return the commands without the servers that they have borrowed from other commands."""
        usable = [example.as_shown or example for example in self.usable]
        return replace(self, usable=usable, deletions=[example.as_shown or example for example in self.deletions])

    def add_unless_administration(self, example: Example) -> bool:
        """Add an example, or else say why it is left out. Returns whether it was added."""
        if not is_administration(example):
            self.add(example)
            return True
        self.left_out.append(f"line {example.line}: {example} looks like administration")
        self.administration[self.left_out[-1]] = example
        return False


def find_examples(text: str, directory: Path, is_own_host: Callable[[str], bool]) -> FoundExamples:
    """Return the commands of a text that are for loopback or the project's hosts. `@file` names a file in `directory`."""
    found = FoundExamples()
    text = as_typed(text)
    variables: dict[str, str] = {}
    line = 1
    position = 0
    for number, start in enumerate(_START.finditer(text)):
        if number == MAX_COMMANDS:
            found.left_out.append(f"everything after line {line}: the limit is {MAX_COMMANDS} commands")
            break
        line += text.count("\n", position, start.start())
        for name, value in ASSIGNMENT.findall(text, position, start.start()):
            variables[name] = expand(value, variables)[:MAX_COMMAND_LENGTH]
        position = start.start()
        words = list(shell_words(text[start.end() : start.end() + MAX_COMMAND_LENGTH]))
        find_credentials(" ".join(words), variables, found.credentials)
        before = text[max(0, position - MAX_COMMAND_LENGTH) : position]
        payload = "".join(_JSON_BLOCK.findall(before))
        printing = _PRINTING_BEFORE_PIPE.search(before)
        piped = printed_by([expand(word, variables) for word in shell_words(printing[1])]) if printing else None
        try:
            words = [expand(word, variables) for word in words]
            command = CurlCommand(line, words, directory, found.credentials, piped)
            example = command.example(is_own_host, payload)
        except LeftOut as reason:
            found.left_out.append(f"line {line}: {reason}")
            continue
        if example is None:
            continue
        example.caption = "".join(_CAPTION.findall(before[-200:]))
        if found.add_unless_administration(example):
            found.remarks += [f"line {line}: {remark}" for remark in command.remarks]
    return found


def find_credentials(command: str, variables: dict[str, str], credentials: Credentials) -> None:
    """Note the variables of a command that hold credentials. Only these are taken from the environment."""
    for plain, in_braces, default in _VARIABLE.findall(command):
        name = plain or in_braces
        if is_credential_name(name) and (value := os.environ.get(name) or variables.get(name) or default):
            variables[name] = value
            credentials.add(name, value, f"the value of ${name} in the examples")


def _unescape(string: re.Match[str]) -> str:
    """Return the shell's `$'...'` as an ordinary quoted string."""
    controls = {"n": "\n", "r": "\r", "t": "\t"}

    def character(escape: re.Match[str]) -> str:
        return chr(int(escape[1][1:], 16)) if escape[1][1:] else controls.get(escape[1], escape[1])

    return shlex.quote(re.sub(r"""\\(x[\da-fA-F]{2}|u[\da-cA-C][\da-fA-F]{3}|[nrt'"\\])""", character, string[1]))


def _unescape_substitutions(quoted: re.Match[str]) -> str:
    """Remove the backslash before a dollar sign or a backtick in double quotes. A shell does so, but `shlex` does not."""
    if not quoted[0].startswith('"'):
        return quoted[0]
    return "\\\\".join(part.replace("\\$", "$").replace("\\`", "`") for part in quoted[0].split("\\\\"))


def shell_words(text: str, is_exact: bool = False) -> Iterator[str]:
    """Yield the words of the first command in a text. With `is_exact`, raise `LeftOut` if more than a comment follows."""
    text = _ESCAPED_STRING.sub(_unescape, _CONTINUATION.sub(" ", text))
    position = 0
    while word := _WORD.match(text, position):
        yield "".join(shlex.split(_QUOTED.sub(_unescape_substitutions, word[1])))
        position = word.end()
    rest = text[position:].strip()
    if is_exact and (not position or (rest and not rest.startswith("#"))):
        raise LeftOut(
            f"cannot read it from column {position + 1} of its command: close its quotes, and remove pipes and "
            "redirections, because it does not run in a shell"
        )


def expand(word: str, variables: dict[str, str]) -> str:
    """Fill in the variables that have a value, and leave the others as they are."""
    return _VARIABLE.sub(lambda match: variables.get(match[1] or match[2]) or match[3] or match[0], word)


def printed_by(words: Sequence[str]) -> str | None:
    """Return the output of a simple `echo` or `printf`, or None for another command."""
    if not words or words[0] not in PRINTERS:
        return None
    options = [word for word in words[1:] if re.fullmatch(r"-[ne]+", word)]
    text = " ".join(word for word in words[1:] if word not in options)
    if words[0] == "printf" and words[2:] and (slots := words[1].count("%s")):
        text = words[1] * math.ceil(len(words[2:]) / slots)
        for argument in words[2:]:
            text = text.replace("%s", argument, 1)
    has_newline = words[0] == "echo" and not any("n" in option for option in options)
    return text.replace("\\n", "\n").replace("\\r", "\r") + ("\n" if has_newline else "")
