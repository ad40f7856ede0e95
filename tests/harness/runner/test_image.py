"""The packages and versions that the runner's image installs."""

from __future__ import annotations

import subprocess

import pytest

from rashomon.harness.in_runner import INSTALL
from rashomon.harness.runner.container import _requirements
from rashomon.harness.runner.image import host_constraints, install_commands


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Makes a package appear to be installed on the host, and returns the directory of its metadata."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delenv(INSTALL, raising=False)

    def write_metadata(name, version, *requirements):
        directory = tmp_path / f"{name}-{version}.dist-info"
        directory.mkdir()
        lines = [f"Name: {name}", f"Version: {version}", *(f"Requires-Dist: {line}" for line in requirements)]
        (directory / "METADATA").write_text("\n".join(lines))
        return directory

    return write_metadata


def run_commands(packages, unavailable="nothing"):
    """Run the image's commands with a `pip` that prints its arguments, or fails if they contain `unavailable`."""
    pip = f'pip() {{ case "$*" in *{unavailable}*) return 1;; esac; echo "$*"; }}'
    script = "\n".join([pip, *install_commands(packages)])
    return subprocess.check_output(["sh", "-ec", script], text=True).splitlines()


def test_the_constraints_have_the_installed_direct_and_indirect_dependencies(install):
    install("rashomon", "1", "Direct>=1", 'absent; sys_platform == "win32"', 'pytest; extra == "dev"')
    install("direct", "1.5", "In_Direct[fast] (>=2)")
    install("in_direct", "2.5", "direct")
    assert host_constraints() == "direct==1.5\nin-direct==2.5\n"


def test_the_users_command_runs_before_the_hosts_versions_are_installed(install, monkeypatch):
    install("rashomon", "1", "direct>=1")
    monkeypatch.setenv(INSTALL, "echo compiler")
    assert run_commands(["driver==2"]) == [
        "compiler",
        "install --constraint /rashomon-python/constraints.txt direct>=1",
        "install driver==2",
    ]


@pytest.mark.parametrize(
    ("unavailable", "fallback"), [("--constraint", "install direct>=1"), ("==2", "install driver[binary]")]
)
def test_an_unavailable_version_is_replaced_with_a_warning(install, unavailable, fallback):
    install("rashomon", "1", "direct>=1")
    lines = run_commands(["driver[binary]==2", "other==3"], unavailable)
    assert lines[lines.index(fallback) - 1].startswith("warning: ")
    assert lines[-1] == "install other==3"


def test_an_unavailable_package_fails_the_build(install):
    with pytest.raises(subprocess.CalledProcessError):
        run_commands(["driver==2"], unavailable="driver")


@pytest.mark.long
@pytest.mark.parametrize(("installer", "expected"), [("conda\n", ["driver==2"]), ("pip\n", [])])
def test_a_package_from_a_directory_is_installed_only_if_conda_built_it(install, installer, expected):
    directory = install("driver", "2")
    (directory / "top_level.txt").write_text("DriverDb")
    (directory / "direct_url.json").write_text('{"url": "file:///build", "dir_info": {}}')
    (directory / "INSTALLER").write_text(installer)
    assert list(_requirements({"DriverDb"})) == expected
