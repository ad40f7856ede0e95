"""Builds the node programs in tests/programs/, which speak Maelstrom's protocol.

A build is cached in the temporary directory under a hash of its sources, and is shared by parallel test processes.
`python -m tests.support.programs go/broadcast` prints the path of the executable.
"""

from __future__ import annotations

import fcntl
import functools
import hashlib
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

SOURCES = Path(__file__).parent.parent / "programs"
_CACHE = Path(tempfile.gettempdir(), f"rashomon-test-programs-{os.getuid()}")
"""Chosen at import, because some tests get a temporary directory of their own."""

BROADCAST_NODES = (
    "c/broadcast",
    "go/broadcast",
    "java/broadcast",
    "node/broadcast",
    "python/broadcast",
    "python/broadcast_asyncio",
    "rust/broadcast",
)
"""The same algorithm on each runtime. It survives partitions and message loss, unless its argument is `no-retries`."""


def program(name: str, *arguments: str) -> list[str]:
    """Return the command that runs a program, such as `go/broadcast`: the path of one executable, followed by `arguments`.

    Skips the test if the language is not installed. In CI, a missing Python, Node, C or Go fails the test instead.
    """
    return [str(_executable(name)), *arguments]


@dataclass(frozen=True)
class _Toolchain:
    tool: str
    build: Callable[[str, Path, Path], None]
    """Takes the path of the tool, the program's source without its suffix, and the executable to create."""
    required_in_ci: bool = True


def _run(*command: str | Path, directory: Path, **variables: str) -> None:
    result = subprocess.run(command, cwd=directory, env=os.environ | variables, capture_output=True, text=True)
    assert result.returncode == 0, f"{shlex.join(map(str, command))} failed:\n{result.stdout}{result.stderr}"


def _write_script(executable: Path, text: str) -> None:
    executable.write_text(text)
    executable.chmod(0o755)


def _build_python(python: str, source: Path, executable: Path) -> None:
    shutil.copy(source.with_name("messaging.py"), executable.parent)
    # -B: the first run must not differ from later ones by writing bytecode. -S: the programs need no installed package.
    _write_script(executable, f"#!{python} -BS\n{source.with_suffix('.py').read_text()}")


def _build_node(node: str, source: Path, executable: Path) -> None:
    shutil.copy(source.with_name("messaging.js"), executable.parent)
    _write_script(executable, f"#!{node}\n{source.with_suffix('.js').read_text()}")


def _build_c(gcc: str, source: Path, executable: Path) -> None:
    _run(gcc, "-O1", "-Wall", "-pthread", "-o", executable, source.with_suffix(".c"), directory=source.parent)


def _build_go(go: str, source: Path, executable: Path) -> None:
    _run(go, "build", "-buildvcs=false", "-o", executable, directory=source, GOWORK="off", GOFLAGS="", CGO_ENABLED="0")


def _build_rust(cargo: str, source: Path, executable: Path) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        package = shutil.copytree(source, Path(scratch, "package"))
        _run(cargo, "build", "--quiet", directory=package, CARGO_TARGET_DIR=scratch)
        shutil.copy(Path(scratch, "debug", source.name), executable)


def _build_java(javac: str, source: Path, executable: Path) -> None:
    _run(javac, "-d", executable.parent, source.with_suffix(".java"), directory=source.parent)
    java = [str(Path(javac).resolve().with_name("java")), "-cp", str(executable.parent), "Main"]
    _write_script(executable, f'#!/bin/sh\nexec {shlex.join(java)} "$@"\n')


_TOOLCHAINS = {
    "c": _Toolchain("gcc", _build_c),
    "go": _Toolchain("go", _build_go),
    "java": _Toolchain("javac", _build_java, required_in_ci=False),
    "node": _Toolchain("node", _build_node),
    "python": _Toolchain(os.path.realpath(sys.executable), _build_python),
    "rust": _Toolchain("cargo", _build_rust, required_in_ci=False),
}


def _find_tool(toolchain: _Toolchain) -> str:
    in_ci = bool(os.environ.get("CI"))
    if in_ci and not toolchain.required_in_ci:
        pytest.skip(f"CI does not build programs with {toolchain.tool}")
    tool = shutil.which(toolchain.tool)
    if tool is None:
        (pytest.fail if in_ci else pytest.skip)(f"needs {toolchain.tool}")
    return tool


def _fingerprint(tool: str, directory: Path) -> str:
    """Hash everything that a build depends on: the tool, this module, and the sources of the language."""
    digest = hashlib.sha256(f"{tool} {Path(tool).stat().st_mtime_ns}".encode() + Path(__file__).read_bytes())
    for path in sorted(directory.rglob("*")):
        if path.is_file() and "__pycache__" not in path.parts:
            digest.update(bytes(path.relative_to(directory)) + b"\0" + path.read_bytes())
    return digest.hexdigest()[:16]


@functools.cache
def _executable(name: str) -> Path:
    language, _, stem = name.partition("/")
    toolchain = _TOOLCHAINS[language]
    tool = _find_tool(toolchain)
    _CACHE.mkdir(mode=0o755, exist_ok=True)
    assert _CACHE.lstat().st_uid == os.getuid(), f"{_CACHE} belongs to another user"
    directory = _CACHE / f"{language}-{stem}-{_fingerprint(tool, SOURCES / language)}"
    directory.mkdir(exist_ok=True)
    with (directory / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (directory / "complete").exists():
            toolchain.build(tool, SOURCES / name, directory / stem)
            (directory / "complete").touch()
    return directory / stem


if __name__ == "__main__":
    for argument in sys.argv[1:]:
        print(_executable(argument))
