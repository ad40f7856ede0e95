"""The key `accept` of a description or a campaign. `rashomon.harness.diagnosis.acceptance` applies it."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path
from typing import Annotated, Any, Literal

import yaml
from pydantic import ConfigDict, Field, TypeAdapter, ValidationError, model_serializer, model_validator

from rashomon.common.errors import BadInput
from rashomon.common.yaml_document import Document, read_yaml_text, validation_error
from rashomon.faults.traits import LossEvent
from rashomon.harness.spec.base import ExtensibleSpec, Spec

FilePattern = Annotated[str, Field(pattern=r"^[^/]*[^/.][^/]*$")]
"""The name of a file, without its directory."""
_COMPANION_BY_SUBJECT = {
    "lost_before": "within_seconds",
    "lost_after": "within_seconds",
    "in_memory": "reason",
    "stale_seconds": "reason",
    "failed_start": "file",
    "isolation": "statements",
    "finding": "symptoms",
}


class Symptom(ExtensibleSpec):
    """One way in which a finding has shown itself. A search writes these facts into the finding's file."""

    added = ("were_all_down", "cause", "cause_rule", "error")

    guarantee: str = Field(description="The violated guarantee.")
    anomaly: str = Field(description="The name of the anomaly.")
    workload: str = Field(description="The workload that showed the finding.")
    faults: list[str] = Field(default=[], description="The kinds of fault that the proof can depend on.")
    were_all_down: bool = Field(default=False, description="Whether one of these faults stopped all replicas.")
    cause: str = Field(default="", description="The kind of cause, if the run has shown it.")
    cause_rule: str = Field(
        default="", description="Without a kind of cause, the rule that found the headline's cause, or `none`."
    )
    error: str = Field(default="", description="For a crash, how the replica ended, and the words of its error.")


class AcceptEntry(Spec):
    """A known behavior, which is listed but does not fail the run. A finding prints its entry, if it has one."""

    model_config = ConfigDict(strict=True)

    lost_before: LossEvent | None = Field(
        default=None, description="Writes and deletes may be lost if they were acknowledged shortly before this event."
    )
    lost_after: Literal["takeover"] | None = Field(
        default=None,
        description="The old primary may go on serving for a while after a takeover, and lose those writes and deletes.",
    )
    within_seconds: float | None = Field(
        default=None, gt=0, description="The longest time between the acknowledgment and that event."
    )
    acknowledged: Literal[False] | None = Field(
        default=None,
        description="With `false`, only writes that were read but never acknowledged may be lost. Their time is that of the "
        "first read.",
    )
    in_memory: Literal[True] | Annotated[list[str], Field(min_length=1)] | None = Field(
        default=None,
        description="Data may be lost when all its copies are gone: on all replicas, or on the listed replicas or services.",
    )
    stale_seconds: float | None = Field(
        default=None, gt=0, description="A read may miss a change for this long after its acknowledgment."
    )
    failed_start: str | None = Field(
        default=None,
        min_length=1,
        description="The root error of a replica that cannot start again, as its finding has it.",
    )
    file: FilePattern | None = Field(
        default=None,
        description="The name of the file that a power loss has damaged and that this error names. `*` stands for any text.",
    )
    isolation: str | None = Field(default=None, min_length=1, description="The SQL level of an isolation anomaly.")
    statements: list[str] | None = Field(
        default=None, min_length=1, description="The kinds of statement that this anomaly needs."
    )
    finding: str | None = Field(
        default=None,
        min_length=1,
        description="The campaign that a search has saved for a finding. The path is relative to the file with this entry.",
    )
    symptoms: list[Symptom] | None = Field(
        default=None,
        min_length=1,
        description="Copied from that campaign, so that a stored run does not need the file.",
    )
    reason: str = Field(pattern=r"\S", description="Why the behavior is accepted, such as the number of a ticket.")

    @model_validator(mode="after")
    def _has_one_subject(self) -> AcceptEntry:
        keys = self._without_unset_keys().keys() - {"reason"}
        subjects = [key for key in keys if key in _COMPANION_BY_SUBJECT]
        if len(subjects) != 1:
            names = ", ".join(f"`{key}`" for key in _COMPANION_BY_SUBJECT)
            raise validation_error(f"an entry has exactly one of {names}: copy it from the finding")
        (subject,) = subjects
        companion = _COMPANION_BY_SUBJECT[subject]
        optional = ["acknowledged"] if companion == "within_seconds" else []
        if other := min(keys - {subject, companion, *optional}, default=None):
            raise validation_error(f"`{other}` has no effect next to `{subject}`: remove it", other)
        if getattr(self, companion) is None and companion not in ("file", "symptoms"):
            raise validation_error(f"`{subject}` needs `{companion}`: copy the entry from the finding")
        return self

    @property
    def conditions(self) -> dict[str, Any]:
        """The keys that are set, except `reason` and `symptoms`."""
        return {key: value for key, value in self if value is not None and key not in ("reason", "symptoms")}

    @property
    def named_holders(self) -> list[str]:
        """The replicas or services that `in_memory` lists."""
        return self.in_memory if isinstance(self.in_memory, list) else []

    @model_serializer
    def _without_unset_keys(self) -> dict[str, Any]:
        return {key: value for key, value in self if value is not None}

    def __str__(self) -> str:
        return _one_line(self.conditions)

    def with_symptoms(self, directory: Path) -> AcceptEntry:
        """Return the entry with the symptoms of the finding that it names, if it lacks them."""
        if self.finding is None or self.symptoms:
            return self
        path = directory / self.finding
        try:
            return self.model_copy(update={"symptoms": _symptoms_in(path, read_yaml_text(path))})
        except BadInput as error:
            problem = f"cannot read the accepted finding {error}"
        except (LookupError, TypeError, ValidationError):
            problem = (
                f"the accepted finding {path} has no valid `symptoms`: use a file finding-N.yaml that `rashomon explore` has "
                "saved for real replicas. If an earlier release saved it, search again"
            )
        raise validation_error(problem, "accept")


@cache  # a command can load hundreds of campaigns, each of which accepts all findings
def _symptoms_in(path: Path, text: str) -> list[Symptom]:
    symptoms = Document(path, text).data["symptoms"]
    return TypeAdapter(Annotated[list[Symptom], Field(min_length=1)]).validate_python(symptoms)


def accept_line(entries: Iterable[Mapping[str, object]], reason: str = "known bug") -> str:
    """Return the line of YAML that a finding offers, for a cluster as for a flow."""
    return f"accept: {_one_line([{**entry, 'reason': reason} for entry in entries])}"


def _one_line(value: object) -> str:
    return yaml.safe_dump(value, default_flow_style=True, sort_keys=False, allow_unicode=True, width=math.inf).strip()
