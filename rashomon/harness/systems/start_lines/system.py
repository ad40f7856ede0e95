"""An external system whose description has `start`."""

from __future__ import annotations

import errno
import os
import re
import shutil
import socket
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from rashomon.common.errors import BadInput
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.own_errors import hint_for_private_files
from rashomon.harness.systems.place import Environment, Place, Programs
from rashomon.harness.systems.replica_kinds import ReplicaKind
from rashomon.harness.systems.start_lines.commands import commands_of
from rashomon.harness.systems.start_lines.env_file import read_env_file
from rashomon.harness.systems.start_lines.lines import StartLine, latest_start_of, replica_lines
from rashomon.harness.systems.start_lines.scripts import LineScript, line_programs, with_later_commands
from rashomon.harness.systems.traits import SystemTraits

_NOT_FOUND = 127
_USER_ERROR = re.compile(r"\b(run|running) (\w+ )?as root\b|\broot\W? (user|privileges|execution)\b|\bchown: ")


class StartLinesSystem(ExternalSystem):
    """A system whose replicas are start lines."""

    @property
    def traits(self) -> SystemTraits:
        return super().traits._replace(membership_requirements="a description with `run` instead of `start`")

    @property
    def project(self) -> Path:
        """The directory in which the lines run."""
        return self.path.parent

    @property
    def supports_single_replica(self) -> bool:
        return self.replicas == 1

    @property
    def client_variables(self) -> Environment:
        aliases = f"localhost 127.0.0.1 0.0.0.0 [::1] [::] {socket.gethostname()}"
        return {**super().client_variables, "REPLICA_ALIASES": aliases}

    def detached_cluster(self, kind: str | None, replicas: int | None) -> tuple[str, int]:
        if replicas is not None and (problem := self._problem_of_count(replicas)):
            raise BadInput(problem)
        return super().detached_cluster(kind, replicas)

    def problem_of_case(self, case: RunSpec) -> str | None:
        return self._problem_of_count(case.replicas) or super().problem_of_case(case)

    def _problem_of_count(self, replicas: int) -> str | None:
        if replicas == self.replicas:
            return None
        return f"{self.path.name} has start commands for {self.replicas} replicas, not {replicas}: change its `start`"

    def _kind_of(self, replica: str) -> ReplicaKind:
        return ReplicaKind(run=self.line_of(replica).run)

    def line_of(self, replica: str) -> StartLine:
        return self.description.start[replica_lines(self.description.start)[replica]]

    def programs_at(self, place: Place) -> Programs:
        """Return how to start a replica once the set-up is complete."""
        index = latest_start_of(self.description.start, place.replica)
        return self.programs_in_place_of(place.replica, self.description.start[index].run, place.folder)

    def programs_of(self, command: list[str], changes: Path) -> Programs:
        """Return how to run the command of a line. It gets no variable such as `$REPLICAS`, which its program might read."""
        return line_programs(command, self.project, changes, self._line_variables())

    def programs_in_place_of(self, replica: str, text: str, changes: Path) -> Programs:
        """Return how to run a script in the shell with which a replica's line has begun."""
        index = latest_start_of(self.description.start, replica)
        script = LineScript(changes.parent, index)
        command = script.command(text, self.description.start[index].is_background)
        earlier = [self.description.start[number].run for number in script.lines_behind_state(self.project)]
        return replace(
            self.programs_of(command, changes),
            has_open_input=self.description.open_input,
            own_lines="\n".join([*earlier, with_later_commands(text)]),
        )

    def programs_after_start(self, place: Place, command: str = "", primary: str = "") -> Programs:
        """Return how to run `after_each_start` or another command for a replica, as if it were the last step."""
        variables = [f"ME={place.replica}", f"START={place.start}", *self._port_variables(place.replica, "PORT")]
        if primary:
            variables += [f"PRIMARY={primary}", *self._port_variables(primary, "PRIMARY_PORT")]
        text = f"{' '.join(variables)}\n{command or self.description.after_each_start}"
        return self.programs_of(
            LineScript(place.folder.parent, len(self.description.start)).command(text), place.shared
        )

    def _port_variables(self, replica: str, name: str) -> list[str]:
        ports = enumerate(self.line_of(replica).ports, 1)
        return [f"{name}{number if number > 1 else ''}={port}" for number, port in ports]

    def _line_variables(self) -> dict[str, str]:
        name = self.description.env_file
        return {**(read_env_file(self.project / name) if name else {}), **self.option_variables}

    def hint_for_death(self, place: Place, exit_code: int | None, reason: str) -> str:
        return hint_for_failed_line(self.project, exit_code, reason)

    def hint_for_silence(self, replica: str, ports: Sequence[int]) -> str:
        if "ConnectionRefusedError" not in self.last_error or not ports:
            return ""
        return f"; {replica} listens on port {' and '.join(map(str, ports))}"


def as_own_user(command: str, output: str, lines: Sequence[StartLine]) -> str | None:
    """Return a failed command with the user's own ID, if it or one of the `lines` has refused the root of a user namespace.

    The tools of such a server may log in under the name of their user.
    """
    if os.geteuid() == 0 or len(commands_of(command)) > 1 or re.match(r"\w+=|(exec|unshare|chown)\b", command):
        return None
    prefix = f"unshare --map-user={os.geteuid()} --map-group={os.getegid()} "
    is_needed = _USER_ERROR.search(output) or any(line.run.startswith(prefix) for line in lines)
    is_program = not StartLine(run=command).is_shell_setting
    return prefix + command if is_needed and is_program and shutil.which("unshare") else None


def hint_for_failed_line(project: Path, exit_code: int | None, output: str) -> str:
    """Return advice to append to the error message for a line that has failed, or an empty string."""
    if exit_code == _NOT_FOUND:
        return f"; build or install the program first. The lines run in {project}"
    if hint := hint_for_private_files(output):
        return hint
    if re.search(os.strerror(errno.EADDRINUSE), output, re.IGNORECASE):
        return "; the lines share `localhost`, so give each replica its own ports"
    if os.geteuid() != 0 and _USER_ERROR.search(output):
        return "; the lines run as root of a user namespace, which has no other users: use `run` with `user` instead"
    return ""
