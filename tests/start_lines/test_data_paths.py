"""Telling the data of start lines from the other files of their project."""

from __future__ import annotations

from pathlib import Path

from rashomon.start_lines.data_paths import ChangedPaths, paths_to_hide


def create(directory: Path, *names: str) -> None:
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).touch()


def test_changes_are_new_paths_or_modified_files(tmp_path: Path) -> None:
    project, changes, steps = (tmp_path / name for name in ("project", "n1", "shared"))
    create(project, "data/.keep", "old/log", "hidden/log", "built", "target/CACHEDIR.TAG", "target/lock")
    create(changes / project.relative_to("/"), "data/1/log", "old/log", "hidden/log", "built", "target/lock")
    create(changes / project.relative_to("/"), "__pycache__/server.pyc")
    create(steps / project.relative_to("/"), "built")
    paths = ChangedPaths()
    paths.add(changes, steps, [project / "hidden"])
    assert paths == ChangedPaths(created={project / "data/1", project / "hidden"}, modified={project / "old/log"})


def test_whole_directories_are_hidden_first_but_never_the_project() -> None:
    project = Path("/tmp/work/store")
    modified = [project / "data/1/log", Path("/tmp/work/db"), Path("/home/ann/.config/tool/counter")]
    assert list(paths_to_hide(modified, project)) == [
        {project / name, Path("/tmp/work/db")} for name in ("data", "data/1", "data/1/log")
    ]


def test_an_installed_program_is_not_taken_for_the_data_of_an_earlier_start():
    paths = ChangedPaths(modified={Path("/usr/lib/store/helper"), Path("/var/lib/store/log")})
    assert paths.modified_data == [Path("/var/lib/store/log")]
