"""Removes the environment variables that differ between two runs of the same command.

Even a variable that a program never reads moves its stack and heap, and with them the order of anything that is hashed by
address. Other variables are kept, because programs and their runtimes are configured through them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

_VOLATILE = re.compile(
    r"_|PWD|OLDPWD|SHLVL|COLUMNS|LINES|COLORTERM|LS_COLORS|DISPLAY|WINDOWID|STY|MAKE(FLAGS|LEVEL)|MFLAGS"  # from shells
    r"|INVOCATION_ID|JOURNAL_STREAM|SYSTEMD_EXEC_PID"
    r"|(TERM|TMUX|SSH_|DBUS_|XDG_SESSION_|GNOME_TERMINAL_|KONSOLE_|KITTY_|VSCODE_|WT_|WSL_INTEROP).*"
    r"|(PYTEST_|COV_CORE_|DASK_|GITHUB_|RUNNER_|CI_|RASHOMON_).*"  # test runners, workers and CI services
)
_SET_BY_DASK_WORKERS = {
    "PYTHONHASHSEED": "6640",
    "MALLOC_TRIM_THRESHOLD_": "65536",
    "OMP_NUM_THREADS": "1",
    "MKL_NUM_THREADS": "1",
    "OPENBLAS_NUM_THREADS": "1",
}
"""A run must be the same in a Dask worker as in the process that replays it."""


def repeatable_environment(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables to pass to a program in virtual time, in a fixed order."""
    # Python's first run would otherwise write the bytecode of imported modules, and differ from all later runs.
    environment = {**environment, "PYTHONDONTWRITEBYTECODE": "1"}
    return {
        name: value
        for name, value in sorted(environment.items())
        if not _VOLATILE.fullmatch(name) and _SET_BY_DASK_WORKERS.get(name) != value
    }
