"""Builds the runner's image: a base with programs and Python packages, and on top of it the installed Rashomon.

Each tag is a hash of the image's inputs, so an image is built once, and again after an upgrade.
"""

from __future__ import annotations

import hashlib
import json
import math
import os
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from importlib import metadata
from pathlib import Path

from rashomon.common.files import PACKAGE_DIRECTORY
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker.engine import Engine
from rashomon.harness.clusters.records import waiting_lock
from rashomon.harness.in_runner import INSTALL
from rashomon.harness.mappings import without_keys
from rashomon.harness.systems.death import last_lines

BASE = "RASHOMON_RUNNER_BASE"
"""The variable that names an image to use instead of `_OFFICIAL_BASE`."""
PYTHON = "/rashomon-python/bin/python"
_CONSTRAINTS = "/rashomon-python/constraints.txt"
_OFFICIAL_BASE = f"""
FROM docker:29-cli AS client
FROM python:{sys.version_info.major}.{sys.version_info.minor}-slim
RUN apt-get update && apt-get install -y --no-install-recommends strace && rm -rf /var/lib/apt/lists
COPY --from=client /usr/local/bin/docker /usr/local/bin/
COPY --from=client /usr/local/libexec/docker /usr/local/libexec/docker
"""
# Python's official images have no bytecode, and the user in the runner could not write any.
_PACKAGES = f"""
RUN python3 -m venv /rashomon-python && (python3 -c "import compileall, sysconfig; \\
    compileall.compile_dir(sysconfig.get_path('stdlib'), quiet=2, workers=0)")
ENV PATH=/rashomon-python/bin:$PATH PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1
COPY constraints.txt {_CONSTRAINTS}
"""
_CODE = """
COPY code /rashomon-code
RUN chmod -R a+rX /rashomon-code && python -m compileall -q -j0 /rashomon-code && \\
    echo /rashomon-code >"$(python -c 'import site; print(site.getsitepackages()[0])')/rashomon.pth"
"""

Say = Callable[[str], object]


def ensure_packages(engine: Engine, packages: Sequence[str], say: Say) -> str:
    """Return the name of the image with everything but Rashomon itself. `packages` are further requirements for pip."""
    start = f"FROM {os.environ[BASE]}" if os.environ.get(BASE) else _OFFICIAL_BASE
    steps = "".join(f"RUN {json.dumps(['sh', '-ec', command])}\n" for command in install_commands(packages))
    files = {"constraints.txt": host_constraints().encode()}
    return _ensure(engine, "rashomon-runner-packages", start + _PACKAGES + steps, files, say)


def install_commands(packages: Sequence[str]) -> list[str]:
    """Return the shell commands that install the user's software, Rashomon's dependencies, and `packages`."""
    commands = []
    if users_command := os.environ.get(INSTALL):
        commands.append(users_command)  # first, because it may add a compiler that pip needs
    dependencies = _dependencies("rashomon")
    commands.append(
        _pip_install("Rashomon's dependencies", ["--constraint", _CONSTRAINTS, *dependencies], dependencies)
    )
    for requirement in packages:
        name = requirement.partition("==")[0]
        commands.append(_pip_install(name, [requirement], [name]))
    return commands


def _pip_install(subject: str, pinned: Sequence[str], unpinned: Sequence[str]) -> str:
    """Return a command that tries the host's versions first. They may not exist for the image's Python or platform."""
    warning = f"warning: {subject} cannot be installed as on the host, so pip chooses the versions"
    fallback = f"echo {shlex.quote(warning)}; pip install {shlex.join(unpinned)}"
    return f"pip install {shlex.join(pinned)} || {{ {fallback}; }}"


def host_constraints() -> str:
    """Return a constraints file for pip with the installed versions of Rashomon's direct and indirect dependencies.

    A constraint installs nothing, so pip in the image still decides which packages its Python and platform need.
    """
    version_by_name: dict[str, str] = {}
    pending = _dependencies("rashomon")
    while pending:
        name = _package_name(pending.pop())
        if name not in version_by_name:
            with suppress(metadata.PackageNotFoundError):  # a dependency on other platforms only
                version_by_name[name] = metadata.version(name)
                pending += _dependencies(name)
    return "".join(f"{name}=={version}\n" for name, version in sorted(version_by_name.items()))


def _dependencies(package: str) -> list[str]:
    return [requirement for requirement in metadata.requires(package) or () if "extra ==" not in requirement]


def _package_name(requirement: str) -> str:
    """Return the normalized name in a requirement, such as `typing-extensions` for `Typing_Extensions>=4`."""
    name = re.split(r"[^\w.-]", requirement)[0]
    return re.sub(r"[-_.]+", "-", name).lower()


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
            environment = without_keys(os.environ, ignored)
            if problem := run_docker(["build", "--force-rm", "--tag", image, context], say, environment):
                raise ClusterError(
                    f"the runner's image could not be built ({problem}): check the connection to Docker Hub, Debian and "
                    f"PyPI, and the variables {INSTALL} and {BASE} if you have set them. If a package needs a compiler, "
                    f"install it with {INSTALL}"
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
