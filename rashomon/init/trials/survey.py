"""Writes and reads keys through each replica, and sorts the responses by what the requests have achieved."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from rashomon.faults.parallel import in_parallel
from rashomon.harness.runs.read_back import read_back
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.init.trials.sender import Attempt, ExampleSender

_REPLICATION_SECONDS = 1.0


class SurveyWrite(NamedTuple):
    """The last write of a key."""

    key: str
    value: int
    version: int
    """How often the key has been written. An overwrite may get another response than a creation."""
    attempt: Attempt


@dataclass
class Survey:
    effective_writes: list[SurveyWrite] = field(default_factory=list)
    ineffective_writes: list[Attempt] = field(default_factory=list)
    values: list[ObservedResponse] = field(default_factory=list)
    failed_reads: list[Attempt] = field(default_factory=list)
    """The reads of existing keys that returned no value."""
    missing: list[Attempt] = field(default_factory=list)
    """The reads of keys that were never written, on the replicas that serve reads."""
    served: list[tuple[str, SurveyWrite]] = field(default_factory=list)
    """Each replica with each write whose value it has returned."""

    def __add__(self, other: Survey) -> Survey:
        return Survey(**{name: items + vars(other)[name] for name, items in vars(self).items()})

    def without_failures_of(self, replicas: Collection[str]) -> Survey:
        return replace(
            self,
            ineffective_writes=[write for write in self.ineffective_writes if write.replica not in replicas],
            failed_reads=[read for read in self.failed_reads if read.replica not in replicas],
        )

    @property
    def acknowledgments(self) -> list[ObservedResponse]:
        return responses_of(write.attempt for write in self.effective_writes)

    @property
    def writers(self) -> list[str]:
        return sorted({response.replica for response in self.acknowledgments})

    @property
    def readers(self) -> list[str]:
        return sorted({response.replica for response in self.values})

    @property
    def is_replicated(self) -> bool:
        return any(reader != write.attempt.replica for reader, write in self.served)

    @property
    def statuses(self) -> list[set[tuple[str, int | str]]]:
        """A summary that stays the same once the cluster has settled."""
        kinds = (self.acknowledgments, self.values, responses_of(self.missing))
        return [{(response.replica, response.status) for response in responses} for responses in kinds]


def take_survey(
    sender: ExampleSender,
    section: Mapping[str, Any],
    replicas: Sequence[str],
    versions: int,
    earlier: Sequence[SurveyWrite] = (),
) -> Survey:
    """Write one key once through each replica, another twice, and so on. The `earlier` keys are read again too."""
    by_replica = in_parallel(lambda replica: _write_keys(sender, section, replica, versions), replicas)
    writes = [write for own in by_replica for write in own]
    awaited = [*earlier, *(write for write in writes if write.attempt.outcome.type == "ok")]
    reads_by_replica = in_parallel(lambda replica: _read_keys(sender, section, replica, awaited), replicas)
    reads = [(write, own[write.key]) for own in reads_by_replica for write in awaited if write.key in own]
    survey = Survey(served=[(read.replica, write) for write, read in reads if read.outcome.result == write.value])
    existing = {write.key for _, write in survey.served}
    survey.effective_writes = [write for write in writes if write.key in existing]
    survey.ineffective_writes = [write.attempt for write in writes if write.key not in existing]
    survey.values = responses_of(read for write, read in reads if read.outcome.result == write.value)
    survey.failed_reads = [read for write, read in reads if write.key in existing and not sender.has_value(read)]
    survey.missing = in_parallel(
        lambda reader: sender.send(reader, section, "read", sender.new_key()), survey.readers * 2
    )
    return survey


def _write_keys(sender: ExampleSender, section: Mapping[str, Any], replica: str, versions: int) -> list[SurveyWrite]:
    writes: list[SurveyWrite] = []
    operation = section["operations"]["write"]
    can_overwrite = "create" in operation or "exists" not in operation
    for version in range(1, versions + 1):
        key = sender.new_key()
        for _ in range(version if can_overwrite else 1):
            value = sender.new_value(extra_digits=version - 1)  # a response may state the size
            write = SurveyWrite(key, value, version, sender.send(replica, section, "write", key, value))
            if write.attempt.outcome.type != "ok":
                return [*writes, write]
        writes.append(write)
    return writes


def _read_keys(
    sender: ExampleSender, section: Mapping[str, Any], replica: str, writes: Sequence[SurveyWrite]
) -> dict[str, Attempt]:
    """Return the last read of each key, once it shows its value or has had time to."""
    read_by_key: dict[str, Attempt] = {}

    def read(write: SurveyWrite) -> bool | None:
        attempt = read_by_key[write.key] = sender.send(replica, section, "read", write.key)
        return None if attempt.response is None else attempt.outcome.result == write.value

    read_back(writes, read, sender.timings.visibility_limit(_REPLICATION_SECONDS))
    return read_by_key


def responses_of(attempts: Iterable[Attempt]) -> list[ObservedResponse]:
    return [attempt.response for attempt in attempts if attempt.response]
