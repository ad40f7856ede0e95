"""Packs the runs of a release into an archive, and unpacks them in another directory."""

from __future__ import annotations

import os
import platform
import shutil
import subprocess
import sys
import tarfile
import tempfile
from io import BytesIO
from pathlib import Path

from tests.support.database_services import shop_image

INPUTS = Path(__file__).with_name("inputs")
ARCHIVES = Path(__file__).with_name("runs")
_PROJECT = b"/path/to/project"
"""The path that stands for the directory in which the runs were recorded."""


def image_variables() -> dict[str, str]:
    """Return the variables that select this machine's images in `inputs/tickets-compose.yaml`."""
    official_by_variable = {"PYTHON_IMAGE": "python:3.15-slim", "POSTGRES_IMAGE": "postgres:15"}
    return {variable: shop_image(variable, official) for variable, official in official_by_variable.items()}


def record_runs(archive: Path) -> None:
    """Run `inputs/campaign.yaml` with the current code, and pack the inputs and the runs. The recordings need Docker."""
    with tempfile.TemporaryDirectory() as temporary:
        project = Path(temporary).resolve() / "project"
        shutil.copytree(INPUTS, project)
        command = [sys.executable, "-m", "rashomon", "run", "campaign.yaml"]
        subprocess.run(command, cwd=project, env=os.environ | image_variables(), check=True)
        pack(project, archive)


def pack(project: Path, archive: Path) -> None:
    """Pack a project's inputs and runs, without the reports, and without the paths and the kernel of this machine."""
    paths = [*project.glob("*.*"), *project.glob("results/stored/2*/**/*")]
    with tarfile.open(archive, "w:xz") as tar:
        for path in sorted(paths):
            if not path.is_file() or path.suffix == ".html":
                continue
            content = path.read_bytes().replace(bytes(project), _PROJECT)
            content = content.replace(sys.executable.encode(), b"python3")
            content = content.replace(platform.platform(terse=True).encode(), platform.system().encode())
            member = tarfile.TarInfo(str(path.relative_to(project)))
            member.size = len(content)
            tar.addfile(member, BytesIO(content))


def read_archive(archive: Path) -> dict[Path, bytes]:
    """Return the content of each file, by its path in the project."""
    with tarfile.open(archive) as tar:
        return {Path(member.name): file.read() for member in tar if (file := tar.extractfile(member))}


def unpack(archive: Path, project: Path) -> None:
    """Unpack an archive as if its runs had been recorded in `project`."""
    for name, content in read_archive(archive).items():
        path = project / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.replace(_PROJECT, bytes(project)))
