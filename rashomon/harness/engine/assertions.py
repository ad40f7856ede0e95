"""Runs the assertions of a system description at the end of a run, and records their outcomes in the history."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError
from rashomon.faults.scripts import ScriptResult, ScriptRunner
from rashomon.harness.checkers.result import Verdict
from rashomon.harness.checkers.run.assertions import assertion_event
from rashomon.harness.engine.pipelines import split_pipeline_failure, with_checked_pipelines
from rashomon.harness.engine.runtime import History
from rashomon.harness.systems.assertion import Assertion, ServiceCommand
from rashomon.harness.systems.death import last_output_of
from rashomon.harness.systems.place import Environment
from rashomon.harness.text import shorten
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


class _AttemptOutcome(NamedTuple):
    """The verdict of one attempt, and the text that explains it."""

    verdict: Verdict
    text: str
    output: str = ""


def check_assertions(
    assertions: Mapping[str, Assertion], scripts: ScriptRunner, history: History, seconds: float, doubt: str
) -> Task[None]:
    """Repeat each assertion until it holds or `seconds` end. `doubt` says why a failure would not prove a bug."""
    pending, deadline = dict(assertions), timing.monotonic() + seconds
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
                verdict, text = "unknown", f'the assertion "{name}" failed, but the system may not be at fault: {doubt}'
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
    expected, code = None if assertion.output is None else assertion.output.strip(), result.exit_code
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
