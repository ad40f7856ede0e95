"""Moves a run directory from one machine to another."""

from __future__ import annotations

import html
import io
import json
import shlex
import shutil
import tarfile
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

from rashomon.common.errors import RunFailed

_ESCAPE_BY_FILE: Mapping[str, Callable[[str], str]] = {
    "results.json": lambda text: json.dumps(text, ensure_ascii=False)[1:-1],
    "report.html": html.escape,
    "junit.xml": html.escape,
}
"""The files that name their own directory, for example in the command that repeats the run."""
_ALLOWED_MODE = 0o755


def pack_run(directory: Path, destination: Path) -> bytes:
    """Change the results in a directory to refer to `destination`, and return an archive of all its files."""
    commands = [f"replay {shlex.quote(str(path))}" for path in (directory, destination)]
    for name, escape in _ESCAPE_BY_FILE.items():
        with suppress(FileNotFoundError):  # the run has failed
            text = (directory / name).read_text("utf-8")
            for old, new in (commands, [str(directory), str(destination)]):
                text = text.replace(escape(old), escape(new))
            (directory / name).write_text(text, "utf-8")
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w:gz", compresslevel=1, dereference=True) as archive:
        for path in sorted(directory.rglob("*")):
            if not path.is_symlink():
                archive.add(path, path.relative_to(directory), recursive=False)
    return content.getvalue()


def unpack_run(content: bytes, directory: Path) -> None:
    """Fill an empty directory. Raises `RunFailed` for anything but files and directories that stay inside it."""
    try:
        with tarfile.open(fileobj=io.BytesIO(content), mode="r:gz") as archive:
            for member in archive:
                _unpack_member(archive, member, directory)
    except (OSError, EOFError, tarfile.TarError) as error:
        raise RunFailed(f"cannot unpack the files of the run in {directory} ({error})") from error


def _unpack_member(archive: tarfile.TarFile, member: tarfile.TarInfo, directory: Path) -> None:
    name = Path(member.name)
    if name.is_absolute() or ".." in name.parts:
        raise tarfile.TarError(f"{member.name!r} is outside it")
    target = directory / name
    if member.isdir():
        target.mkdir(member.mode & _ALLOWED_MODE)
    elif member.isfile() and (source := archive.extractfile(member)):
        target.touch(member.mode & _ALLOWED_MODE | 0o600, exist_ok=False)
        with target.open("wb") as file:
            shutil.copyfileobj(source, file)
    else:
        raise tarfile.TarError(f"{member.name!r} is not a regular file")
