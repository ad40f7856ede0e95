"""Finds the files of campaigns, and of the systems that a campaign names."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Any

from rashomon.common.errors import BadInput
from rashomon.common.files import PACKAGE_DIRECTORY
from rashomon.common.yaml_document import read_document
from rashomon.harness.sources import source_of
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import unknown_name

BUILTIN_CAMPAIGNS = PACKAGE_DIRECTORY / "campaigns"
DESCRIPTION_KEYS = ("run", "start", "http", "command", "client", "sql", "compose", "addresses")
"""A system description has at least one of these keys."""


def builtin_campaigns() -> dict[str, Path]:
    """Return the campaigns that come with Rashomon, by name."""
    return {path.stem: path for path in sorted(BUILTIN_CAMPAIGNS.glob("*.yaml"))}


def builtin_system_names() -> list[str]:
    return [path.stem for path in BUILTIN_SYSTEMS_DIRECTORY.glob("*.yaml")]


def is_campaign_file(path: Path) -> bool:
    """Return whether a file is a campaign or a description. A program or a directory does not hide a built-in name."""
    with suppress(BadInput):
        data = read_document(path).data if path.is_file() else None
        return isinstance(data, dict) and any(key in data for key in ("systems", "cases", *DESCRIPTION_KEYS))
    return False


def find_campaign(path: Path) -> Path:
    """Resolve a campaign argument, which is either a path or the name of a built-in campaign such as `quickstart`.

    Raises `BadInput` if a bare name matches neither a file nor a built-in campaign.
    """
    campaigns = builtin_campaigns()
    is_system = str(path) in PROTOCOLS or str(path) in builtin_system_names()
    if is_campaign_file(path) if is_system or str(path) in campaigns else path.exists():
        return path
    if path.suffix or len(path.parts) != 1:
        return path
    if path.name not in campaigns:
        if is_system:
            raise BadInput(
                f"{path.name} is a system, not a campaign: list it in a campaign file, as `systems: {path.name}`"
            )
        raise BadInput(
            f"{unknown_name('campaign', path.name, campaigns)}; to run your own file, include its extension, as in my.yaml"
        )
    return campaigns[path.name]


def locate_system(name: str, directory: Path) -> str:
    """Return the absolute path of a system description, given a path relative to `directory` or a built-in system's
    name. A database URL loses its password. Any other name, such as the name of a protocol, is returned unchanged.
    """
    builtin = BUILTIN_SYSTEMS_DIRECTORY / f"{name}.yaml"
    return source_of(name).locate(directory) or (str(builtin) if builtin.is_file() else name)


def locate_systems(entry: dict[str, Any], directory: Path) -> dict[str, Any]:
    """Return the campaign entry with each external system named by the absolute path of its description."""

    def locate_options(name: Any, options: Any) -> Any:
        return source_of(str(name)).locate_options(options, directory) if isinstance(options, dict) else options

    def locate(item: Any) -> Any:
        if isinstance(item, dict):
            return {locate(name): locate_options(name, options) for name, options in item.items()}
        return locate_system(item, directory) if isinstance(item, str) else item

    systems = entry.get("systems")
    if systems is None:
        return entry
    return {**entry, "systems": [locate(item) for item in systems] if isinstance(systems, list) else locate(systems)}
