"""Every command in the README and the tutorial's first chapter works when it is pasted into a shell, in order, in a fresh clone.

tests/harness/systems/end_to_end/test_own_toxiproxy.py runs the other chapters, which need containers.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import sysconfig
from dataclasses import replace
from pathlib import Path

import pytest

from docs.tools.examples import execute, steps_of
from tests.support import ROOT
from tests.support.manual import DOCS, without_docker

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """A copy of the tracked files. Its virtual environment sees the tests' dependencies, so pip needs no network."""
    clone = tmp_path / "rashomon"
    for name in subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines():
        if (ROOT / name).exists():
            (clone / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, clone / name, follow_symlinks=False)
    subprocess.run([sys.executable, "-m", "venv", clone / ".venv"], check=True)
    packages = Path(sysconfig.get_path("purelib", vars={"base": clone / ".venv"}))
    # An old setuptools that comes with a new environment would hide the version that the build needs.
    subprocess.run([clone / ".venv/bin/pip", "uninstall", "--quiet", "--yes", "setuptools"], check=True)
    (packages / "dependencies.pth").write_text("\n".join(path for path in sys.path if path.endswith("-packages")))
    return clone


@pytest.fixture
def new_shell(tmp_path: Path) -> dict[str, str]:
    """The environment of a shell that has `python3`, but no activated virtual environment."""
    programs = tmp_path / "bin"
    programs.mkdir()
    (programs / "python3").symlink_to(Path(sys.executable).resolve())
    path = [entry for entry in os.environ["PATH"].split(os.pathsep) if not Path(entry, "rashomon").exists()]
    # With PYTHONDONTWRITEBYTECODE, every command and every replica would compile the clone's modules again.
    dropped = re.compile("MAKE|PYTHONPATH|PYTHONDONTWRITEBYTECODE|VIRTUAL_ENV")
    inherited = {name: value for name, value in os.environ.items() if not dropped.match(name)}
    offline = {
        "PIP_NO_INDEX": "1",
        "PIP_NO_BUILD_ISOLATION": "0",
        "PIP_DISABLE_PIP_VERSION_CHECK": "1",
    }  # 0 turns it off
    return {**inherited, **offline, "PATH": os.pathsep.join([str(programs), *path])}


@pytest.mark.parametrize("page", [ROOT / "README.md", DOCS / "tutorial/install.md"], ids=["README", "tutorial"])
def test_the_commands_work_and_print_what_the_pages_show(page: Path, clone: Path, new_shell: dict[str, str]) -> None:
    text = page.read_text("utf-8")
    assert "" not in re.findall(r"^```(\w*).*?^```$", text, re.DOTALL | re.MULTILINE), "a block needs a language"
    # CI itself runs `make test` in a clean checkout. Here it is only expanded, since it would run the test suite again.
    # test_faults_by_hand.py runs the README's commands in containers.
    steps = [
        replace(step, commands=without_docker(step.commands).replace("make test", "make --dry-run test"))
        for step in steps_of(text)
    ]
    assert len(steps) >= 4
    results = execute(steps, clone, new_shell)
    problems = [result.problem for result in results if result.problem]
    assert not problems, "\n\n".join(problems)
    # Other commands with expected output may show a violation, but the demo has to succeed.
    assert not [result.output for result in results if "make demo" in result.step.commands and result.exit_code]
