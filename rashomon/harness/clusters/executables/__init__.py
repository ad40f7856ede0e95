"""The programs that a cluster starts, and their modules."""

import sys
from pathlib import Path


def executable_command(module: str) -> list[str]:
    """Return the command that calls `main` in a module of this directory. A script would be compiled at every start."""
    program = f"import sys; sys.path.append({str(Path(__file__).parent)!r}); import {module}; {module}.main()"
    return [sys.executable, "-ISc", program]
