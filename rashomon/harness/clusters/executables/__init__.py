"""The programs that a cluster starts, and their modules."""

import sys
from pathlib import Path


def executable_command(module: str, directory: Path = Path(__file__).parent) -> list[str]:
    """Return the command that calls `main` in a module of a directory. A script would be compiled at every start."""
    program = f"import sys; sys.path.append({str(directory)!r}); import {module}; {module}.main()"
    return [sys.executable, "-ISc", program]
