"""The programs that run inside the runner container. They import little, to start quickly.

    python -m rashomon.harness.runner.agent wait       the container's main process, which exits when the runner is idle
    python -m rashomon.harness.runner.agent relay      one call of `calls.py`, whose messages are on standard input and output
    python -m rashomon.harness.runner.agent call FD    executes the call in the file FD, and stores its outcome there

A message is a pickled pair. The relay receives `request`, followed by `interrupt`, `size` and `input`. It
sends `started`, output for the descriptors 1 and 2, and finally `ended`.
"""

from __future__ import annotations

import os
import pickle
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
from typing import IO, Any, NoReturn, TypedDict

from rashomon.harness.in_runner import FACTS

STATE = "/var/lib/rashomon"
"""The mount point of a volume that serves as TMPDIR. A directory that is shared with a Mac cannot hold Unix sockets."""
SOCKET = "/var/run/docker.sock"
CAPABILITIES = ("SYS_ADMIN", "NET_ADMIN", "NET_BIND_SERVICE")
IDLE_SECONDS = 15.0
_POLL_SECONDS = 0.05


class CallRequest(TypedDict):
    call: bytes
    """A pickled function with its arguments."""
    runner: str
    environment: dict[str, str]
    directory: str
    umask: int
    user: tuple[int, int, list[int]]
    """The IDs of the user, the user's group, and further groups."""
    owners: dict[str, int]
    """The owner of each mounted path, as the user's machine sees it."""
    time_zone: bytes
    terminals: list[int]
    """The standard descriptors that are terminals."""
    size: tuple[int, int]
    has_one_output: bool
    """Whether standard output and standard error are the same file, in which case their order matters."""


def send(stream: IO[bytes], kind: str | int, content: Any = None) -> None:
    stream.write(pickle.dumps((kind, content)))
    stream.flush()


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
    request: CallRequest = pickle.load(sys.stdin.buffer)[1]
    send(sys.stdout.buffer, "started")
    ours, theirs = dict[int, int](), dict[int, int]()
    for number in (1, 2, 0):
        if (number == 2 and request["has_one_output"]) or (number == 0 and {0, 1} <= {*request["terminals"]}):
            ours[number], theirs[number] = ours[1], theirs[1]
        elif number and number in request["terminals"]:
            ours[number], theirs[number] = os.openpty()
            tty.setraw(theirs[number])  # the user's terminal converts the line endings
            termios.tcsetwinsize(ours[number], request["size"])
        else:
            ours[number], theirs[number] = os.pipe()[:: 1 if number else -1]
    with tempfile.TemporaryFile(buffering=0) as file:
        file.write(request["call"])
        prefix, environment = _prepare_user(request)
        process = subprocess.Popen(
            [*prefix, sys.executable, "-P", "-m", __spec__.name, "call", str(file.fileno())],
            stdin=theirs[0],
            stdout=theirs[1],
            stderr=theirs[2],
            env=environment,
            cwd=request["directory"],
            umask=request["umask"],
            pass_fds=[file.fileno()],
            start_new_session=True,
        )
        threading.Thread(target=_obey, args=(process, ours), daemon=True).start()
        numbers = {ours[2]: 2, ours[1]: 1}
        with suppress(BrokenPipeError):  # the user's command was killed, and `_obey` kills the process
            while True:
                has_ended = process.poll() is not None
                ready = select.select(list(numbers), [], [], 0 if has_ended else _POLL_SECONDS)[0]
                for descriptor in ready:
                    send(sys.stdout.buffer, numbers[descriptor], os.read(descriptor, 65536))
                if has_ended and not ready:
                    break
            file.seek(len(request["call"]))
            send(sys.stdout.buffer, "ended", (process.returncode, file.read()))
    process.kill()
    os._exit(0)  # an orderly exit would wait for the thread that reads standard input


def _prepare_user(request: CallRequest) -> tuple[list[str], dict[str, str]]:
    """Return a command prefix that switches to the user's IDs and keeps the capabilities, and the user's environment.

    An engine that shows other owners than the user's machine, as rootless engines and Docker Desktop do, maps root to the user.
    """
    is_mapped = any(Path(path).stat().st_uid != owner for path, owner in request["owners"].items())
    user, group, groups = (0, 0, []) if is_mapped else request["user"]
    state = Path(STATE, request["runner"].rpartition("-")[2])
    # The image's other variables, such as PYTHON_VERSION, would override those of the project's `.env`.
    own = {name: os.environ[name] for name in ("PATH", FACTS)}
    own |= {"TMPDIR": str(state), "DOCKER_CONFIG": str(state / "docker")}
    environment = {"HOME": str(state), **own, **request["environment"]}
    for directory in (state, Path(request["directory"])):
        if not directory.exists():
            directory.mkdir(parents=True, exist_ok=True)
            os.chown(directory, user, group)
    home = Path(environment["HOME"])
    if not any(map(home.is_relative_to, request["owners"])):  # then it is a directory of the container
        home.mkdir(parents=True, exist_ok=True)
        os.chown(home, user, group)
    if all(entry.pw_uid != user for entry in pwd.getpwall()):
        with Path("/etc/passwd").open("a", encoding="utf-8") as users:
            users.write(f"{environment.get('USER', 'user')}:x:{user}:{group}::{environment['HOME']}:/bin/sh\n")
    if request["time_zone"]:
        (zone := Path(f"/etc/localtime.{os.getpid()}")).write_bytes(request["time_zone"])
        zone.replace("/etc/localtime")
    if user == 0:
        return [], environment
    with suppress(OSError):
        Path("/dev/net/tun").chmod(0o666)  # the container's own node, which has the mode of the engine's
    kept = ",".join(f"+{name.lower()}" for name in CAPABILITIES)
    others = ",".join(map(str, {Path(SOCKET).stat().st_gid, *groups}))
    ids = f"--reuid={user}", f"--regid={group}", f"--groups={others}"
    return ["setpriv", *ids, f"--inh-caps={kept}", f"--ambient-caps={kept}"], environment


def _obey(process: subprocess.Popen[bytes], ours: dict[int, int]) -> None:
    """Handle the messages of the user's command. If that is killed, kill the process too, whose guard then cleans up."""
    with suppress(EOFError, pickle.UnpicklingError):
        while True:
            kind, content = pickle.load(sys.stdin.buffer)
            with suppress(OSError):  # the process may have ended
                if kind == "interrupt":
                    os.killpg(process.pid, signal.SIGINT)
                elif kind == "size":
                    for terminal in filter(os.isatty, ours.values()):
                        termios.tcsetwinsize(terminal, content)
                    os.killpg(process.pid, signal.SIGWINCH)
                elif content:
                    os.write(ours[0], content)
                elif not os.isatty(ours[0]):
                    os.close(ours[0])
    process.kill()


def call(descriptor: int) -> None:
    """Execute the call in a file, and append its result or its exception."""
    os.set_inheritable(descriptor, False)
    with os.fdopen(descriptor, "r+b") as file:
        file.seek(0)
        outcome: tuple[Any, BaseException | None]
        try:
            outcome = pickle.loads(file.read())(), None
        except BaseException as error:
            outcome = None, error
        pickle.dump(outcome, file)


if __name__ == "__main__":
    if sys.argv[1] == "wait":
        wait_until_idle()
    elif sys.argv[1] == "relay":
        relay()
    else:
        call(int(sys.argv[2]))
