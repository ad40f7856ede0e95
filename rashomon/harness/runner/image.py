"""Builds the runner's image: a base with programs and Python packages, and on top of it the installed Rashomon.

Each tag is a hash of the image's inputs, so an image is built once, and again after an upgrade.
"""

from __future__ import annotations

import hashlib
import json
import math
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from importlib import metadata
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker.engine import Engine
from rashomon.harness.clusters.records import waiting_lock
from rashomon.harness.files import PACKAGE_DIRECTORY
from rashomon.harness.in_runner import INSTALL
from rashomon.harness.systems.death import last_lines

BASE = "RASHOMON_RUNNER_BASE"
"""The variable that names an image to use instead of `_OFFICIAL_BASE`."""
PYTHON = "/rashomon-python/bin/python"
_OFFICIAL_BASE = f"""
FROM docker:29-cli AS client
FROM python:{sys.version_info.major}.{sys.version_info.minor}-slim
RUN apt-get update && apt-get install -y --no-install-recommends strace && rm -rf /var/lib/apt/lists
COPY --from=client /usr/local/bin/docker /usr/local/bin/
COPY --from=client /usr/local/libexec/docker /usr/local/libexec/docker
"""
# Python's official images have no bytecode, and the user in the runner could not write any.
_PACKAGES = """
RUN python3 -m venv /rashomon-python && (python3 -c "import compileall, sysconfig; \\
    compileall.compile_dir(sysconfig.get_path('stdlib'), quiet=2, workers=0)")
ENV PATH=/rashomon-python/bin:$PATH PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1
"""
_CODE = """
COPY code /rashomon-code
RUN chmod -R a+rX /rashomon-code && python -m compileall -q -j0 /rashomon-code && \\
    echo /rashomon-code >"$(python -c 'import site; print(site.getsitepackages()[0])')/rashomon.pth"
"""

Say = Callable[[str], object]


def ensure_packages(engine: Engine, packages: Sequence[str], say: Say) -> str:
    """Return the name of the image with everything but Rashomon itself. `packages` are further requirements for pip."""
    dependencies = [line for line in metadata.requires("rashomon") or () if "extra ==" not in line]
    commands = [shlex.join(["pip", "install", *names]) for names in (dependencies, packages) if names]
    steps = "".join(f"RUN {json.dumps(['sh', '-ec', line])}\n" for line in (*commands, os.environ.get(INSTALL)) if line)
    start = f"FROM {os.environ[BASE]}" if os.environ.get(BASE) else _OFFICIAL_BASE
    return _ensure(engine, "rashomon-runner-packages", start + _PACKAGES + steps, {}, say)


def ensure_image(engine: Engine, packages: Sequence[str], say: Say) -> str:
    """Return the name of the runner's image, which is built if necessary."""
    base = ensure_packages(engine, packages, say)
    files = {
        f"code/{path.relative_to(PACKAGE_DIRECTORY.parent)}": path.read_bytes()
        for path in sorted(PACKAGE_DIRECTORY.rglob("*"))
        if "__pycache__" not in path.parts and path.is_file()
    }
    version = metadata.version("rashomon")
    files[f"code/rashomon-{version}.dist-info/METADATA"] = f"Name: rashomon\nVersion: {version}\n".encode()
    return _ensure(engine, "rashomon-runner", f"FROM {base}{_CODE}", files, say)


def _ensure(engine: Engine, repository: str, dockerfile: str, files: Mapping[str, bytes], say: Say) -> str:
    files = {"Dockerfile": dockerfile.encode(), **files}
    digest = hashlib.sha256()
    for name, content in files.items():
        digest.update(name.encode() + content)
    image = f"{repository}:{digest.hexdigest()[:12]}"
    with waiting_lock(image, "building the runner's image", math.inf):
        if engine.image_config(image) is not None:
            return image
        say(f"building the image {image}, which later commands reuse")
        with tempfile.TemporaryDirectory() as context:
            for name, content in files.items():
                Path(context, name).parent.mkdir(parents=True, exist_ok=True)
                Path(context, name).write_bytes(content)
            # These variables would choose another architecture, or a builder that does not see the engine's images.
            ignored = "DOCKER_DEFAULT_PLATFORM", "BUILDX_BUILDER"
            environment = {name: value for name, value in os.environ.items() if name not in ignored}
            if problem := run_docker(["build", "--force-rm", "--tag", image, context], say, environment):
                raise ClusterError(
                    f"the runner's image could not be built ({problem}): check the connection to Docker Hub, Debian and "
                    f"PyPI, and the variables {INSTALL} and {BASE} if you have set them"
                )
    return image


def run_docker(arguments: Sequence[str], say: Say, environment: Mapping[str, str] | None = None) -> str:
    """Run `docker`, and pass each line of its output to `say`. Returns the last lines if it fails, and otherwise nothing."""
    lines = []
    with subprocess.Popen(
        ["docker", *arguments],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        env=environment,
    ) as process:
        for line in filter(str.strip, process.stdout or ()):
            lines.append(line)
            say(f"  {line.rstrip()}")
    return f"{last_lines(''.join(lines), 3)}; exit code {process.returncode}" if process.returncode else ""
