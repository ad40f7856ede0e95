"""Runs the assertions of a system description at the end of a run, and records their outcomes in the history."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Mapping

from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError
from rashomon.faults.scripts import ScriptResult, ScriptRunner
from rashomon.harness.checkers.result import Verdict
from rashomon.harness.checkers.run.assertions import assertion_event
from rashomon.harness.engine.runtime import History
from rashomon.harness.systems.assertion import Assertion
from rashomon.harness.systems.death import last_output_of
from rashomon.harness.systems.redact import redact
from rashomon.harness.text import shorten
from rashomon.harness.workloads.client_process import Task, Wait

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
    r"not found|no such file|permission denied|timed out|(could not|couldn't|cannot|can't|unable to) connect"
    r"|\b(error|fatal|traceback|failed|refused)\b",
    re.IGNORECASE,
)
"""Recognizes a failure in the standard error, because the exit code of a pipeline is only that of its last command."""
_NO_SHELL = '"sh": executable file not found'
"""How Docker reports that an image has no shell."""


def check_assertions(
    assertions: Mapping[str, Assertion], scripts: ScriptRunner, history: History, seconds: float, doubt: str
) -> Task[None]:
    """Repeat each assertion until it holds or `seconds` end. `doubt` says why a failure would not prove a bug."""
    pending, deadline = dict(assertions), timing.monotonic() + seconds
    while pending:
        is_last = timing.monotonic() >= deadline
        for name, assertion in list(pending.items()):
            result = _attempt(assertion, scripts, max(deadline - timing.monotonic(), _MIN_ATTEMPT_SECONDS))
            if result.is_interrupted:
                return
            verdict, text = _outcome(name, assertion, result, seconds)
            if verdict == "violation" and doubt:
                verdict, text = "unknown", f'the assertion "{name}" failed, but the system may not be at fault: {doubt}'
            if verdict == "valid" or is_last or result.exit_code in (None, *_CANNOT_EXECUTE):
                history.append(assertion_event(name, verdict, text))
                del pending[name]
        if pending and (yield Wait(_RETRY_SECONDS)):
            return


def fails_now(name: str, assertion: Assertion, scripts: ScriptRunner) -> bool:
    """Run an assertion once, and return whether its output is wrong."""
    return _outcome(name, assertion, _attempt(assertion, scripts, _MIN_ATTEMPT_SECONDS), 0.0)[0] == "violation"


def _attempt(assertion: Assertion, scripts: ScriptRunner, seconds: float) -> ScriptResult:
    run = assertion.run
    wrapped, command = (shlex.join(["sh", "-euc", run]), []) if isinstance(run, str) else ('"$@"', run)
    try:
        script = _SEPARATE_STREAMS % wrapped
        return scripts.run_on(assertion.service, script, seconds, is_interruptible=True, command=command)
    except ClusterError as error:
        return ScriptResult(1, str(error), text=str(error))


def _outcome(name: str, assertion: Assertion, result: ScriptResult, seconds: float) -> tuple[Verdict, str]:
    """Return the verdict of one attempt, and the text that explains it."""
    before, is_complete, errors = result.text.rpartition(_END)
    output, errors = before.split(_BEGIN, 1)[-1].strip(), errors.replace(_BEGIN, "").strip()
    is_expected = output == assertion.output.strip()
    # Programs such as `grep -c` exit with 1 if they find nothing.
    has_run = (
        not _ERROR.search(errors) if result.exit_code == 0 else result.exit_code == 1 and is_expected and not errors
    )
    unchecked = f'the assertion "{name}" could not be checked in {assertion.service}'
    if not is_complete and _NO_SHELL in result.text:
        return "unknown", f"{unchecked}, whose image has no `sh`: write `run` as a list, such as [/app, count]"
    if not (is_complete and has_run):
        message = last_output_of(redact(errors or output), 2)
        ending = "reported an error" if result.exit_code == 0 else str(ScriptResult(result.exit_code, ""))
        return "unknown", (
            f"{unchecked}: its command {ending}{f' ({message})' if message else ''}; fix it in the system description"
        )
    if is_expected:
        return "valid", f'the assertion "{name}" holds'
    return "violation", (
        f'The assertion "{name}" failed.\n'
        f"After {seconds:g} s of attempts, its command in {assertion.service} printed {_quoted(output)} "
        f"instead of {_quoted(assertion.output.strip())}."
    )


def _quoted(output: str) -> str:
    return json.dumps(shorten(redact(output), _MAX_QUOTED), ensure_ascii=False) if output else "nothing"
