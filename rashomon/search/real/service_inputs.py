"""Computes a digest of what each service of a Compose project is started with, so that a resumed search notices a change.

That is the service's resolved definition, and the files that it mounts or is built from, whatever their format. Building the
image would take too long, and its ID can change without any edit. `programs.py` covers the code and the base image.
"""

from __future__ import annotations

import glob
import json
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from rashomon.checking.history.values import as_list
from rashomon.common.errors import BadInput
from rashomon.common.files import is_code
from rashomon.common.yaml_document import read_document
from rashomon.harness.campaign.recurrence import is_saved_finding
from rashomon.harness.mappings import without_keys
from rashomon.harness.sources import source_of
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.compose.configuration import copied_paths, read_text
from rashomon.harness.systems.compose.format import ComposeService, as_mapping
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.search.real.programs import code_files, files_in, hidden_files_in, project_of
from rashomon.search.saved_searches import Digests, digest_file, digest_settings

_LOG_SUFFIX = ".log"
_MAX_READ_BYTES = 2**26
"""A larger file is compared only by its size."""


def digest_service_inputs(cases: Iterable[RunSpec], results: Path) -> Digests:
    """Return a digest for each service that the cases start. It does not depend on the place of the checkout."""
    digests: Digests = {}
    for spec in (case.system for case in cases):
        description = source_of(spec.name).copied_file
        system = load_external_system(str(description), spec.options) if description else None
        if not isinstance(system, ComposeSystem):
            continue
        with suppress(BadInput):  # the first run reports what is wrong
            for service in system.read_project().services.values():
                if service.is_active:
                    name = f"the configuration of the service {service.name}"
                    inputs = [_definition(service, system.compose_path.parent), _files(service, system, results)]
                    digests[name] = digests.get(name, "") + digest_settings(inputs)
    return digests


def _definition(service: ComposeService, directory: Path) -> str:
    """Return the definition of a service with the values of its variables, and without the paths of its files."""
    keys = {
        **without_keys(service.keys, ["env_file"]),
        "environment": service.environment,
        "volumes": [mount["target"] for mount in as_list(service.keys.get("volumes"))],
        "build": without_keys(as_mapping(service.keys.get("build")), ["context"]),
        "dockerfile": service.dockerfile,  # with the values of its arguments
        "configs": {target: text for target, text in service.input_files.items() if not target.endswith(_LOG_SUFFIX)},
    }
    return json.dumps(keys, default=str, sort_keys=True).replace(str(directory), os.curdir)  # as from `$PWD`


def _files(service: ComposeService, system: ComposeSystem, results: Path) -> list[tuple[str, str]]:
    """Return the name and the digest of each file of a service, except logs, findings and what `programs.py` covers."""
    directory = system.compose_path.parent
    project = project_of(directory)
    sources = (Path(mount["source"]) for mount in as_list(service.keys.get("volumes")))
    paths: set[Path] = set()
    for source in sources:
        if source.is_relative_to(project) and not is_code(source):
            paths |= set(_expand(source, results)) - set(code_files(source, results))
    if context := as_mapping(service.keys.get("build")).get("context"):
        paths |= set(_build_inputs(service, Path(context), results)) - set(code_files(Path(context), results))
    inputs = (path for path in paths if path.suffix != _LOG_SUFFIX and not _is_finding(path))
    return sorted((os.path.relpath(path, directory), _digest(path)) for path in inputs)


def _is_finding(path: Path) -> bool:
    """Return whether a file is a saved finding. It reaches an image by `COPY . /app`, but does not change the system."""
    with suppress(BadInput):
        if path.suffix in (".yaml", ".yml") and "systems" in read_text(path):  # parsing all files would be slow
            data = read_document(path).data
            return isinstance(data, dict) and "systems" in data and is_saved_finding(data)
    return False


def _build_inputs(service: ComposeService, context: Path, results: Path) -> Iterator[Path]:
    """Yield the files of a build context that the Dockerfile copies or mounts, and that Docker does not ignore."""
    from docker.utils.build import PatternMatcher  # slow to import

    dockerfile = context / str(service.keys["build"].get("dockerfile", "Dockerfile"))
    lines = (read_text(Path(f"{dockerfile}.dockerignore")) or read_text(context / ".dockerignore")).splitlines()
    ignored = PatternMatcher([line.strip() for line in lines if not line.startswith("#")])
    for pattern in _source_patterns(service.dockerfile):
        for name in glob.glob(pattern, root_dir=context, include_hidden=True):  # noqa: PTH207 (the pattern may be `.`)
            for path in _expand(context / name, results):
                if not ignored.matches(str(path.relative_to(context))):  # type: ignore[arg-type]  # it needs a string
                    yield path


def _source_patterns(dockerfile: str) -> Iterator[str]:
    """Yield the sources of `COPY`, `ADD` and `RUN --mount`. They are relative to the context, and may have wildcards."""
    instructions = re.sub(r"\\[ \t]*\r?\n", " ", dockerfile)
    sources = [source for source, _ in copied_paths(instructions, Path())]
    for mount in re.findall(r"--mount=(\S+)", instructions):
        options = as_mapping(mount.split(","))
        if options.get("type", "bind") == "bind" and "from" not in options:
            sources.append(Path(options.get("source") or options.get("src") or ""))
    for source in sources:
        yield os.path.normpath(f"/{source}").lstrip("/") or os.curdir  # as in Docker, no source leaves the context


def _expand(path: Path, results: Path) -> Iterable[Path]:
    """Return the regular files at or below a path."""
    return filter(os.path.isfile, [path, *files_in(path, results), *hidden_files_in(path, results)])


def _digest(path: Path) -> str:
    with suppress(OSError):
        if (size := path.stat().st_size) > _MAX_READ_BYTES:
            return str(size)
    return digest_file(path)
