"""Runs and supervises the programs of one network member (a replica or the clients) inside its network namespace.

    the harness --- this process --- its child, PID 1 of a PID namespace --- the programs and their descendants

No process can leave a PID namespace, not even a daemon, and the kernel kills all its processes when PID 1 exits. PID 1
dies with this process, which is in turn stopped by the harness or its guard. A replica with several programs is
therefore killed, paused and resumed as a unit, and leaves no process behind.

    SIGTERM     kill all programs, and exit once they have exited
    SIGTSTP     pause all programs, and then this process
    SIGCONT     resume the programs
    SIGUSR1     (to PID 1) the programs are shutting down, so wait for all of them to exit, and for SIGUSR2
    SIGUSR2     (to PID 1) the servers below the programs have exited, so the remaining processes do not matter

This file runs as a script and imports only the standard library and its neighbors. Its argument is a JSON object with these
keys:

    network         the pid of `wire.py`
    namespace       the descriptor of the member's network namespace in `wire.py`
    hosts           the file that the programs see as `/etc/hosts`, which also gives their host name. An `nsswitch.conf`
                    in the same directory gives this file priority over DNS
    folder          the working directory
    user            the user that runs the programs; empty for the current user. Another user may be unable to enter
                    the parents of the working directory, so the working directory is mounted on /mnt
    prepare         a shell script that initializes the working directory. It runs if the harness has created the marker
                    file `PREPARING`, which is removed when the script has succeeded
    run             the command of each program, by name. The member is down as soon as any program exits
    temporary       the directory that the programs see as `/tmp`. They also get a private `/dev/shm`, which is discarded
                    when they exit. If empty, they use the machine's `/tmp` and `/dev/shm`
    variables       the names of the environment variables that were set for the programs. Other variables are inherited
                    from the caller, and `suitable_environment` adapts them
    interactive     whether the program is attached to this process's standard input and terminal
    open_input      whether any other program gets an empty pipe as its standard input, instead of `/dev/null`
    view            if not null, the programs get this private view of all files; see `private_files.py`
    shared_view     if not null, the pid of a process whose view the programs share
    files           the descriptors that the programs inherit
    daemons         whether the member stays up, after its program has succeeded, until its last process exits
"""

from __future__ import annotations

import ctypes
import fcntl
import json
import os
import pwd
import re
import select
import shutil
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Callable, Mapping
from contextlib import ExitStack, nullcontext, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

if TYPE_CHECKING or __package__:
    from rashomon.harness.clusters.executables import private_files, process_numbers, shared_mounts
else:
    sys.path.append(str(Path(__file__).parent))
    import private_files
    import process_numbers
    import shared_mounts

_CLONE_NEWNS, _CLONE_NEWUTS, _CLONE_NEWIPC, _CLONE_NEWUSER = 0x00020000, 0x04000000, 0x08000000, 0x10000000
_CLONE_NEWPID, _CLONE_NEWNET = 0x20000000, 0x40000000
_MS_BIND, _MS_REC, _MS_PRIVATE = 0x1000, 0x4000, 0x40000
_PR_SET_PDEATHSIG = 1
_SIOCGIFADDR = 0x8915
_SIGNALS = {signal.SIGTERM, signal.SIGTSTP, signal.SIGCONT, signal.SIGCHLD, signal.SIGUSR1, signal.SIGUSR2}
_DISMISSALS = (signal.SIGHUP, signal.SIGPIPE, signal.SIGTERM, signal.SIGUSR1)
"""The signals that end the workers of a program that has succeeded, such as Erlang's resolver."""
PREPARE_FAILED = 70
"""The exit code if the script `prepare` fails."""
PREPARING = "{}.unfinished"
"""Given a working directory, the path of the file that exists until `prepare` has succeeded there."""
PREPARED_ELSEWHERE = "{}.prepared"
"""Given a working directory, the path of the file that says that `prepare` has succeeded and left the directory empty."""
CANNOT_START = 127
"""The exit code if a program cannot be started. Shells use the same code."""

WEB_PROXY = re.compile("(http|https|ftp|all|socks|ws|wss|grpc)_proxy", re.IGNORECASE)
"""Matches the names of environment variables that configure a web proxy."""
_TEMPORARY = ("TMPDIR", "TMP", "TEMP", "TEMPDIR")
_SESSION_VARIABLE = re.compile("XDG_.*|DBUS_SESSION_BUS_ADDRESS")
"""Matches the names of variables that refer to directories and sockets of the login session, which other users cannot
open.
"""
_NAME_CACHE = "/var/run/nscd"
"""The socket directory of the name service cache (nscd). glibc queries this cache first, and the cache does not know `n1`."""
_ACCESSIBLE_DIRECTORY = "/tmp/rashomon-{}"
"""The path at which `$HERE` or `$SHARED` is mounted if the user that runs the programs cannot access its real path."""
_SHELL_SAFE_LINK = "/tmp/rashomon-{}"
"""The path of a symbolic link that stands in for a directory whose real path contains spaces or wildcards."""
_SHELL_SPECIAL = re.compile(r"[\s*?[]")
"""Matches the characters that a shell splits on or expands in an unquoted variable."""
_JAVA_OPTIONS = ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS")
_JAVA_PROXY = re.compile(r"""(["']?)-D(?:(?:https?|ftp)\.proxy|socksProxy)Host=[^\s"']*\1""")

_libc = ctypes.CDLL(None, use_errno=True)


def _check(result: int, action: str) -> None:
    if result:
        code = ctypes.get_errno()
        raise OSError(code, f"{action}: {os.strerror(code)}")


def enter(network: int, namespace: int) -> None:
    """Enter a network namespace of `wire.py`. An unprivileged process first enters the user namespace that owns it."""
    with ExitStack() as files:
        network_file = files.enter_context(Path(f"/proc/{network}/fd/{namespace}").open())
        if os.geteuid() != 0 and not Path(f"/proc/{network}/ns/user").samefile("/proc/self/ns/user"):
            user_file = files.enter_context(Path(f"/proc/{network}/ns/user").open())
            _check(_libc.setns(user_file.fileno(), _CLONE_NEWUSER), "cannot enter the user namespace")
        _check(_libc.setns(network_file.fileno(), _CLONE_NEWNET), "cannot enter the network namespace")


def isolate(config: Mapping[str, Any]) -> None:
    """Put future child processes in a new PID namespace, and give them the mounts of their member.

    The children also get private shared memory, because segments left by killed programs would leak, and replicas could
    interfere through them. The children get their own host name too, because the machine's name cannot be resolved
    inside the namespace. Programs with a view keep that name, since they assume that they share the machine.
    """
    view = config["view"]
    files = view["changes"] if view else config["temporary"]
    joining = shared_mounts.joining_mounts(Path(files), config["user"]) if files else nullcontext(False)
    with joining as has_joined:
        if config["shared_view"] and not has_joined:
            with Path(f"/proc/{config['shared_view']}/ns/mnt").open() as mounts:
                _check(_libc.setns(mounts.fileno(), _CLONE_NEWNS), "cannot enter the private files")
            private_files.refresh(Path(os.environ.get("HERE", "/")))
        namespaces = _CLONE_NEWNS | _CLONE_NEWPID | _CLONE_NEWUTS | (0 if has_joined else _CLONE_NEWIPC)
        _check(_libc.unshare(namespaces), "cannot create a PID namespace")
        _check(_libc.mount(None, b"/", None, _MS_REC | _MS_PRIVATE, None), "cannot make mounts private")
        if not has_joined:
            _mount_all(config["hosts"], config["folder"] if config["user"] else None, config["temporary"], view)
        elif view:
            private_files.mount_scratch(view)
    if not view and (name := _name_of_member(config["hosts"])):
        socket.sethostname(name)


def _mount_all(hosts: str, directory_on_mnt: str | None, temporary: str, view: Mapping[str, Any] | None) -> None:
    """Mount `hosts` on `/etc/hosts`. `directory_on_mnt` is mounted on `/mnt` and `temporary` on `/tmp`, if they are given."""
    if view:
        private_files.mount_view(view)
    _check(_libc.mount(hosts.encode(), b"/etc/hosts", None, _MS_BIND, None), "cannot replace /etc/hosts")
    order = Path(hosts).with_name("nsswitch.conf")
    if order.exists():  # systems without this file, such as Alpine, read /etc/hosts first anyway
        _check(_libc.mount(bytes(order), b"/etc/nsswitch.conf", None, _MS_BIND, None), "cannot replace nsswitch.conf")
    if Path(_NAME_CACHE).exists():
        _check(_libc.mount(b"tmpfs", _NAME_CACHE.encode(), b"tmpfs", 0, None), f"cannot hide {_NAME_CACHE}")
    if directory_on_mnt is not None:
        _check(
            _libc.mount(directory_on_mnt.encode(), b"/mnt", None, _MS_BIND, None), "cannot mount the directory on /mnt"
        )
    if temporary:
        _check(_libc.mount(b"tmpfs", b"/dev/shm", b"tmpfs", 0, b"mode=1777"), "cannot mount /dev/shm")
        _mount_on_tmp(Path(temporary))


def _name_of_member(hosts: str) -> str | None:
    """Return the host name that the file `hosts` gives for this network namespace's address, or None if it has no entry."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        interface = fcntl.ioctl(control, _SIOCGIFADDR, struct.pack("40s", b"eth0"))  # a `struct ifreq` of <linux/if.h>
    address = socket.inet_ntoa(interface[20:24])
    lines = map(str.split, Path(hosts).read_text("utf-8", "replace").splitlines())
    return next((line[1] for line in lines if line[:1] == [address]), None)


def suitable_environment(caller: Mapping[str, str], config: Mapping[str, Any]) -> dict[str, str]:
    """Return the programs' environment: the caller's environment, without the settings that do not work inside the
    network namespace.

    Web proxy settings are cleared, because the namespace cannot reach a web proxy. Listing the replicas in `no_proxy`
    would not be enough, since they also use IP addresses, and not every program accepts an address range there.

    Variables that scripts might use are emptied instead of removed, because `sh -u` fails on an unset variable.
    """
    environment = {**caller, "HOSTNAME": socket.gethostname()}
    for name, value in caller.items():
        if name in config["variables"]:
            environment[name] = value
        elif WEB_PROXY.fullmatch(name):
            environment[name] = ""
        elif name in _JAVA_OPTIONS:
            environment[name] = _JAVA_PROXY.sub("", value)
        elif name in _TEMPORARY and config["temporary"]:
            # Replicas would share any other directory, and another user might not be able to write to it.
            environment[name] = "/tmp"
        elif name == "NOTIFY_SOCKET" or (config["user"] and _SESSION_VARIABLE.fullmatch(name)):
            del environment[name]
    if config.get("view"):  # the program that `go run` links is not the replica's data
        environment["GOTMPDIR"] = f"{config['view']['work']}/{private_files.SCRATCH}"
    if config.get("view") or config.get("shared_view"):
        # Without this variable, `mysqld_safe` concludes from the read-only `/` that it is not root.
        environment.setdefault("USER", "root")
    if config["user"]:
        environment |= {"HOME": "/mnt", "USER": config["user"], "LOGNAME": config["user"]}
    return environment


def _mount_on_tmp(directory: Path) -> None:
    """Mount `directory` on `/tmp`, and keep the files and directories that are currently in `/tmp` visible there.

    Replicas would collide in a shared `/tmp`. Many programs create a socket there, or a file named after their pid, and
    pids repeat across PID namespaces.
    """
    directory.chmod(0o1777)
    for entry in os.scandir("/tmp"):
        if entry.name.startswith("hsperfdata_"):  # where Java names files after process ids
            continue
        mount_point = directory / entry.name
        with suppress(OSError):  # the entry has been deleted, or is unreadable
            if entry.is_symlink():
                mount_point.symlink_to(Path(entry).readlink())
                continue
            if entry.is_dir():
                mount_point.mkdir(exist_ok=True)
            elif entry.is_file():
                mount_point.touch()
            else:  # a socket of another program
                continue
            _libc.mount(entry.path.encode(), str(mount_point).encode(), None, _MS_BIND | _MS_REC, None)
    _check(_libc.mount(str(directory).encode(), b"/tmp", None, _MS_BIND | _MS_REC, None), "cannot mount /tmp")


def supervise(init_pid: int, lifeline: int) -> NoReturn:
    """Forward signals to PID 1 of the namespace, and exit when it exits. PID 1 confirms each pause on the pipe `lifeline`."""
    while True:
        match signal.sigwait(_SIGNALS):
            case signal.SIGTERM:
                os.kill(init_pid, signal.SIGKILL)
                os.waitpid(init_pid, 0)  # returns when every process in the namespace has exited
                signal.pthread_sigmask(signal.SIG_UNBLOCK, _SIGNALS)
                os.kill(os.getpid(), signal.SIGKILL)
            case signal.SIGTSTP:
                os.kill(init_pid, signal.SIGTSTP)
                os.read(lifeline, 1)
                os.kill(os.getpid(), signal.SIGSTOP)
            case signal.SIGCONT:
                os.kill(init_pid, signal.SIGCONT)
            case signal.SIGCHLD:
                pid, status = os.waitpid(init_pid, os.WNOHANG)
                if pid:
                    os._exit(_exit_code(status))


def _exit_code(status: int) -> int:
    code = os.waitstatus_to_exitcode(status)
    return code if code >= 0 else 128 - code


def run_programs(config: dict[str, Any], lifeline: int, last_id: int) -> NoReturn:
    """Act as PID 1 of the namespace: start the programs with IDs above `last_id`, and exit as soon as any of them exits."""
    # Some containers do not allow this mount, but most programs work without it.
    _libc.mount(b"proc", b"/proc", b"proc", 0, None)
    process_numbers.continue_after(last_id, Path(config["hosts"]).parent)
    programs = _MemberPrograms(config)
    programs.prepare()
    programs.start()
    programs.handle_signals(lifeline)


class _MemberPrograms:
    """The programs of one network member, as the children of PID 1."""

    def __init__(self, config: dict[str, Any]) -> None:
        self._config = config
        self._switch_user = _user_switch(config["user"])
        self._directory = "/mnt" if config["user"] else config["folder"]
        self._environment = suitable_environment(os.environ, config)
        if config["user"] and config["temporary"]:
            for name in {"HERE", "SHARED"} & {*config["variables"]}:
                mount_point = _ACCESSIBLE_DIRECTORY.format(name.lower())
                self._environment[name] = _accessible_path(self._environment[name], mount_point, self._switch_user)
        if config["temporary"]:
            self._environment |= _shell_safe_paths(self._environment)
        # Garbage collection would reap the processes, and lose their exit codes.
        self._processes: list[subprocess.Popen[bytes]] = []
        self._name_by_pid: dict[int, str] = {}
        self._stopping_pids: set[int] = set()
        self._awaits_servers = False
        self._final_code: int | None = None
        """The exit code of the program that has ended the member."""
        self._last_failure = 0
        """With `daemons`, the exit code of the last process that has failed."""

    def prepare(self) -> None:
        """Run the script `prepare`, unless it has already succeeded in the working directory."""
        unfinished = Path(PREPARING.format(self._config["folder"]))
        if not self._config["prepare"] or not unfinished.exists():
            return
        _empty(Path(self._directory))  # a kill during an earlier `prepare` may have left partial files
        _, status = os.waitpid(self._spawn(["sh", "-euc", self._config["prepare"]]), 0)
        if status:
            print(f"`prepare` ended with exit code {_exit_code(status)}", file=sys.stderr, flush=True)
            os._exit(PREPARE_FAILED)
        if not any(Path(self._directory).iterdir()):
            Path(PREPARED_ELSEWHERE.format(self._config["folder"])).touch()
        unfinished.unlink()

    def start(self) -> None:
        _libc.syncfs(-1)  # fails, but tells an undo log that the mounts are complete, and the programs begin
        for name, command in self._config["run"].items():
            self._name_by_pid[self._spawn(command)] = name

    def _spawn(self, command: list[str]) -> int:
        no_input = subprocess.PIPE if self._config.get("open_input") else subprocess.DEVNULL
        try:
            process = subprocess.Popen(
                command,
                cwd=self._directory,
                env=self._environment,
                stdin=None if self._config["interactive"] else no_input,
                start_new_session=not self._config["interactive"],
                preexec_fn=self._switch_user,
                pass_fds=self._config.get("files", ()),
            )
        except OSError as error:
            print(f"{command[0]} cannot be started: {error.strerror}", file=sys.stderr, flush=True)
            os._exit(CANNOT_START)
        self._processes.append(process)
        return process.pid

    def handle_signals(self, lifeline: int) -> NoReturn:
        while True:
            match signal.sigwait(_SIGNALS):
                case signal.SIGUSR1:
                    self._stopping_pids = self._stopping_pids or set(self._name_by_pid)
                    self._awaits_servers = True
                case signal.SIGUSR2:
                    self._awaits_servers = False
                    self._exit_if_ended()
                case signal.SIGTSTP:
                    _signal_all(signal.SIGSTOP)
                    _stop_each_thread()
                    os.write(lifeline, b".")
                case signal.SIGCONT:
                    _signal_all(signal.SIGCONT)
                case signal.SIGCHLD:
                    self._reap_children()

    def _reap_children(self) -> None:
        """Reap the children that have ended. Exit with the first program, or during a shutdown with the last program."""
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                os._exit(self._last_failure if self._final_code is None else self._final_code)
            if not pid:
                return
            code = _exit_code(status)
            if self._config["daemons"] and not (code and pid in self._name_by_pid):
                if code and code - 128 not in _DISMISSALS:
                    self._last_failure = code
            elif pid in self._name_by_pid:
                if len(self._name_by_pid) > 1:
                    print(f"{self._name_by_pid[pid]} ended: exit code {code}", file=sys.stderr, flush=True)
                self._stopping_pids.discard(pid)
                if not self._stopping_pids:
                    self._final_code = code
                    self._exit_if_ended()

    def _exit_if_ended(self) -> None:
        if self._final_code is not None and not self._awaits_servers:
            os._exit(self._final_code)


def _empty(directory: Path) -> None:
    for entry in directory.iterdir():
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()


def _signal_all(number: signal.Signals) -> None:
    """Send a signal to all other processes in this PID namespace."""
    with suppress(ProcessLookupError):
        os.kill(-1, number)


def _stop_each_thread() -> None:
    """Send SIGSTOP to each thread in this PID namespace, so that none of them executes any more of its program.

    A signal for a process goes to only one of its threads. The others continue until that thread is scheduled, which can take
    long on a busy machine.
    """
    if not hasattr(_libc, "tgkill"):  # before glibc 2.30
        return
    others = set(os.listdir("/proc")) - {"1"}  # noqa: PTH208 - under strace, even PID 1 would obey SIGSTOP
    for process in filter(str.isdigit, others):
        with suppress(OSError):  # the process has exited
            for thread in Path("/proc", process, "task").iterdir():
                _libc.tgkill(int(process), int(thread.name), signal.SIGSTOP)


def _user_switch(name: str) -> Callable[[], None]:
    """Return a `preexec_fn` that unblocks signals in a child and, if `name` is not empty, switches to that user."""
    try:
        wanted = pwd.getpwnam(name) if name else None
    except KeyError:
        sys.exit(f"this machine has no user {name}: install the package that creates this user, or change `user`")
    if wanted is not None and _has_all_users():
        os.chown("/mnt", wanted.pw_uid, wanted.pw_gid)
    groups = os.getgrouplist(name, wanted.pw_gid) if wanted else []

    def switch() -> None:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _SIGNALS)
        if wanted is None:
            return
        if _has_all_users():
            os.setgroups(groups)
            os.setgid(wanted.pw_gid)
            os.setuid(wanted.pw_uid)
            return
        # An unprivileged user cannot switch users, but can map its ID to another user's ID in a user namespace.
        try:
            _check(_libc.unshare(_CLONE_NEWUSER), "cannot create a user namespace")
            for file, text in (("uid_map", f"{wanted.pw_uid} 0 1"), ("gid_map", f"{wanted.pw_gid} 0 1")):
                Path(f"/proc/self/{file}").write_text(text, "ascii")
        except OSError as error:
            os.write(
                2, f"cannot run programs as the user {name} without root on this machine ({error.strerror})\n".encode()
            )
            os._exit(1)

    return switch


def _accessible_path(directory: str, mount_point: str, user: Callable[[], None]) -> str:
    """Return a path at which another user can access `directory`. If a parent such as `/root` blocks access,
    `directory` is mounted on `mount_point`. If that does not help either, the original path is returned.
    """

    def can_enter(path: str) -> bool:
        return subprocess.run(["test", "-x", path], preexec_fn=user, check=False).returncode == 0

    if can_enter(directory):
        return directory
    Path(mount_point).mkdir(exist_ok=True)
    _libc.mount(directory.encode(), mount_point.encode(), None, _MS_BIND, None)
    return mount_point if can_enter(mount_point) else directory


def _shell_safe_paths(environment: Mapping[str, str]) -> dict[str, str]:
    """Return replacements for `$HERE` and `$PYTHON` if their paths contain spaces or wildcards, because scripts use
    them unquoted.
    """
    replacements = {}
    # Link the whole virtual environment, so that Python still finds it.
    for name, above in (("HERE", 0), ("PYTHON", 2)):
        path = Path(environment.get(name, ""))
        if _SHELL_SPECIAL.search(str(path)) and len(path.parts) > above:
            parts = path.parts[len(path.parts) - above :]
            link = Path(_SHELL_SAFE_LINK.format(name.lower()))
            with suppress(FileExistsError):  # from an earlier start
                link.symlink_to(path.parents[above - 1] if above else path)
            replacements[name] = str(link.joinpath(*parts))
    return replacements


def _has_all_users() -> bool:
    return int(Path("/proc/self/uid_map").read_text("ascii").split()[2]) > 1


def main() -> None:
    config = json.loads(sys.argv[1])
    signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
    try:
        enter(config["network"], config["namespace"])
        isolate(config)
    except OSError as error:
        sys.exit(f"{error.strerror}")
    from_first, to_parent = os.pipe()
    from_parent, to_first = os.pipe()
    own_id = os.getpid()
    init_pid = os.fork()
    if init_pid:
        os.close(from_parent)
        os.close(to_parent)
        supervise(init_pid, from_first)
    os.close(to_first)
    _libc.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    if select.select([from_parent], [], [], 0)[0]:
        os._exit(1)  # the parent exited before PR_SET_PDEATHSIG took effect
    run_programs(config, to_parent, own_id)


if __name__ == "__main__":
    main()
