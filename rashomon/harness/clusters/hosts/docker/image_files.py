"""Copies files out of an image, so that its client program can run in the network of the clients, and into volumes."""

from __future__ import annotations

import io
import os
import shutil
import subprocess
import tarfile
import tempfile
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker.compose_project import Seed, exists
from rashomon.harness.clusters.hosts.docker.engine import PROJECT, Container, Engine
from rashomon.harness.clusters.records import state_directory
from rashomon.harness.systems.compose.format import as_mapping
from rashomon.harness.systems.death import last_line

_KEPT_SECONDS = 3600
"""Unpacking takes seconds and a search has many runs, so the files stay until they have been unused for this long."""
_DEFAULT_VARIABLES = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root"}


def unpack_service(engine: Engine, service: Mapping[str, Any], project: str) -> dict[str, Any]:
    """Return what `executables/command_launcher.py` needs to start programs as in a service. Raises `ClusterError`."""
    image = service["image"]
    config = engine.image_config(image) or {}
    cache = state_directory() / "image-files"
    cache.mkdir(exist_ok=True)
    root = cache / str(engine.image_id(image)).rpartition(":")[2]
    if not root.is_dir():
        _unpack(image, root, project)
    os.utime(root)
    for other in cache.iterdir():
        with suppress(OSError):  # another run may be removing it
            if other.stat().st_mtime < time.time() - _KEPT_SECONDS:
                shutil.rmtree(other.rename(cache / f"unused-{other.name}"))
    of_image = dict(entry.partition("=")[::2] for entry in config.get("Env") or ())
    variables = as_mapping(service.get("environment")).items()
    of_service = {name: str(value).replace("$$", "$") for name, value in variables if value is not None}
    return {
        "root": str(root),
        "directory": service.get("working_dir") or config.get("WorkingDir") or "/",
        "environment": {**_DEFAULT_VARIABLES, **of_image, **of_service},
    }


def _unpack(image: str, root: Path, project: str) -> None:
    """Export a container that never starts. It has the project's label, so that it is removed even if this process dies."""

    def run(*command: str | Path) -> str:
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise ClusterError(f"cannot unpack the image {image} in {root.parent}: {last_line(done.stderr)}")
        return done.stdout.strip()

    container = run("docker", "create", f"--label={PROJECT}={project}", "--entrypoint=nothing", image)
    with tempfile.TemporaryDirectory(dir=root.parent) as scratch:
        archive = Path(scratch, "image.tar")
        files = Path(scratch, "files")
        files.mkdir()
        run("docker", "export", "--output", archive, container)
        run("docker", "rm", "--volumes", container)
        run("tar", "--extract", "--no-same-owner", "--anchored", "--exclude=dev/*", "--file", archive, "-C", files)
        run("chmod", "-R", "u+rwX", files)
        with suppress(OSError):  # another run may have been faster
            files.rename(root)


# Fills the volumes that replace the user's bind-mounted directories.


def copy_directory(engine: Engine, seed: Seed, container: Container) -> None:
    """Copy a directory into its volume in a container that has not started yet.

    The engine reads the directory, as it would for the bind mount. The user often cannot, because a database closes its
    data directory to other users.
    """
    if not exists(seed.source):
        return
    try:
        _copy_content(engine, seed, container)
    except ClusterError as error:
        if "invalid symlink" not in str(error):
            raise
        # Docker unpacks a link such as `../shared` only if it stays below the directory in which the archive is unpacked.
        with TemporaryFile() as copy:
            engine.read_directory(seed.source, container.project, copy, from_root=True)
            copy.seek(0)
            engine.fill_volume(container, seed.target, [copy], from_root=True)


def _copy_content(engine: Engine, seed: Seed, container: Container) -> None:
    with TemporaryFile() as copy, io.BytesIO() as top:
        engine.read_directory(seed.source, container.project, copy)
        copy.seek(0)
        with tarfile.open(fileobj=copy) as content, tarfile.open(fileobj=top, mode="w") as archive:
            directory = next(iter(content), None)
            if directory is not None and directory.name == ".":  # Podman has no entry for the directory itself
                directory.name = "/"  # Docker ignores the owner and the mode of an entry named `.`
                archive.addfile(directory)
        copy.seek(0)
        top.seek(0)
        engine.fill_volume(container, seed.target, [copy, top])
