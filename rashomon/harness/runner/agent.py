"""The programs that run inside the runner container. They import little, to start quickly.

python -m rashomon.harness.runner.agent wait       the container's main process, which exits when the runner is idle
python -m rashomon.harness.runner.agent relay      one call of `calls.py`, whose messages are on standard input and output
python -m rashomon.harness.runner.agent call FD    executes the call in the file FD, and stores its outcome there
"""

from __future__ import annotations

import json
import os
import pwd
import select
import signal
import subprocess
import sys
import tempfile
import termios
import threading
import time
import tty
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, NoReturn

from rashomon.harness.in_runner import FACTS
from rashomon.harness.runner.codec import Codec
from rashomon.harness.runner.messages import STDERR, STDIN, STDOUT, CallRequest, MessageKind, User, read_messages, send

STATE = "/var/lib/rashomon"
"""The mount point of a volume that serves as TMPDIR. A directory that is shared with a Mac cannot hold Unix sockets."""
SOCKET = "/var/run/docker.sock"
CAPABILITIES = ("SYS_ADMIN", "NET_ADMIN", "NET_BIND_SERVICE", "DAC_OVERRIDE", "SYS_CHROOT")
"""The last two let a client have private files: to mount an overlay, and to enter its mount namespace."""
IDLE_SECONDS = 15.0
_POLL_SECONDS = 0.05


class _Channel(NamedTuple):
    """The two descriptors of a pipe or a pseudo-terminal."""

    relay_end: int
    process_end: int


def wait_until_idle() -> None:
    """Return when there has been no other process for a while. Guards and clusters of `rashomon up` are processes too."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # as PID 1, reap all orphans
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    last_use = time.monotonic()
    while True:
        if sum(path.name.isdecimal() for path in Path("/proc").iterdir()) > 1:
            last_use = time.monotonic()
        elif time.monotonic() > last_use + IDLE_SECONDS:
            return
        time.sleep(0.5)


def relay() -> NoReturn:
    """Execute one call in a process with the user's IDs, and relay its input, output and outcome."""
    _, content = next(read_messages(sys.stdin.buffer))
    request: CallRequest = Codec(CallRequest).decode(content)
    send(sys.stdout.buffer, MessageKind.STARTED)
    channels = _open_channels(request)
    user = _user_in_runner(request)
    environment = _environment(request)
    _prepare_container(request, user, environment)
    with tempfile.TemporaryFile(buffering=0) as file:
        file.write(request.call)
        process = subprocess.Popen(
            [*_switch_to(user), sys.executable, "-P", "-m", __spec__.name, "call", str(file.fileno())],
            stdin=channels[STDIN].process_end,
            stdout=channels[STDOUT].process_end,
            stderr=channels[STDERR].process_end,
            env=environment,
            cwd=request.directory,
            umask=request.umask,
            pass_fds=[file.fileno()],
            start_new_session=True,
        )
        threading.Thread(target=_handle_messages, args=(process, channels), daemon=True).start()
        with suppress(BrokenPipeError):  # the user's command was killed
            _forward_output(process, channels)
            file.seek(len(request.call))
            send(sys.stdout.buffer, MessageKind.OUTCOME, file.read())
            send(sys.stdout.buffer, MessageKind.ENDED, str(process.returncode).encode())
    process.kill()
    os._exit(0)  # an orderly exit would wait for the thread that reads standard input


def _open_channels(request: CallRequest) -> dict[int, _Channel]:
    """Return a channel for each standard descriptor. It is a terminal if the user's descriptor is a terminal."""
    stdout = _open_output(request, STDOUT)
    stderr = stdout if request.has_one_output else _open_output(request, STDERR)
    if request.is_interactive:
        stdin = stdout
    else:
        read_end, write_end = os.pipe()
        stdin = _Channel(relay_end=write_end, process_end=read_end)
    return {STDIN: stdin, STDOUT: stdout, STDERR: stderr}


def _open_output(request: CallRequest, descriptor: int) -> _Channel:
    if descriptor not in request.terminals:
        read_end, write_end = os.pipe()
        return _Channel(relay_end=read_end, process_end=write_end)
    controller, terminal = os.openpty()
    tty.setraw(terminal)  # the user's terminal converts the line endings
    termios.tcsetwinsize(controller, request.size)
    return _Channel(relay_end=controller, process_end=terminal)


def _forward_output(process: subprocess.Popen[bytes], channels: dict[int, _Channel]) -> None:
    """Send the output of the process until it has ended. A shared channel counts as standard output."""
    kind_by_descriptor = {
        channels[STDERR].relay_end: MessageKind.STDERR,
        channels[STDOUT].relay_end: MessageKind.STDOUT,
    }
    while True:
        has_ended = process.poll() is not None
        ready, _, _ = select.select(list(kind_by_descriptor), [], [], 0 if has_ended else _POLL_SECONDS)
        for descriptor in ready:
            send(sys.stdout.buffer, kind_by_descriptor[descriptor], os.read(descriptor, 65536))
        if has_ended and not ready:
            return


def _user_in_runner(request: CallRequest) -> User:
    """Return the IDs with which new files belong to the user.

    An engine that shows other owners than the user's machine, as rootless engines and Docker Desktop do, maps root to the user.
    """
    is_mapped = any(Path(path).stat().st_uid != owner for path, owner in request.owners.items())
    return User(uid=0, gid=0, groups=[]) if is_mapped else request.user


def _environment(request: CallRequest) -> dict[str, str]:
    """Return the call's variables. Most of the image's, such as PYTHON_VERSION, would override the project's `.env`."""
    state = Path(STATE, request.runner.rpartition("-")[2])
    return {
        "HOME": str(state),
        "TMPDIR": str(state),
        "DOCKER_CONFIG": str(state / "docker"),
        "PATH": os.environ["PATH"],
        FACTS: os.environ[FACTS],
        **request.environment,
    }


def _prepare_container(request: CallRequest, user: User, environment: dict[str, str]) -> None:
    """Give the user directories, an account, the host's time zone, and access to the TUN device."""
    for directory in (Path(environment["TMPDIR"]), Path(request.directory)):
        if not directory.exists():
            directory.mkdir(parents=True, exist_ok=True)
            os.chown(directory, user.uid, user.gid)
    home = Path(environment["HOME"])
    is_home_mounted = any(home.is_relative_to(path) for path in request.owners)
    if not is_home_mounted:
        home.mkdir(parents=True, exist_ok=True)
        os.chown(home, user.uid, user.gid)
    if all(entry.pw_uid != user.uid for entry in pwd.getpwall()):
        with Path("/etc/passwd").open("a", encoding="utf-8") as accounts:
            accounts.write(f"{environment.get('USER', 'user')}:x:{user.uid}:{user.gid}::{home}:/bin/sh\n")
    if request.time_zone:
        draft = Path(f"/etc/localtime.{os.getpid()}")
        draft.write_bytes(request.time_zone)
        draft.replace("/etc/localtime")
    if user.uid != 0:
        with suppress(OSError):
            Path("/dev/net/tun").chmod(0o666)  # the container's own node, which has the mode of the engine's


def _switch_to(user: User) -> list[str]:
    """Return a command prefix that switches to the user's IDs, and keeps the capabilities and access to the engine."""
    if user.uid == 0:
        return []
    capabilities = ",".join(f"+{name.lower()}" for name in CAPABILITIES)
    groups = {Path(SOCKET).stat().st_gid, *user.groups}
    return [
        "setpriv",
        f"--reuid={user.uid}",
        f"--regid={user.gid}",
        f"--groups={','.join(map(str, groups))}",
        f"--inh-caps={capabilities}",
        f"--ambient-caps={capabilities}",
    ]


def _handle_messages(process: subprocess.Popen[bytes], channels: dict[int, _Channel]) -> None:
    """Handle the messages of the user's command. If that is killed, kill the process too, whose guard then cleans up."""
    stdin = channels[STDIN].relay_end
    terminals = [channel.relay_end for channel in channels.values() if os.isatty(channel.relay_end)]
    for kind, content in read_messages(sys.stdin.buffer):
        with suppress(OSError):  # the process may have ended
            if kind is MessageKind.INTERRUPT:
                os.killpg(process.pid, signal.SIGINT)
            elif kind is MessageKind.RESIZE:
                for terminal in terminals:
                    termios.tcsetwinsize(terminal, json.loads(content))
                os.killpg(process.pid, signal.SIGWINCH)
            elif kind is MessageKind.INPUT and content:
                os.write(stdin, content)
            elif kind is MessageKind.INPUT and stdin not in terminals:
                os.close(stdin)
    process.kill()


def call(descriptor: int) -> None:
    """Execute the call in a file, and append its outcome."""
    from rashomon.harness.runner.invocation import execute_call

    os.set_inheritable(descriptor, False)
    with os.fdopen(descriptor, "r+b") as file:
        file.seek(0)
        outcome = execute_call(file.read())
        file.write(outcome)


if __name__ == "__main__":
    if sys.argv[1] == "wait":
        wait_until_idle()
    elif sys.argv[1] == "relay":
        relay()
    else:
        call(int(sys.argv[2]))
