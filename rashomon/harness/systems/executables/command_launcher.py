"""Starts client programs as children of the clients' process, with one server on `localhost` or the files of an image.

Namespaces and the root directory belong to a thread, and its children inherit them. A launcher's thread therefore enters them
once, and starts all programs for one replica. This file imports only the standard library.
"""

from __future__ import annotations

import ctypes
import json
import os
import socket
import struct
import subprocess
import tempfile
import threading
from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

CLIENT_IMAGE = "RASHOMON_CLIENT_IMAGE"
"""The variable with the JSON of the image that has the program: its `root`, `directory` and `environment`."""
LOCALHOST = "127.0.0.1"
_CLONE_NEWNS = 0x00020000
_CLONE_NEWNET = 0x40000000
_MS_BIND_RECURSIVELY = 0x5000
_SIOCSIFFLAGS = 0x8914
_IFF_UP = 0x1
_CHUNK_BYTES = 2**16
_CONNECT_SECONDS = 10.0
_PLAIN_OUTPUT = {"TERM": "dumb", "NO_COLOR": "1", "RUST_BACKTRACE": "0", "PAGER": "cat", "PSQL_PAGER": ""}


class Relay(NamedTuple):
    """Lets some ports of `localhost` lead to one server."""

    ports: tuple[int, ...]
    server: tuple[str, int]


class Launcher:
    def __init__(self, directory: str, relay: Relay | None) -> None:
        """With a `relay`, programs can reach nothing else. Raises `OSError`."""
        self._thread = ThreadPoolExecutor(1)
        self._directory = directory
        self._environment = dict(os.environ)
        scratch = Path(tempfile.mkdtemp(prefix="commands-", dir=".")).resolve()
        for listener in self._thread.submit(_enter_empty_network, relay.ports).result() if relay else ():
            threading.Thread(target=_serve, args=(listener, relay), daemon=True).start()
        self._session_variables = {}
        if CLIENT_IMAGE in os.environ:
            image = json.loads(os.environ[CLIENT_IMAGE])
            self._thread.submit(_enter_image, image["root"], scratch).result()
            self._directory = image["directory"]
            self._environment = image["environment"]
        else:
            self._session_variables = {"HOME": _home_without_files(scratch)}

    def start(
        self, words: Sequence[str], variables: Mapping[str, str], is_session: bool, **streams: Any
    ) -> subprocess.Popen[bytes]:
        own = self._session_variables if is_session else {}
        environment = {**self._environment, **_PLAIN_OUTPUT, **own, **variables}
        settings: dict[str, Any] = {"cwd": self._directory, "env": environment, "start_new_session": True}
        return self._thread.submit(lambda: subprocess.Popen(words, **settings, **streams)).result()


_launchers: dict[Relay | None, Launcher] = {}
_creating = threading.Lock()


def launcher_for(directory: str, relay: Relay | None) -> Launcher:
    with _creating:
        if relay not in _launchers:
            _launchers[relay] = Launcher(directory, relay)
        return _launchers[relay]


def _home_without_files(directory: Path) -> str:
    """Return a home that has only links to the user's directories, so that a session's history is not added to the user's."""
    with suppress(OSError, RuntimeError):
        for entry in Path.home().iterdir():
            if entry.is_dir():
                (directory / entry.name).symlink_to(entry)
    return str(directory)


def _call(function: str, action: str, *arguments: Any) -> None:
    if getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments):
        code = ctypes.get_errno()
        raise OSError(code, f"cannot {action} ({os.strerror(code)})")


def _mount(source: str, target: Path, kind: str = "", options: str = "") -> None:
    flags = 0 if kind else _MS_BIND_RECURSIVELY
    _call(
        "mount", f"mount {source} for the image", source.encode(), bytes(target), kind.encode(), flags, options.encode()
    )


def _enter_image(files: str, scratch: Path) -> None:
    """Make an image's files the root directory of this thread. Changes stay in memory."""
    _call("unshare", "create a mount namespace", _CLONE_NEWNS)
    _mount("tmpfs", scratch, "tmpfs")
    os.chdir(scratch)  # the options of a mount cannot have every path
    Path("lower").symlink_to(files)
    for name in ("upper", "work", "root"):
        Path(name).mkdir()
    root = scratch / "root"
    _mount("overlay", root, "overlay", "lowerdir=lower,upperdir=upper,workdir=work")
    for name in ("dev", "proc", "etc/hosts"):
        _mount(f"/{name}", root / name)
    if (root / "dev/shm").is_dir():
        _mount("tmpfs", root / "dev/shm", "tmpfs")
    os.chroot(root)
    os.chdir("/")


def _enter_empty_network(ports: Collection[int]) -> list[socket.socket]:
    """Give this thread a network that has only `localhost`, and return a listener for each port."""
    _call("unshare", "create a network namespace", _CLONE_NEWNET)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        import fcntl  # unavailable on Windows, which also loads descriptions

        fcntl.ioctl(control, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))  # a `struct ifreq` of <linux/if.h>
    return [socket.create_server((LOCALHOST, port), backlog=256) for port in ports]


def _serve(listener: socket.socket, relay: Relay) -> None:
    while True:
        with suppress(OSError):
            threading.Thread(target=_forward, args=(listener.accept()[0], relay.server), daemon=True).start()


def _forward(program: socket.socket, address: tuple[str, int]) -> None:
    with program:
        try:
            server = socket.create_connection(address, _CONNECT_SECONDS)
        except OSError:
            _reset_on_close(program)
            return
        with server:
            server.settimeout(None)
            requests = threading.Thread(target=_copy, args=(program, server), daemon=True)
            requests.start()
            _copy(server, program)
            requests.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    try:
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(_CHUNK_BYTES):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        for connection in (source, target):
            with suppress(OSError):
                _reset_on_close(connection)
                connection.shutdown(socket.SHUT_RD)  # ends the other direction


def _reset_on_close(connection: socket.socket) -> None:
    """Pass on a failure as a reset, because a program may take an orderly end for an empty response."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
