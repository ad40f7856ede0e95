"""The wheel has one top-level package, and works outside this repository next to unrelated packages."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

import pytest

from rashomon.harness.runs import checked_clients
from tests.support import ROOT
from tests.support.manual import STORE_DESCRIPTION, STORE_PROGRAM, example
from tests.support.wired import require_networks

pytestmark = [pytest.mark.slow, pytest.mark.one_setup]


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build(tmp_path_factory.mktemp("source"), links=True)


def build(directory: Path, links: bool) -> Path:
    """Build a wheel from the files that git tracks, so that a stale `build/` directory cannot add files to it.

    Without `links`, each symbolic link is a text file that contains its target, as in a Windows checkout or a ZIP
    archive.
    """
    source = directory / "source"
    listed = subprocess.run(["git", "ls-files"], cwd=ROOT, capture_output=True, text=True, check=True).stdout
    for name in listed.splitlines():
        if (ROOT / name).is_symlink() and not links:
            (source / name).write_text(str((ROOT / name).readlink()))
        elif (ROOT / name).exists():
            (source / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, source / name, follow_symlinks=False)
    pip("wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", directory, source)
    (built,) = directory.glob("*.whl")
    return built


@pytest.fixture(scope="module", params=["wheel", "git"])
def site(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory for PYTHONPATH with the installed package, and with unrelated packages named like our directories.

    The package is installed from the wheel or from a git address.
    """
    directory = tmp_path_factory.mktemp("site")
    package = request.getfixturevalue("wheel") if request.param == "wheel" else f"git+{ROOT.as_uri()}"
    pip("install", "--no-deps", "--no-build-isolation", "--target", directory, package)
    for name in ("node", "faults", "harness"):
        (directory / name).mkdir()
        (directory / name / "__init__.py").write_text("OWNER = 'somebody else'\n")
    return directory


def pip(*arguments: str | Path) -> None:
    command = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check", *map(str, arguments)]
    subprocess.run(command, check=True, timeout=200)


def run(site: Path, directory: Path, *command: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "PYTHONPATH": str(site), "TMPDIR": str(directory), "COLUMNS": "200"}
    return subprocess.run(
        [sys.executable, *command],
        cwd=directory,
        env=environment,
        capture_output=True,
        text=True,
        timeout=200,
        check=False,
    )


def test_the_only_top_level_package_is_rashomon(wheel: Path) -> None:
    names = zipfile.ZipFile(wheel).namelist()
    assert {name.split("/")[0] for name in names if ".dist-info/" not in name} == {"rashomon"}
    assert {"rashomon/py.typed", "rashomon/node/__main__.py", "rashomon/campaigns/quickstart.yaml"} <= set(names)
    assert "rashomon/harness/runs/client_check.yaml" in names


@pytest.mark.long
def test_a_copy_without_links_gives_the_same_wheel(wheel: Path, tmp_path: Path) -> None:
    assert contents(build(tmp_path, links=False)) == contents(wheel)


def contents(wheel: Path) -> dict[str, int]:
    """Return the checksum of each file in the wheel."""
    return {file.filename: file.CRC for file in zipfile.ZipFile(wheel).infolist()}


def test_a_builtin_campaign_runs_by_its_name_next_to_packages_called_like_our_directories(
    site: Path, tmp_path: Path
) -> None:
    listed = run(site, tmp_path, "-m", "rashomon", "list", "campaigns")
    assert "quickstart" in listed.stdout, listed.stderr
    # The run is too short to reach a verdict on every machine. It is enough that clients got responses.
    done = run(site, tmp_path, "-m", "rashomon", "run", "quickstart", "--only", "multi-paxos", "--duration", "3")
    assert done.returncode in (0, 2), done.stdout + done.stderr
    results = json.loads((tmp_path / "results" / "latest" / "results.json").read_text("utf-8"))
    assert results["error"] is None
    assert results["operations"]["ok"] > 0
    assert "somebody else" in run(site, tmp_path, "-c", "import node; print(node.OWNER, node.__file__)").stdout


RUN_OURS = """\
import rashomon

results = rashomon.run("ours.yaml", seed=7)
results.assert_as_expected()
print(results.runs[0].verdict, results.runs[0].findings, results.runs[0].report)
"""
OURS = """
systems: store.yaml
replicas: 2
duration_seconds: 4
minimum_operations: 10
clients: {rate_per_second: 30, concurrency: 4}
workloads: {register: {read: 10, write: 4}}
faults: {partition: {shape: isolate, target: n2, at_seconds: [1], for_seconds: 2}}
"""


@pytest.mark.long
@pytest.mark.parametrize("site", ["wheel"], indirect=True)
def test_the_plugin_and_the_api_fail_on_a_broken_service_and_pass_on_the_fixed_one(
    site: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    require_networks()
    program = STORE_PROGRAM
    program = program.replace("backlog.put(key)", "pass")  # without replication, n2's local reads are always stale
    (tmp_path / "store.py").write_text(program)
    (tmp_path / "store.yaml").write_text(STORE_DESCRIPTION.replace("python3", sys.executable))
    (tmp_path / "ours.yaml").write_text(OURS)
    (tmp_path / "test_faults.py").write_text(example("how-to/use-in-ci.md", "test_faults.py"))
    (tmp_path / "run_ours.py").write_text(RUN_OURS)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    checked_clients.mark_passed(str(tmp_path / "store.yaml"))  # other tests perform this long check

    broken = run(site, tmp_path, "-m", "pytest", "-W", "error", "--rashomon-no-skip")
    assert broken.returncode == 1 and "violation (expected: valid)" in broken.stdout, broken.stdout + broken.stderr
    (tmp_path / "store.py").write_text(program.replace('os.environ.get("READ_FROM")', '"primary"'))
    fixed = run(site, tmp_path, "run_ours.py")
    assert fixed.stdout.startswith("valid [] ") and fixed.stderr == "", fixed.stdout + fixed.stderr
    assert Path(fixed.stdout.split(maxsplit=2)[2].strip()).is_file()
