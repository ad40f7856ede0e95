"""The environment variables and the private directories with which a simulated machine runs its programs."""

from __future__ import annotations

import os
import pwd
import re
import site
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from rashomon.common.files import PACKAGE_DIRECTORY
from rashomon.harness.sources import files_of_system
from rashomon.harness.systems.external import ExternalSystem
from rashomon.simulation.virtual_time.environment import repeatable_environment
from rashomon.simulation.virtual_time.program import VIRTUAL_DIRECTORY

_RUNTIME_SETTING = re.compile(
    r"PATH|CLASSPATH|GO(DEBUG|GC|MAXPROCS|MEMLIMIT|TRACEBACK)|PYTHON(PATH|HOME|OPTIMIZE|WARNINGS)|.*LOG(_?LEVEL)?|DEBUG"
    r"|(LD|JAVA|JDK|NODE|RUST|RUBY|GEM|DOTNET|ERL|GRPC)_.*"
)
_PRIVATE_DIRECTORIES = ("/tmp", "/var/tmp", "/dev/shm")
_SHELL_SPECIAL = re.compile(r"[\s*?\[]")
_NAME_SERVICES = "passwd: files\ngroup: files\nhosts: files\nservices: files\nprotocols: files\n"


def inherited_variables(system: ExternalSystem) -> dict[str, str]:
    """Return the variables that the programs get from the caller: those of runtimes, and those that the system's files name.

    Any other variable would move the programs' stacks, so that a run would not repeat in another shell.
    """
    text = "".join(path.read_text("utf-8", "replace") for path in files_of_system(system.path))
    named = set(re.findall(r"\w+", text)) | ({"HOME"} if "~/" in text else set())
    inherited = {name: value for name, value in os.environ.items() if name in named or _RUNTIME_SETTING.fullmatch(name)}
    for name in ("TMPDIR", "TMP", "TEMP", "HOSTNAME", *(("HOME",) if system.description.users else ())):
        inherited.pop(name, None)
    if site.ENABLE_USER_SITE and Path(site.getusersitepackages()).is_dir():
        inherited["PYTHONUSERBASE"] = site.getuserbase()
    fixed = {"HOME": os.fsdecode(VIRTUAL_DIRECTORY), "LANG": "C.UTF-8", "TZ": "UTC"}
    return repeatable_environment({**fixed, **inherited})


def needed_paths(system: ExternalSystem, variables: Mapping[str, str]) -> list[Path]:
    """Return the real files in temporary directories that programs need, although these directories are private."""
    here = system.path.parent
    paths = [here, PACKAGE_DIRECTORY, Path(sys.prefix), Path(system.client_command[0]), *system.uploaded_files()]
    for text in (*variables.values(), *system.option_variables.values()):
        paths += (Path(part) for part in text.split(os.pathsep) if part.startswith("/") and os.access(part, os.F_OK))
    if str(here) in _PRIVATE_DIRECTORIES:
        paths += here.iterdir()
    return sorted(set(_top_entries([*paths, *map(Path.resolve, paths)])))


def _top_entries(paths: Iterable[Path]) -> Iterator[Path]:
    for path in paths:
        for private in _PRIVATE_DIRECTORIES:
            if path.is_relative_to(private) and path != Path(private):
                yield Path(private, path.relative_to(private).parts[0])


def shell_safe_mounts(system: ExternalSystem) -> dict[str, Path]:
    """Return other names for the directories of `$HERE` and `$PYTHON`, if scripts could not use theirs without quotes."""
    python = Path(system.client_command[0])
    directories = {"/rashomon-python": python.parent.parent, "/rashomon-here": system.path.parent}
    return {name: path for name, path in directories.items() if _SHELL_SPECIAL.search(str(path))}


def password_file(users: Iterable[str], home: str) -> str:
    """Return the text of /etc/passwd, in which root and `users` have the home directory `home`.

    The JVM and other runtimes ignore `$HOME`, and look for settings in the directory that this file names. In the real
    directory, the result would depend on the permissions of the user who started the run.
    """
    lines = Path("/etc/passwd").read_text("utf-8", "replace").splitlines()
    for name in (*users, "root"):
        with suppress(KeyError):
            user_id = pwd.getpwnam(name).pw_uid
            others = (line for line in lines if not line.startswith(f"{name}:"))
            lines = [f"{name}:x:{user_id}:{user_id}::{home}:/bin/sh", *others]
    return "".join(f"{line}\n" for line in lines)


def make_private_files(root: Path, name: str, names_by_address: Mapping[str, str], accounts: str) -> dict[str, Path]:
    """Create a machine's temporary directories and its files for looking up names below `root`. Returns their mounts."""
    hosts = "127.0.0.1 localhost\n" + "".join(f"{address} {host}\n" for address, host in names_by_address.items())
    files = {"hosts": hosts, "hostname": f"{name}\n", "nsswitch.conf": _NAME_SERVICES, "passwd": accounts}
    files |= dict.fromkeys(("resolv.conf", "host.conf", "gai.conf", "shadow", "gshadow"), "")
    mounts = {path: root / path[1:] for path in (*_PRIVATE_DIRECTORIES, *(f"/etc/{file}" for file in files))}
    for directory in (*_PRIVATE_DIRECTORIES, "/etc"):
        (root / directory[1:]).mkdir(parents=True, exist_ok=True)
    for file, text in files.items():
        mounts[f"/etc/{file}"].write_bytes(os.fsencode(text))
    for path in (root, *root.rglob("*")):
        path.chmod(0o755 if path.is_dir() else 0o644)  # regardless of the caller's umask
    return mounts
