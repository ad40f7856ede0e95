"""A user's script that runs in a cluster."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, nullcontext
from pathlib import Path

from rashomon.common.files import read_end
from rashomon.harness.systems.death import last_output_of
from rashomon.secrets.redact import redact

SUPERVISED = (
    *("sh", "-c"),
    'exec 3<&0; (read -r _ <&3; kill -s KILL 0) >/dev/null 2>&1 & "$@" </dev/null 3<&-; code=$?; '
    "{ kill $!; wait $!; } 2>/dev/null; exit $code",
    "sh",
)
"""Runs a command, and kills its process group when standard input closes. Killing `docker exec` would leave it running."""
_OUTPUT_BYTES = 65_536
_QUOTED_LINES = 3


class ScriptProcess:
    """One execution of a script. Successive executions append to the same log."""

    def __init__(
        self,
        spawn: Callable[[], subprocess.Popen[bytes]],
        log: Path,
        context: AbstractContextManager[None] | None = None,
    ) -> None:
        """Start the script. `spawn` must direct its output to `log`, and run it under a program that ends all its processes
        on SIGTERM or at the end of standard input, such as `executables/inside.py`.

        `context` lasts as long as the script.
        """
        self._log = log
        self._log_start = log.stat().st_size if log.exists() else 0
        with ExitStack() as stack:
            stack.enter_context(context or nullcontext())
            self._process = spawn()
            self._context = stack.pop_all()

    def exit_code(self) -> int | None:
        """Return the exit code, or None if the script is still running."""
        return self._process.poll()

    def output(self) -> str:
        """Return the last lines that this execution has printed, with secrets redacted."""
        return last_output_of(redact(self.text()), _QUOTED_LINES)

    def text(self) -> str:
        """Return the end of what this execution has printed, unchanged."""
        try:
            return read_end(self._log, _OUTPUT_BYTES, self._log_start)
        except OSError:
            return ""

    def close(self) -> None:
        """Kill the script and every process that it has started, unless it has ended."""
        self._process.terminate()
        if self._process.stdin:
            self._process.stdin.close()
        self._process.wait()
        self._context.close()
