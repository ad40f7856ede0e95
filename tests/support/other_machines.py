"""Imitates a machine that forbids user namespaces, and a Docker engine in a virtual machine. Nothing changes for other
processes.

    python -m tests.support.other_machines COMMAND...     runs a command that cannot create user namespaces
"""

from __future__ import annotations

import ctypes
import errno
import os
import platform
import struct
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

_UNSHARE = {"x86_64": 272, "aarch64": 97}
_CLONE_NEWUSER = 0x10000000
_START_SECONDS = 120

# The new root has the machine's programs, but neither its temporary files nor its home directories. $1 is the engine's
# directory, and $2 is the file system whose programs are used.
_ENGINE = """
mount --make-rprivate /
root=$1/root; mount --bind $root $root; cd $root
mkdir -p dev etc old proc run sys tmp usr var/lib .$1/share .$1/socket
for name in bin sbin lib lib64; do ln -sfn usr/$name $name; done
ln -sfn /run var/run
[ ! -d $2/etc/alternatives ] || cp -a $2/etc/alternatives etc/
printf 'root:x:0:0::/:/bin/sh\\n' >etc/passwd; printf 'root:x:0:\\n' >etc/group; : >etc/hosts; : >etc/resolv.conf
mount --bind -o ro $2/usr usr
mount -t proc proc proc; mount -t sysfs sysfs sys; mount -t tmpfs tmpfs run
for path in /dev /sys/fs/cgroup $1/share $1/socket; do mount --rbind $path .$path; done
ip link set lo up
pivot_root . old; cd /; hash -r; umount --lazy /old; mount --make-rshared /
env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin \
    dockerd --host unix://$1/socket/docker.sock --group 65534 --cgroup-parent=/rashomon-test &
read -r _ || kill $!
wait
"""


def without_user_namespaces() -> list[str]:
    """Return a command prefix under which user namespaces cannot be created, as for ordinary users of Ubuntu 24.04."""
    return [sys.executable, "-I", __file__]


@contextmanager
def isolated_engine(
    directory: Path, images: Sequence[str] = (), programs: Path = Path("/")
) -> Iterator[dict[str, str]]:
    """Start an engine with its own root directory, network and process IDs, and yield the variables that select it.

    The engine shares only `directory / "share"` with this machine, and starts with copies of these images. The group
    `nogroup` may use it. This needs root. The engine stops if this process dies.
    """
    for name in ("root", "share", "socket"):
        (directory / name).mkdir(parents=True, exist_ok=True)
    variables = {"DOCKER_HOST": f"unix://{directory}/socket/docker.sock"}
    docker, log = ["docker", "--host", variables["DOCKER_HOST"]], directory / "engine.log"
    command = [
        "unshare",
        "--net",
        "--pid",
        "--fork",
        "--mount",
        "--uts",
        "--ipc",
        "--kill-child",
        "sh",
        "-euc",
        _ENGINE,
    ]
    with (
        log.open("wb") as output,
        subprocess.Popen(
            [*command, "sh", directory, programs], stdin=subprocess.PIPE, stdout=output, stderr=output
        ) as engine,
    ):
        deadline = time.monotonic() + _START_SECONDS
        while subprocess.run([*docker, "version"], capture_output=True, check=False).returncode:
            assert engine.poll() is None and time.monotonic() < deadline, log.read_text("utf-8")
            time.sleep(0.2)
        if images:
            with subprocess.Popen(["docker", "save", *images], stdout=subprocess.PIPE) as saving:
                subprocess.run([*docker, "load", "--quiet"], stdin=saving.stdout, capture_output=True, check=True)
        yield variables


def _forbid_user_namespaces() -> None:
    """Install a seccomp filter that makes `unshare(CLONE_NEWUSER)` fail."""
    load, jump_if_equal, jump_if_set, finish = 0x20, 0x15, 0x45, 0x06
    instructions = [
        (load, 0, 0, 0),  # the number of the system call
        (jump_if_equal, 0, 3, _UNSHARE[platform.machine()]),
        (load, 0, 0, 16),  # its first argument
        (jump_if_set, 0, 1, _CLONE_NEWUSER),
        (finish, 0, 0, 0x00050000 | errno.EPERM),
        (finish, 0, 0, 0x7FFF0000),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *parts) for parts in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    libc, no_new_privileges, set_seccomp = ctypes.CDLL(None), 38, 22
    assert libc.prctl(no_new_privileges, 1, 0, 0, 0) == 0 and libc.prctl(set_seccomp, 2, program, 0, 0) == 0


if __name__ == "__main__":
    _forbid_user_namespaces()
    os.execvp(sys.argv[1], sys.argv[1:])
