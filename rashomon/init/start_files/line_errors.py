"""Words the errors of a trial, each with the file and the number of its line."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

from rashomon.common.text import shorten
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.children import Children
from rashomon.harness.systems.death import last_output_of
from rashomon.harness.systems.start_lines.system import hint_for_failed_line
from rashomon.init.start_files.procfile import PastedLine
from rashomon.secrets.redact import redact

REDIRECTION = re.compile(r"""(?<![<>])>>?\s*(?!&)[^\s;&|'"]+""")


def abridged(command: str) -> str:
    return shorten(" ".join(redact(command).split()), 60)


@dataclass(frozen=True)
class LineErrors:
    file: Path
    project: Path
    children: Children

    def fail(self, replica: str, pasted: PastedLine, problem: str) -> NoReturn:
        raise ClusterError(f"{self.describe(pasted)} {problem}", replica=replica)

    def fail_after_exit(self, replica: str, pasted: PastedLine, advice: str = "") -> NoReturn:
        child = self.children.get(replica)
        assert child is not None
        hint = self.hint(replica, child.returncode)
        output = self.output(replica)
        if not (output or hint):
            redirection = REDIRECTION.search(pasted.command)
            hint = f"; remove `{redirection[0]}` to see why" if redirection else advice
        self.fail(replica, pasted, f"exited with code {child.returncode}{output}{hint}")

    def hint(self, replica: str, exit_code: int) -> str:
        return hint_for_failed_line(self.project, exit_code, self.children.end_of_log(replica))

    def output(self, replica: str) -> str:
        output = last_output_of(self.children.end_of_log(replica), 3)
        return f" ({shorten(output, 900)})" if output else ""

    def describe(self, pasted: PastedLine) -> str:
        return f"{self.file}:{pasted.number}: `{abridged(pasted.command)}`"
