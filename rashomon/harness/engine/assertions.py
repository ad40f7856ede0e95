"""Runs the assertions of a system description at the end of a run, and records their outcomes in the history.

This module also makes a shell script report the failures inside its pipelines, whose exit code is only that of their last
command.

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

import json
import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from rashomon.checking.checkers.result import Verdict
from rashomon.checking.checkers.run.assertions import assertion_event
from rashomon.common.text import shorten
from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError
from rashomon.faults.scripts import ScriptResult, ScriptRunner
from rashomon.harness.engine.runtime import History
from rashomon.harness.systems.assertion import Assertion, ServiceCommand
from rashomon.harness.systems.death import last_output_of
from rashomon.harness.systems.place import Environment
from rashomon.harness.workloads.client_process import Task, Wait
from rashomon.secrets.redact import redact

_RETRY_SECONDS = 0.5
_MIN_ATTEMPT_SECONDS = 10.0
"""The time that an attempt gets even if `recovery_seconds` end earlier. The last attempt decides, so it must be complete."""
_MAX_QUOTED = 200
_BEGIN, _END = "--- standard output ---", "--- standard error ---"
_SEPARATE_STREAMS = f"""\
echo '{_BEGIN}'
code=0
{{ errors=$(%s 2>&1 >&3 3>&- </dev/null) || code=$?; }} 3>&1
printf '\\n%%s\\n%%s\\n' '{_END}' "$errors"
exit $code
"""
"""Prints a script's standard error after its standard output. Hosts write both streams to the same log."""
_CANNOT_EXECUTE = (126, 127)
"""The exit codes with which a shell reports that it cannot find or execute a program. Repeating does not help then."""
_ERROR = re.compile(
    r"^((\S*[/.])?(ba|da|a|k|z)?sh|\S+: (line )?\d+): |^curl: \("  # every message of a shell begins like this
    r"|not found|no such file|permission denied|timed out|bad address|failed to "
    r"|(unrecognized|invalid|illegal|unknown) (option|flag)|^usage: "
    r"|(could not|couldn't|cannot|can't|unable to) (connect|open|resolve)|\b(error|fatal|traceback|refused)\b",
    re.IGNORECASE | re.MULTILINE,
)
"""Recognizes a failure in the standard error, because a script can lose an exit code, as in `echo $(COMMAND)`."""
_HARMLESS = re.compile(
    r"\b(0|no) (error|failed)\b(?!:)|\b(error|failed)[:=] ?0\b|^.*\bwarning: (setlocale|command).*", re.I | re.M
)
_FINAL_GREP = "--- final grep ---"
"""A script prints this line on standard error when it reaches its final `grep`. An earlier command can exit with 1 too."""
_QUOTED_OR_COMMENT = re.compile(r"""\\.|'[^']*'|"(?:\\.|[^"\\])*"|`[^`]*`|\$\([^()]*\)|(?<!\S)#[^\n]*""", re.DOTALL)
_PIPELINE_HINT = "fix that command, or write `{ COMMAND || true; } | ...` if it may fail"
_NO_SHELL = '"sh": executable file not found'
"""How Docker reports that an image has no shell."""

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


class _AttemptOutcome(NamedTuple):
    """The verdict of one attempt, and the text that explains it."""

    verdict: Verdict
    text: str
    output: str = ""


def check_assertions(
    assertions: Mapping[str, Assertion], scripts: ScriptRunner, history: History, seconds: float, doubt: str
) -> Task[None]:
    """Repeat each assertion until it holds or `seconds` end. `doubt` says why a failure would not prove a bug."""
    pending = dict(assertions)
    deadline = timing.monotonic() + seconds
    attempts: dict[str, list[_AttemptOutcome]] = {name: [] for name in assertions}
    while pending:
        is_last = timing.monotonic() >= deadline
        for name, assertion in list(pending.items()):
            result = _attempt(assertion, scripts, max(deadline - timing.monotonic(), _MIN_ATTEMPT_SECONDS))
            if result.is_interrupted:
                return
            attempts[name].append(_outcome(name, assertion, result, seconds))
            verdict, text, _ = _final_outcome(name, attempts[name], seconds)
            is_decided = verdict == "valid" or (verdict == "violation" and not assertion.retry)
            if verdict == "violation" and doubt:
                verdict = "unknown"
                text = f'the assertion "{name}" failed, but the system may not be at fault: {doubt}'
            if is_decided or is_last or result.exit_code in (None, *_CANNOT_EXECUTE):
                history.append(assertion_event(name, verdict, text))
                del pending[name]
        if pending and (yield Wait(_RETRY_SECONDS)):
            return


def fails_now(name: str, assertion: Assertion, scripts: ScriptRunner) -> bool:
    """Run an assertion once, and return whether it fails."""
    return _outcome(name, assertion, _attempt(assertion, scripts, _MIN_ATTEMPT_SECONDS), 0.0).verdict == "violation"


def run_command(
    command: ServiceCommand, scripts: ScriptRunner, seconds: float, variables: Environment
) -> tuple[str, str]:
    """Run a command that must succeed. Returns its standard output, and a phrase that says how it failed, if it did."""
    result = _execute(command.run, command.service, scripts, seconds, variables=variables)
    printed, failure = split_pipeline_failure(result.text)
    before, is_complete, errors = printed.rpartition(_END)
    output, errors = before.split(_BEGIN, 1)[-1].strip(), errors.replace(_BEGIN, "").strip()
    if not is_complete and _NO_SHELL in result.text:
        return "", "needs `sh`, which the image lacks: write `run` as a list, such as [/app, count]"
    if is_complete and _BEGIN not in result.text:
        return "", "printed more than 64 KB: select less data"
    message = f" ({last_output_of(redact(errors or output), 2)})" if errors or output else ""
    if failure:
        return "", f"{failure}{message if errors else ''}; {_PIPELINE_HINT}"
    if is_complete and result.exit_code == 0 and not _is_error(_HARMLESS.sub("", errors).strip(), 0, None):
        return output, ""
    ending = "reported an error" if result.exit_code == 0 else str(ScriptResult(result.exit_code, ""))
    return "", ending + message


def _attempt(assertion: Assertion, scripts: ScriptRunner, seconds: float) -> ScriptResult:
    run = assertion.run if assertion.output is None else _rewritten(assertion.run, _with_marked_grep)
    return _execute(run, assertion.service, scripts, seconds)


def _execute(run: str | list[str], service: str, scripts: ScriptRunner, seconds: float, **options: Any) -> ScriptResult:
    run = _rewritten(run, with_checked_pipelines)
    wrapped, command = (shlex.join(["sh", "-euc", run]), []) if isinstance(run, str) else ('"$@"', run)
    try:
        script = _SEPARATE_STREAMS % wrapped
        return scripts.run_on(service, script, seconds, is_interruptible=True, command=command, **options)
    except ClusterError as error:
        return ScriptResult(1, str(error), text=str(error))


def _rewritten(run: str | list[str], rewrite: Callable[[str], str]) -> str | list[str]:
    """Return a command with `rewrite` applied to its shell script, if it has a script."""
    if isinstance(run, list):
        is_script = len(run) > 2 and re.fullmatch(r"(.*/)?(ba|da|a|k|z)?sh", run[0]) and re.fullmatch(r"-\w*c", run[1])
        return [*run[:2], rewrite(run[2]), *run[3:]] if is_script else run
    return rewrite(run)


def _with_marked_grep(run: str) -> str:
    """Return a script that also prints `_FINAL_GREP`, if its last command is a `grep` with output."""
    masked = _QUOTED_OR_COMMENT.sub(
        lambda part: (" " if part[0].startswith(("#", "\\\n")) else "_") * len(part[0]), run
    )
    end = len(masked := masked.rstrip("; \t\n"))
    last_command = re.sub(r"^\s*(\w+=\S*\s+)*", "", re.split(r"[|;\n]|&&", masked)[-1])
    if not _is_printing_grep(last_command.split()) or re.search(r"(?<!2)>", last_command):
        return run
    return f"{run[:end]} $(echo '{_FINAL_GREP}' >&2){run[end:]}"  # this substitution adds no argument


def _is_printing_grep(words: Sequence[str]) -> bool:
    is_quiet = any(re.fullmatch(r"-\w*q\w*|--quiet|--silent", word) for word in words)
    return bool(re.fullmatch(r"(.*/)?[efz]?grep", "".join(words[:1]))) and not is_quiet


def _outcome(name: str, assertion: Assertion, result: ScriptResult, seconds: float) -> _AttemptOutcome:
    printed, failure = split_pipeline_failure(result.text)
    before, is_complete, errors = printed.rpartition(_END)
    is_grep = _FINAL_GREP in errors or (isinstance(assertion.run, list) and _is_printing_grep(assertion.run))
    output, errors = before.split(_BEGIN, 1)[-1].strip(), re.sub(f"{_BEGIN}|{_FINAL_GREP}", "", errors).strip()
    expected = None if assertion.output is None else assertion.output.strip()
    code = result.exit_code
    unchecked = f'the assertion "{name}" could not be checked in {assertion.service}'
    if not is_complete and _NO_SHELL in result.text:
        return _AttemptOutcome(
            "unknown", f"{unchecked}, whose image has no `sh`: write `run` as a list, such as [/app, count]"
        )
    message = f" ({last_output_of(redact(errors or output), 2)})" if errors or output else ""
    if failure:
        details = message if errors else ""
        return _AttemptOutcome("unknown", f"{unchecked}: its command {failure}{details}; {_PIPELINE_HINT}")
    if not is_complete or code not in (0, 1) or _is_error(_HARMLESS.sub("", errors).strip(), code, expected):
        ending = "reported an error" if code == 0 else str(ScriptResult(code, ""))
        return _AttemptOutcome(
            "unknown", f"{unchecked}: its command {ending}{message}; fix it in the system description"
        )
    # `grep` exits with 1 if it finds nothing, and so do `pgrep -c` and `expr` when they print 0.
    if expected is not None and code == 1 and not (is_grep or output == expected == "0"):
        hint = "if that means that the assertion failed, remove `output`, so that the exit code decides"
        return _AttemptOutcome("unknown", f"{unchecked}: its command exited with code 1{message}; {hint}")
    if code == 0 if expected is None else output == expected:
        return _AttemptOutcome("valid", f'the assertion "{name}" holds')
    seen = (
        f"exited with code 1{message}"
        if expected is None
        else f"printed {_quoted(output)} instead of {_quoted(expected)}"
    )
    command = f"After {seconds:g} s of attempts, its command" if assertion.retry else "Its command"
    text = f'The assertion "{name}" failed.\n{command} in {assertion.service} {seen}.'
    return _AttemptOutcome("violation", text, output)


def _is_error(errors: str, exit_code: int | None, expected: str | None) -> bool:
    """Return whether the standard error shows that a command did not work."""
    if exit_code == 0:
        return bool(_ERROR.search(errors) or re.search(r"\bfailed\b", errors, re.IGNORECASE))
    if expected is None:  # a script may explain why the assertion failed
        return bool(_ERROR.search(errors)) and not re.search(r"^AssertionError", errors, re.MULTILINE)
    return bool(errors)


def _final_outcome(name: str, attempts: Sequence[_AttemptOutcome], seconds: float) -> _AttemptOutcome:
    """Return the outcome of the last attempt, unless a wrong output was still changing in the last third of the attempts."""
    last = attempts[-1]
    for earlier in attempts[-max(3, len(attempts) // 3) :] if last.verdict == "violation" else ():
        if earlier.verdict == "violation" and sorted(earlier.output.splitlines()) != sorted(last.output.splitlines()):
            return _AttemptOutcome(
                "unknown",
                f'the assertion "{name}" did not hold after {seconds:g} s, but its output was still changing, from '
                f"{_quoted(earlier.output)} to {_quoted(last.output)}: raise `recovery_seconds`, or print nothing that "
                "always changes, such as a time",
            )
    return last


def _quoted(output: str) -> str:
    return json.dumps(shorten(redact(output), _MAX_QUOTED), ensure_ascii=False) if output else "nothing"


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
