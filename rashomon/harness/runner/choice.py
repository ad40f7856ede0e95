"""Decides whether a test of some systems needs the runner. Slow imports, such as the Docker SDK, happen only if it may."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, cast

from rashomon.common.errors import BadInput
from rashomon.harness.sources import short_name, source_of
from rashomon.harness.systems.by_name import make_system

if TYPE_CHECKING:
    from rashomon.harness.runner.container import Runner
    from rashomon.harness.systems.compose.system import ComposeSystem


def runner_for_systems(
    names: Sequence[str], directories: Iterable[Path], say: Callable[[str], object], pulls: bool = True
) -> Runner | None:
    """Return the runner for the systems with these names, or None if this process should test them.

    The runner also mounts `directories`. `say` receives the notice about the runner, and the progress of builds. With
    `pulls`, the projects' missing images are pulled here, because the runner has no credentials for registries.
    """
    try:
        described = {name: make_system(name) for name in dict.fromkeys(names) if source_of(name).copied_file}
    except BadInput:  # the test reports it
        return None
    projects = {name: cast("ComposeSystem", system) for name, system in described.items() if system.traits.needs_docker}
    if not projects:
        return None
    from rashomon.harness.clusters.placement import compose_placement
    from rashomon.harness.runner.container import prepare_runner

    systems = list(projects.values())
    where, reason = compose_placement(systems[0].compose_path.parent)
    if where != "runner":  # if the project cannot run at all, its start says so
        return None
    for name in names:
        if name not in projects and not source_of(name).is_python_class:  # its programs or addresses are the host's
            raise BadInput(
                f"{short_name(name)} has to run on this machine, but the campaign's Compose project needs the runner "
                "container: put them into separate campaigns"
            )
    return prepare_runner(systems, directories, reason, say, pulls)
