"""Makes a shell script report the failures inside its pipelines, whose exit code is only that of their last command.

`set -o pipefail` cannot do this: dash may lack it, and it does not tell a `grep` without a match from a failed query. So
each command before a `|` gets a trap that prints an unexpected exit code. The script's output and exit code stay the same.

The following are not failures:

- exit code 1 of a command that searches or compares, such as `grep`, `pgrep`, `diff` or `test`, and `ls PATTERN
  2>/dev/null`;
- a pipe that its reader has closed, as `head -1` does;
- the condition of a `while` or `until` loop;
- a command that is written as `{ COMMAND || true; } | ...`.
"""

from __future__ import annotations

import re

_TRAP = """ ( trap 'set -- $?; case $1 in {codes}) ;; *) printf "=== %s in a pipeline: %s ===" {name} $1 >&2;; esac' EXIT; ( """
_REPORT = re.compile(r"=== (\S+) in a pipeline: (\d+) ===")
_NORMAL_CODES = {
    r"": "0|141",  # SIGPIPE, as before `head`
    r"\bcurl\s": "23",  # curl's code for a closed pipe
    r"(^|[\s/(])([efpz]?grep|rg|pidof|lsof|diff|cmp)\s": "1|123",  # no match, or a difference; `xargs` makes it 123
    r"(^|[;&|({\n]|\b(do|then|else))\s*(test|\[\[?|expr|which|command -v)\s": "1",
    r"^ls\s.*2> ?/dev/null": "1|2",  # no file matches a pattern
}
"""The exit codes that do not mean a failure, by a pattern that matches the command."""
_QUOTED = re.compile(r"""'[^']*'|"(\\.|[^"\\])*\"""", re.DOTALL)
_BLANK = re.compile(r"([ \t]|\\\n|#.*)*")
_OPERATOR = re.compile(r"\|[|&]?|&&|&(?!>)|;;&?|;&?|\n|\( *\)|\)|function +[\w-]+")
_HERE_DOCUMENT = re.compile(r"""<<-?[ \t]*(?:'([^']*)'|"([^"]*)"|\\?([^\s;&|()<>]+))""")
_WORD_PART = re.compile(r"\\.|'[^']*'|\$\{[^}]*\}|\[\[\s.*?\s\]\]|<<<|[<>]&|&>|>\||[^\s;&|)']", re.DOTALL)
_QUOTED_PART = re.compile(r"\\.|.", re.DOTALL)
_CASE_PATTERN = re.compile(r"(\s|#.*\n)*+(?!esac\b)[^)]*\)")
_CASE_SUBJECT = re.compile(r".*?\sin\s", re.DOTALL)
_CLOSERS = {"{": "}", "if": "fi", "for": "done", "while": "done", "until": "done", "case": "esac"}
_BEFORE_COMMAND = ("!", "then", "else", "elif", "do")


def with_checked_pipelines(script: str) -> str:
    """Return a script that also reports failures inside pipelines. A script that cannot be parsed is returned as it is."""
    scanner = _PipelineScanner(script)
    try:
        scanner.scan_commands("")
    except ValueError:
        return script
    insertions = []
    for start, end in scanner.piped_commands:
        command = _QUOTED.sub("_", script[start:end])
        codes = "|".join(codes for pattern, codes in _NORMAL_CODES.items() if re.search(pattern, command))
        name = re.search(r"[\w./-]+", re.sub(r"\w+=\S*", "", command))
        insertions += [(start, _TRAP.format(codes=codes, name=name[0] if name else "sh")), (end, " ) ) ")]
    for position, text in sorted(insertions, reverse=True):
        script = script[:position] + text + script[position:]
    return script


def split_pipeline_failure(text: str) -> tuple[str, str]:
    """Return what a script has printed without the reports, and a phrase about the first failure, which may be empty."""
    report = None if "broken pipe" in text.lower() else _REPORT.search(text)  # some programs ignore SIGPIPE
    failure = f"has a pipeline in which `{report[1]}` exited with code {report[2]}" if report else ""
    return _REPORT.sub("", text), failure


class _PipelineScanner:
    """Finds the commands that write to a pipe. Its methods raise `ValueError` at syntax that they do not know."""

    def __init__(self, script: str) -> None:
        self.piped_commands: list[tuple[int, int]] = []
        """The start and end of each command in the script."""
        self._script = script
        self._position = 0
        self._delimiters: list[str] = []
        """The delimiters of the here-documents that begin on the next line."""

    def scan_commands(self, closer: str) -> None:
        """Advance past `closer`, which is empty for the end of the script."""
        start = None
        while True:
            self._take(_BLANK)
            position = self._position
            if closer in (")", "`") and self._skip(closer):
                return
            if not closer and position == len(self._script):
                return
            if operator := self._take(_OPERATOR):
                if operator[0] in ("|", "|&") and start is not None:
                    self.piped_commands.append((start, position))
                self._scan_after_operator(operator[0])
                start = None
                continue
            word = self._scan_word(closer)
            if start is None and word == closer:
                return
            if start is None and word not in _BEFORE_COMMAND:
                start = position
                self._scan_compound(word)

    def _scan_after_operator(self, operator: str) -> None:
        if operator == ")":
            raise ValueError("unbalanced parenthesis")
        if operator.startswith((";;", ";&")):
            self._take(_CASE_PATTERN)
        while operator == "\n" and self._delimiters:
            self._take(re.compile(rf"(?ms).*?(^\t*{re.escape(self._delimiters.pop(0))}$|\Z)"))

    def _scan_compound(self, keyword: str) -> None:
        if keyword == "case":
            self._take(_CASE_SUBJECT)
            self._take(_CASE_PATTERN)
        elif keyword in ("while", "until"):  # a loop may wait for its condition to stop failing
            self._scan_unchecked("do")
        if keyword in _CLOSERS:
            self.scan_commands(_CLOSERS[keyword])

    def _scan_unchecked(self, closer: str) -> None:
        count = len(self.piped_commands)
        self.scan_commands(closer)
        del self.piped_commands[count:]

    def _scan_word(self, closer: str) -> str:
        start = self._position
        is_quoted = False
        while is_quoted or not self._script.startswith(("()", "`") if closer == "`" else "()", self._position):
            if self._skip('"'):
                is_quoted = not is_quoted
            elif self._skip("`"):
                self.scan_commands("`")
            elif self._skip("$(" if is_quoted else "("):
                is_arithmetic = self._script.startswith("(", self._position)
                (self._scan_unchecked if is_arithmetic else self.scan_commands)(")")
            elif not is_quoted and (document := self._take(_HERE_DOCUMENT)):
                self._delimiters.append("".join(document.groups("")))
            elif not self._take(_QUOTED_PART if is_quoted else _WORD_PART):
                break
        if is_quoted or self._position == start:
            raise ValueError("unfinished command")
        return self._script[start : self._position]

    def _take(self, pattern: re.Pattern[str]) -> re.Match[str] | None:
        if match := pattern.match(self._script, self._position):
            self._position = match.end()
        return match

    def _skip(self, text: str) -> bool:
        if is_next := self._script.startswith(text, self._position):
            self._position += len(text)
        return is_next
