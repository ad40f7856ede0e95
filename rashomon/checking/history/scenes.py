"""What the generated scenes of an isolation level have shown, as runs and `rashomon isolation` store it."""

from __future__ import annotations

import textwrap
from dataclasses import dataclass, field
from typing import Final

from rashomon.common.text import counted, join_names

SCENES: Final = "scenes"
"""The `f` of the harness's event whose field `report` is a `SceneReport`."""
SCENE_SECONDS: Final = "scene_seconds"
SCENE_CAUSE: Final = "a scene with "
"""How the cause of each finding of a scene begins."""
NO_ORDER: Final = "no order"
_MIN_COLUMN_WIDTH = 18


@dataclass(frozen=True)
class SceneLine:
    """A statement of a scene."""

    column: int
    statement: str
    result: str


@dataclass(frozen=True)
class SceneProof:
    """A shrunk scene whose results the required level does not allow."""

    level: str
    """The SQL level of its transactions."""
    anomaly: str
    needs: list[str]
    """The kinds of statement that no plain read or upsert could replace, the most specific first. Otherwise those two."""
    setup: list[str]
    sessions: list[str]
    """The heading of each column."""
    lines: list[SceneLine]
    reasons: list[str]
    """The rows at the end, and why no order of the transactions explains the results."""
    recurrences: int
    repeats: int
    script: str

    @property
    def cause(self) -> str:
        return f"{SCENE_CAUSE}`{self.needs[0]}` at {self.level}"

    @property
    def headline(self) -> str:
        statements = join_names([f"`{kind}`" for kind in self.needs])
        anomaly = "results that no order explains" if self.anomaly == NO_ORDER else f"a {self.anomaly}"
        return f"At {self.level}, an interleaving with {statements} shows {anomaly}."

    @property
    def recurrence(self) -> str:
        return (
            f"The interleaving showed the violation again in {self.recurrences} of {counted(self.repeats, 'repeat')}."
        )

    @property
    def file_name(self) -> str:
        return f"{self.level} {self.needs[0]}.sql".replace(" ", "-")

    def as_columns(self, width: int = 110) -> list[str]:
        """Return the setup, and then the statements and their results in one column for each session."""
        column_width = max(_MIN_COLUMN_WIDTH, width // len(self.sessions))
        text = [*self.setup, "", "".join(session.ljust(column_width) for session in self.sessions).rstrip()]
        for line in self.lines:
            wrapped = textwrap.wrap(line.statement, column_width - 2, subsequent_indent="  ")
            wrapped += textwrap.wrap(line.result, column_width - 2, initial_indent="  -- ", subsequent_indent="  -- ")
            text += [" " * (line.column * column_width) + part for part in wrapped]
        return text


@dataclass
class SceneReport:
    """The scenes of one SQL level."""

    level: str
    required: str
    scenes: int = 0
    conclusive: int = 0
    """The number of scenes in which at least two transactions committed."""
    seconds: float = 0.0
    unsupported: dict[str, str] = field(default_factory=dict)
    """The kinds of statement that the database rejects, each with its error."""
    proofs: list[SceneProof] = field(default_factory=list)
    error: str = ""
    """The error that ended the scenes early."""

    @property
    def doubt(self) -> str:
        """Why the scenes prove nothing if they have no violation, or an empty string."""
        return self.error or ("" if self.conclusive else "no interleaving had two committed transactions")

    @property
    def sentence(self) -> str:
        scenes = f"{counted(self.scenes, 'generated interleaving')} in {self.seconds:.0f} s"
        violations = counted(len(self.proofs), "violation") if self.proofs else "no violation"
        parts = [f"At {self.level}, which must be {self.required}, {scenes} showed {violations}."]
        parts += [f"The database rejects `{kind}`: {error}." for kind, error in self.unsupported.items()]
        return " ".join([*parts, f"The test is incomplete: {self.doubt}."] if self.doubt else parts)
