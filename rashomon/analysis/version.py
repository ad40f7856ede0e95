"""Determines the version of a system: from the description's `version` command, or else from its program."""

from __future__ import annotations

import hashlib
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from typing import NamedTuple

from rashomon.harness.errors import BadInput
from rashomon.harness.explore.real.programs import is_code
from rashomon.harness.systems.compose.format import Project
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.text import join_names, shorten

_TIMEOUT_SECONDS = 10
_MAX_OUTPUT_BYTES = 8192
_MAX_LINE_LENGTH = 120
_CHECKSUM_LENGTH = 12
_NUMBER = re.compile(r"(?<![\d.])\d+\.\d+(?:\.\d+)?(?!\.?\d)")
_MAX_LOG_BYTES = 64 * 1024
_BANNER = re.compile(
    r"starting (PostgreSQL) (\d+\.\d+)|\b(mysqld|mariadbd): ready for connections\.\s+Version: '([\d.]+)"
)
_ASSIGNMENT = re.compile(r"\w+=")
_PREFIXES = ("exec", "env", "nohup")
_PATH_SETTING = re.compile(r"(export\s+)?PATH=\S+")
_LAUNCHER = re.compile(
    r"(python|pypy|ruby|perl|php|lua|luajit)[\d.]*|(ba|da|z)?sh|java|node|deno|bun|npm|npx|yarn|go|cargo|dotnet|erl|elixir|mix|"
    r"uv|uvicorn|gunicorn|flask|make|mvn|gradle|docker|sudo|su|runuser|timeout|nice|stdbuf|cd|sleep|\$\{?PYTHON\}?"
)
"""Matches the programs that start another program, and whose version is not that of the product."""


class ProductVersion(NamedTuple):
    """What identifies the tested version of a system. Both fields are empty if nothing does."""

    text: str = ""
    """A line such as `etcd Version: 3.4.23`, or the names and checksums of the programs."""
    number: str = ""
    """The number alone. Empty without a `version` command."""

    @property
    def brief(self) -> str:
        """The text without the details of the build that follow the number."""
        before, number, after = self.text.partition(self.number) if self.number else (self.text, "", "")
        return before + number + re.split(r"[\s,)]", after)[0]


def version_of(system: ExternalSystem) -> ProductVersion:
    description, here = system.description, system.path.parent
    problem = ""
    if description.version:
        python = description.python_in(here) or sys.executable
        variables = {**system.option_variables, "HERE": str(here), "PYTHON": python}
        if line := _version_line(description.version, here, variables):
            number = _NUMBER.search(line)
            return ProductVersion(line, number[0] if number else "")
        problem = "the `version` command failed"
    names = _images(system) if isinstance(system, ComposeSystem) else list(_checksums(system))
    return ProductVersion("; ".join(filter(None, [join_names(names), problem])))


def with_logged_version(version: ProductVersion, run: Path) -> ProductVersion:
    """Add the version that an SQL server has logged at its start, unless a `version` command has given one."""
    for path in () if version.number else sorted(run.glob("logs/n[0-9]*.log")):
        with suppress(OSError), path.open("rb") as file:
            if banner := _BANNER.search(file.read(_MAX_LOG_BYTES).decode("utf-8", "replace")):
                product, number = filter(None, banner.groups())
                return ProductVersion(", ".join(filter(None, [f"{product} {number}", version.text])), number)
    return version


def propose_version_command(script: str, earlier_lines: Sequence[str] = ()) -> str:
    """Return a command that prints the version of the installed server which a script starts, or an empty string.

    A program of the project is not tried, because it may ignore the option and start. `earlier_lines` may extend the `PATH`.
    """
    program = next(iter(_words_of_start(script)), "")
    settings = [line for line in earlier_lines if _PATH_SETTING.fullmatch(line)]
    directories = [directory for line in settings for directory in line.partition("=")[2].strip('"').split(":")]
    found = shutil.which(program, path=os.pathsep.join([*directories, os.environ.get("PATH", "")]))
    if not found or _LAUNCHER.fullmatch(Path(program).name):
        return ""
    is_on_path = "/" not in program and found == shutil.which(program)
    is_installed = Path(found).is_absolute() and not Path(found).resolve().is_relative_to(Path.cwd().resolve())
    if not (is_on_path or is_installed):
        return ""
    command = f"{shlex.quote(program if is_on_path else found)} --version"
    with TemporaryDirectory(prefix="rashomon-version-") as directory:
        return command if _NUMBER.search(_version_line(command, Path(directory), {"HOME": directory})) else ""


def _version_line(command: str, directory: Path, variables: Mapping[str, str]) -> str:
    """Run a command, and return its first line with a version number, or else its first line. Empty if it fails."""
    with suppress(OSError, subprocess.TimeoutExpired), TemporaryFile() as output:
        process = subprocess.Popen(
            ["sh", "-euc", command],
            cwd=directory,
            env={**os.environ, **variables},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        try:
            process.wait(_TIMEOUT_SECONDS)
        finally:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        output.seek(0)
        lines = output.read(_MAX_OUTPUT_BYTES).decode("utf-8", "replace").strip().splitlines()
        if process.returncode == 0 and lines:
            return shorten(" ".join(next(filter(_NUMBER.search, lines), lines[0]).split()), _MAX_LINE_LENGTH)
    return ""


def _images(system: ComposeSystem) -> list[str]:
    with suppress(BadInput):
        services = Project(system.compose_path, system.description.replicas, system.option_variables).services
        images = (services[name].keys.get("image") for name in system.description.replicas)
        return [f"the image {image}" for image in dict.fromkeys(images) if image]
    return []


def _checksums(system: ExternalSystem) -> Iterator[str]:
    description, here = system.description, system.path.parent
    scripts = [line.run for line in description.start if line.ports]
    for run in (description.run, *(kind.run for kind in description.kinds.values())):
        scripts += [run] if isinstance(run, str) else run.values()
    for path in dict.fromkeys(filter(None, (_program_of(script, here) for script in scripts))):
        with suppress(OSError), path.open("rb") as file:
            yield f"{path.name} with SHA-256 {hashlib.file_digest(file, 'sha256').hexdigest()[:_CHECKSUM_LENGTH]}"


def _program_of(script: str, here: Path) -> Path | None:
    """Return the file that a script starts. For an interpreter, this is the code that it is given."""
    program, *arguments = [re.sub(r"\$\{?HERE\}?", ".", word) for word in _words_of_start(script)] or [""]
    if _LAUNCHER.fullmatch(Path(program).name):
        return next((here / word for word in arguments if is_code(here / word)), None)
    found = shutil.which(here / program if "/" in program else program)
    return Path(found) if found else None


def _words_of_start(script: str) -> list[str]:
    """Return the words of a script's last command, beginning with its program."""
    lines = script.replace("\\\n", " ").strip().splitlines() or [""]
    try:
        words = shlex.split(re.split(r"&&|; ", lines[-1])[-1], comments=True)
    except ValueError:
        return []
    if words[:1] in (["runuser"], ["sudo"]) and words[1:2] == ["-u"]:
        words = words[4:] if words[3:4] == ["--"] else words[3:]
    elif words[:1] == ["su"] and "-c" in words[:-1]:
        return _words_of_start(words[words.index("-c") + 1])
    while words and (words[0] in _PREFIXES or _ASSIGNMENT.match(words[0])):
        words.pop(0)
    return words
