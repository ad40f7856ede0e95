"""Removes the environment variables that differ between two runs of the same command.

Even a variable that a program never reads moves its stack and heap, and with them the order of anything that is hashed by
address. Other variables are kept, because programs and their runtimes are configured through them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from rashomon.harness.dask_variables import without_variables_of_dask

_VOLATILE = re.compile(
    r"_|PWD|OLDPWD|SHLVL|COLUMNS|LINES|COLORTERM|LS_COLORS|DISPLAY|WINDOWID|STY|MAKE(FLAGS|LEVEL)|MFLAGS"  # from shells
    r"|INVOCATION_ID|JOURNAL_STREAM|SYSTEMD_EXEC_PID"
    r"|(TERM|TMUX|SSH_|DBUS_|XDG_SESSION_|GNOME_TERMINAL_|KONSOLE_|KITTY_|VSCODE_|WT_|WSL_INTEROP).*"
    r"|(PYTEST_|COV_CORE_|DASK_|GITHUB_|RUNNER_|CI_|RASHOMON_).*"  # test runners, workers and CI services
)


def repeatable_environment(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables to pass to a program in virtual time, in a fixed order."""
    # Python's first run would otherwise write the bytecode of imported modules, and differ from all later runs.
    environment = {**environment, "PYTHONDONTWRITEBYTECODE": "1"}
    # A run must be the same in a Dask worker as in the process that replays it.
    variables = sorted(without_variables_of_dask(environment).items())
    return {name: value for name, value in variables if not _VOLATILE.fullmatch(name)}
