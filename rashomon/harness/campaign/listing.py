"""Lists the campaigns in a directory. A finding that is left out guards nothing, so the content of a file decides."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from rashomon.common.errors import BadInput
from rashomon.common.yaml_document import read_document
from rashomon.harness.campaign.load import describes_system
from rashomon.harness.campaign.recurrence import is_saved_finding


def campaign_files(paths: Sequence[Path], results: Path) -> list[Path]:
    """Replace each directory by the campaigns in and below it. Raises `BadInput` if it has none.

    Hidden files, backups, stored runs and the directory `results` are left out.
    """
    files = []
    for path in paths:
        listed = list(_campaigns_below(path, path, {results.resolve()})) if path.is_dir() else [path]
        if not listed:
            raise BadInput(f"{path}: the directory has no campaign: copy the file of a finding into it")
        files += listed
    return list(dict.fromkeys(files))


def _campaigns_below(directory: Path, top: Path, skipped: set[Path]) -> Iterator[Path]:
    """Yield the campaigns. Visited directories are added to `skipped`, because links may form a cycle."""
    skipped.add(directory.resolve())
    try:
        entries = sorted(entry for entry in directory.iterdir() if not entry.name.startswith("."))
    except OSError as error:
        raise BadInput(f"{directory}: can't be read: {error.strerror}") from error
    yaml_names = [entry.name for entry in entries if entry.suffix.lower() in (".yaml", ".yml")]
    for entry in entries:
        if entry.is_dir():
            is_run = (entry / "run.yaml").exists() and (entry / "history.jsonl").exists()
            if not is_run and entry.resolve() not in skipped:
                yield from _campaigns_below(entry, top, skipped)
        elif entry.name in yaml_names:
            # `describes_system` rejects a damaged file. Only a subdirectory may have the YAML files of other programs.
            if not describes_system(entry) and (directory == top or _is_campaign(entry)):
                yield entry
        elif not _is_backup(entry, yaml_names) and entry.is_file():
            with suppress(BadInput):
                if _is_campaign(entry):
                    yield entry


def _is_backup(file: Path, yaml_names: Sequence[str]) -> bool:
    """Return whether a name is derived from that of another file, as are `a.yaml~`, `a.yaml.orig` and `#a.yaml#`."""
    return file.name.lstrip("#").startswith(tuple(yaml_names))


def _is_campaign(file: Path) -> bool:
    """Return whether a file is meant to be a campaign. Raises `BadInput` if it is not valid YAML."""
    data = read_document(file).data
    return isinstance(data, dict) and ("systems" in data or "cases" in data or is_saved_finding(data))
