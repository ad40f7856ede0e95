"""Tries a replica's line a second time, on other files, to find out whether a restart would start the same server.

A restart reuses the variables of earlier lines, but evaluates the replica's own line again. With `./kv --data $(mktemp -d)`, it
would start an empty store, which looks like a lost write.
"""

from __future__ import annotations

import re
import secrets
import shutil
import sys
from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters import replica_processes
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.executables.listening_ports import read_listeners
from rashomon.harness.clusters.networks.wire_process import EXECUTABLES_DIRECTORY
from rashomon.harness.clusters.private_views.views import STEPS
from rashomon.harness.systems.place import Programs
from rashomon.harness.systems.start_lines.scripts import LineScript
from rashomon.secrets.redact import redact
from rashomon.start_lines.network import SharedLocalhost
from rashomon.start_lines.servers import ListeningProcess, find_server

_CHANGING_VALUE_ADVICE = (
    "set that value on a separate line before this one, such as `DATA=$(mktemp -d)`, and use `$DATA` here"
)
_EXTRA_SECONDS = 5.0
"""How much longer than the first start a command may take in an experiment. Without a network, it may wait for another
replica in vain.
"""
_COMPUTED_VALUE = re.compile(r"\$\((?!\()|`|\$\{?\$|RANDOM|SECONDS|EPOCHREALTIME|BASHPID")
"""Matches everything that bash can expand differently in the same state."""
_DEFINITION = re.compile(r"^(\S+) \(\) \n\{ \n.*?^\}|^alias (?:-- )?([^=]+)=[^\n]*", re.MULTILINE | re.DOTALL)
"""Matches a function or an alias as bash prints it."""


@dataclass(frozen=True)
class OfflineStarts:
    """Runs commands in the place of a replica. They have no network, so that the other replicas never see them."""

    children: Children
    network: SharedLocalhost
    replica: str
    ports: Collection[int]
    first_start_seconds: float

    def run(self, programs: Programs) -> ListeningProcess | None:
        """Run programs until they end or listen. Returns the server that they have started, or None."""
        name = f"experiment-{self.replica}"
        offline = [sys.executable, "-IS", str(EXECUTABLES_DIRECTORY / "offline.py"), *programs.commands["line"]]
        command = self.network.enter(self.replica, replace(programs, commands={"line": offline}))
        child = self.children.spawn(name, command, programs.environment, is_supervised=True)

        def server() -> ListeningProcess | None:
            newest = replica_processes.descendants(child.pid)[-1:]
            inodes = {
                listener.inode for pid in newest for listener in read_listeners(pid) if listener.port in self.ports
            }
            return find_server(child.pid, inodes) if inodes else None

        try:
            seconds = self.first_start_seconds + _EXTRA_SECONDS
            wait_until(lambda: child.poll() is not None or server(), seconds, poll_seconds=0.05)
            return server()
        finally:
            self.children.kill(name)
            self.children.log_path(name).unlink()

    def require_same_values(
        self,
        script: LineScript,
        text: str,
        server: ListeningProcess | None,
        programs_in: Callable[[Path], Programs],
        name_of_line: str,
    ) -> None:
        """Raise `ClusterError` if a restart with the line `text` would start another server than `server`."""
        if server and (change := self._changing_value(script, text, server, programs_in)):
            raise ClusterError(
                f"{name_of_line} gives its server {redact(change)} at each start, so a restart would not be the same "
                f"replica: {_CHANGING_VALUE_ADVICE}",
                replica=self.replica,
            )

    def _changing_value(
        self, script: LineScript, text: str, server: ListeningProcess, programs_in: Callable[[Path], Programs]
    ) -> str:
        """Return what differs if the line `text`, which has started `server`, is evaluated again, or an empty string."""
        state = script.earlier_state()
        state_text = state.read_text("utf-8", "replace") if state else ""
        is_computed = bool(_COMPUTED_VALUE.search(_with_definitions(text, state_text)))
        created = self._created_directories(self.replica)
        command_line = " ".join([server.directory, *server.arguments])
        unexplained = {path for path in created if path.name in command_line and path.name not in text + state_text}
        if not (is_computed or unexplained):  # a launcher may have chosen such a directory
            return ""
        copy = f"{self.replica}-copy-{secrets.token_hex(4)}"
        try:
            again = self.run(programs_in(self.children.directory / copy))
            created_again = self._created_directories(copy)
        finally:
            shutil.rmtree(self.children.directory / copy, ignore_errors=True)
        if new := created_again - created:
            parents = {path.parent for path in (created if is_computed else unexplained) - created_again}
            if moved := sorted(path for path in new if path.parent in parents):
                return f"a new directory such as {moved[0]}"
        return server.difference_from(again) if again and is_computed else ""

    def _created_directories(self, name: str) -> set[Path]:
        """Return the outermost directories that a view has in addition to those of the machine and of the steps."""
        layer, steps = self.children.directory / name, self.children.directory / STEPS
        paths = {Path("/", path.relative_to(layer)) for path in layer.rglob("*/")}
        new = {path for path in paths if not (path.is_dir() or Path(f"{steps}{path}").is_dir())}
        return {path for path in new if path.parent not in new}


def _with_definitions(text: str, state: str) -> str:
    """Return a line, followed by the functions and aliases that it names, directly or through others."""
    definitions = {match[1] or match[2]: match[0] for match in _DEFINITION.finditer(state)}
    while named := definitions.keys() & set(re.findall(r"[\w.:-]+", text)):
        text += "".join(f"\n{definitions.pop(name)}" for name in named)
    return text
