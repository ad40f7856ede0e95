"""Collects what identifies the product of a run, which `results.json` keeps under `versions`.

Each entry is the answer of a command or a server, or the checksum of a file. Nothing here names a product by guessing.
"""

from __future__ import annotations

import hashlib
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import nullcontext, suppress
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile

from rashomon.common.errors import BadInput
from rashomon.common.files import is_code
from rashomon.common.text import join_names, shorten
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.script_process import SUPERVISED
from rashomon.harness.clusters.networks.wire_process import why_no_namespaces
from rashomon.harness.clusters.private_views import with_private_files
from rashomon.harness.sources import source_of
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.place import Environment

PRODUCT = "product"
"""The line that the description's `version` command has printed."""
PROGRAMS = "programs"
"""The images or the checksums of the servers, unless `PRODUCT` identifies the only one."""
_TIMEOUT_SECONDS = 10
_MAX_OUTPUT_BYTES = 8192
_MAX_LINE_LENGTH = 120
_CHECKSUM_LENGTH = 12
VERSION_NUMBER = re.compile(r"(?<![\d.])\d+\.\d+(?:\.\d+)?(?!\.?\d)")
_ASSIGNMENT = re.compile(r"\w+=")
_PREFIXES = ("exec", "env", "nohup", "runuser", "su", "sudo")
_USER_OPTIONS = ("-u", "--user", "-g", "--group")
_PATH_SETTING = re.compile(r"(export\s+)?PATH=\S+")
_LAUNCHER = re.compile(
    r"(python|pypy|ruby|perl|php|lua|luajit)[\d.]*|(ba|da|z)?sh|java|node|deno|bun|npm|npx|yarn|go|cargo|dotnet|erl|elixir|mix|"
    r"uv|uvicorn|gunicorn|flask|make|mvn|gradle|docker|timeout|nice|stdbuf|cd|sleep|\$\{?PYTHON\}?"
)
"""Matches the programs that start another program, and whose version is not that of the product."""


def product_versions(spec: RunSpec) -> dict[str, str]:
    """Run the `version` command, and return its line and the programs. An entry that is unknown is left out."""
    if (path := source_of(spec.system.name).copied_file) is None:
        return {}
    system = load_external_system(str(path), spec.system.options)
    description = system.description
    here = system.path.parent
    variables = {**system.option_variables, "HERE": str(here), "PYTHON": description.python_in(here) or sys.executable}
    line = _version_line(description.version, here, variables) if description.version else ""
    programs = _images(system) if isinstance(system, ComposeSystem) else _programs(system)
    versions = {PRODUCT: line or "the `version` command failed"} if description.version else {}
    if len(programs) > (1 if line else 0):
        versions[PROGRAMS] = join_names(list(map(_identify, programs)))
    return versions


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
        return command if VERSION_NUMBER.search(_version_line(command, Path(directory), {"HOME": directory})) else ""


def _version_line(command: str, directory: Path, variables: Environment) -> str:
    """Run a command, and return its first line with a version number, or else its first line. Empty if it fails.

    The command gets private files, unless the machine has no namespaces. It does not outlive this process.
    """
    shell = [*SUPERVISED, "sh", "-euc", command]
    isolated = nullcontext(shell) if why_no_namespaces() else with_private_files(shell, directory.resolve())
    with suppress(OSError, ClusterError, subprocess.TimeoutExpired), isolated as arguments, TemporaryFile() as output:
        with subprocess.Popen(
            arguments,
            cwd=directory,
            env={**os.environ, **variables},
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=output,
            start_new_session=True,
        ) as process:
            try:
                process.wait(_TIMEOUT_SECONDS)
            finally:
                with suppress(ProcessLookupError, PermissionError):
                    os.killpg(process.pid, signal.SIGKILL)
        output.seek(0)
        lines = output.read(_MAX_OUTPUT_BYTES).decode("utf-8", "replace").strip().splitlines()
        if process.returncode == 0 and lines:
            return shorten(" ".join(next(filter(VERSION_NUMBER.search, lines), lines[0]).split()), _MAX_LINE_LENGTH)
    return ""


def _images(system: ComposeSystem) -> list[str]:
    with suppress(BadInput):
        services = system.read_project().services
        images = (services[name].keys.get("image") for name in system.description.replicas)
        return [image for image in dict.fromkeys(images) if image]
    return []


def _programs(system: ExternalSystem) -> list[Path]:
    description = system.description
    here = system.path.parent
    scripts = [line.run for line in description.start if line.ports]
    for run in (description.run, *(kind.run for kind in description.kinds.values())):
        scripts += [run] if isinstance(run, str) else run.values()
    return list(dict.fromkeys(filter(None, (_program_of(script, here) for script in scripts))))


def _identify(program: Path | str) -> str:
    if isinstance(program, str):
        return f"the image {program}"
    with suppress(OSError), program.open("rb") as file:
        return f"{program.name} with SHA-256 {hashlib.file_digest(file, 'sha256').hexdigest()[:_CHECKSUM_LENGTH]}"
    return program.name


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
    while words and (Path(words[0]).name in _PREFIXES or _ASSIGNMENT.match(words[0])):
        prefix = Path(words.pop(0)).name
        if prefix in ("su", "runuser") and "-c" in words[:-1] and words[0] not in _USER_OPTIONS:
            return _words_of_start(words[words.index("-c") + 1])
        while words and words[0].startswith("-"):
            del words[: 2 if words[0] in _USER_OPTIONS else 1]
    return words
