"""Imitates other platforms for a command and its subprocesses. Nothing changes for the rest of the machine."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

_ARM64 = """
import platform

platform.machine = lambda: "aarch64"
"""
_MACOS = r"""
import ctypes, os, platform, re, resource, select, selectors, signal, socket, sys, sysconfig, time, types

sysconfig.get_config_vars()  # these are stored under the name of the real platform
sys.platform = "darwin"
platform.system, platform.machine, platform.release = lambda: "Darwin", lambda: "arm64", lambda: "24.6.0"
sys.modules["_scproxy"] = types.SimpleNamespace(
    _get_proxies=dict, _get_proxy_settings=lambda: {"exclude_simple": False}
)
selectors.DefaultSelector = selectors.PollSelector
del selectors.EpollSelector
for module, linux_only in (
    (os, "fdatasync|pipe2|splice|unshare|setns|getrandom|copy_file_range|[gs]etres[ug]id|waitid|posix_f.*|.*xattr"),
    (os, "sched_[gs]et.*|pidfd_open|memfd_create|eventfd.*|(CLONE|MFD|EFD)_.*|O_(PATH|TMPFILE|DIRECT|NOATIME)|P_PIDFD"),
    (select, "epoll|EPOLL.*|POLLRDHUP"),
    (signal, "SIG(RTMIN|RTMAX|PWR|POLL|CLD|STKFLT)|pidfd_send_signal|sigwaitinfo|sigtimedwait"),
    (socket, "AF_(NETLINK|PACKET)|SOCK_(CLOEXEC|NONBLOCK)|SO_(PEERCRED|PASSCRED|BINDTODEVICE|MARK)|MSG_MORE"),
    (socket, "TCP_(KEEPIDLE|INFO|QUICKACK|USER_TIMEOUT|CORK)"),
    (time, "CLOCK_(BOOTTIME|TAI)|pthread_getcpuclockid"),
    (resource, "prlimit|RUSAGE_THREAD"),
):
    for name in filter(re.compile(linux_only).fullmatch, dir(module)):
        delattr(module, name)
"""
_WITHOUT_PROC = 'mount -t tmpfs -o ro none /proc && exec "$@"'
_PS = """#!/bin/sh
# The `ps` of macOS works without /proc. That of Linux gets it back, in a mount namespace of its own.
exec unshare --mount sh -c '{python} -ISc "import ctypes; ctypes.CDLL(None).umount(b\\"/proc\\")" && exec {ps} "$@"' ps "$@"
"""


def like_arm64(directory: Path) -> list[str]:
    """Return a command prefix under which Python reports Linux on arm64."""
    return ["env", _customize_python(directory / "like-arm64", _ARM64)]


def like_macos(directory: Path) -> list[str]:
    """Return a command prefix under which Python reports macOS and lacks the names that only Linux has, and /proc is
    empty. There is no Docker engine. Skips the test on a machine that allows no mount namespace.
    """
    private = ["unshare", "--mount", *["--map-root-user"] * (os.getuid() != 0), "sh", "-c", _WITHOUT_PROC, "sh"]
    if sys.platform != "linux" or subprocess.run([*private, "true"], capture_output=True, check=False).returncode:
        assert not os.environ.get("CI"), "CI has to allow mount namespaces"
        pytest.skip("needs mount namespaces: the test hides /proc")
    variable = _customize_python(directory := directory / "like-macos", _MACOS)
    (directory / "ps").write_text(_PS.format(python=sys.executable, ps=shutil.which("ps")))
    (directory / "ps").chmod(0o755)
    no_engine = f"DOCKER_HOST=unix://{directory}/none"
    return [*private, "env", variable, f"PATH={directory}:{os.environ['PATH']}", no_engine]


def _customize_python(directory: Path, program: str) -> str:
    """Return the variable that makes every Python run `program` when it starts."""
    directory.mkdir(exist_ok=True)
    (directory / "sitecustomize.py").write_text(program)
    return f"PYTHONPATH={directory}"
