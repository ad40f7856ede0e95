"""Keeps what is known to vary in the responses of one store, and turns responses into entries of a description."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from rashomon.checking.history.response_forms import FieldPath, ResponseForm, ResponsePattern, merge_forms
from rashomon.checking.history.response_patterns import NUMBER, POSITIVE
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.harness.systems.http.refusals import has_verdict

_MIN_REPLICAS = 3


class ListedResponse(NamedTuple):
    """An entry of a list such as `refused`, and a response behind it."""

    pattern: ResponsePattern
    sample: ObservedResponse


@dataclass
class LearnedOperation:
    request: dict[str, Any]
    """The keys of an `HttpOperation`, other than its lists of responses."""
    lists: dict[str, list[ListedResponse]] = field(default_factory=dict)

    @property
    def results(self) -> list[ListedResponse]:
        """The entries of all lists other than `refused`."""
        return [entry for name, entries in self.lists.items() if name != "refused" for entry in entries]

    @property
    def keys(self) -> dict[str, Any]:
        return self.request | {name: [entry.pattern for entry in entries] for name, entries in self.lists.items()}


@dataclass
class StoreForms:
    values: list[str] = field(default_factory=list)
    """The values that were written."""
    names: set[str] = field(default_factory=set)
    varying: set[FieldPath] = field(default_factory=set)
    """The fields whose numbers are constant on a healthy cluster, but change with its leader or its members."""

    def of(self, response: ObservedResponse) -> ResponseForm:
        return response.form(self.values, self.names).varying_at(self.varying)

    def shapes(self, responses: Iterable[ObservedResponse]) -> set[str]:
        return {self.of(response).shape for response in responses}

    def merged(self, responses: Iterable[ObservedResponse], min_distinct: int = 2) -> list[ResponseForm]:
        return merge_forms(list(map(self.of, responses)), min_distinct)

    def entries(self, responses: Sequence[ObservedResponse], min_distinct: int = 2) -> list[ListedResponse]:
        return with_samples([form.pattern for form in self.merged(responses, min_distinct)], responses)

    def learn_names(self, responses: Sequence[ObservedResponse]) -> None:
        """Note the words and numbers by which replicas name themselves: each has its own, in all of its responses."""
        replicas = {response.replica for response in responses}
        fields = [(response.replica, response.form().fields) for response in responses]
        for path in fields[0][1] if len(replicas) >= _MIN_REPLICAS else ():
            if any(type(own.get(path)) not in (str, int) for _, own in fields):
                continue
            pairs = {(replica, own[path]) for replica, own in fields}
            names = {name for _, name in pairs if " " not in str(name)}
            if len(pairs) == len(names) == len(replicas):
                self.varying.add(path)
                self.names.update(name for name in names if isinstance(name, str) and not name.isdecimal())

    def learn_ports(self, responses: Sequence[ObservedResponse], ports: Collection[int]) -> None:
        """Note the fields that name some replica by its port. The experiments may not have seen each replica there."""
        values_by_path = defaultdict(set)
        for response in responses:
            for path, value in response.form().fields.items():
                values_by_path[path].add(str(value))
        names = set(map(str, ports))
        self.varying.update(path for path, values in values_by_path.items() if len(values) > 1 and values <= names)

    def learn_varying(
        self, healthy: Sequence[ObservedResponse], later: Sequence[ObservedResponse], only_counts: bool = False
    ) -> None:
        """Note the numbers in which the `later` successes differ from all `healthy` ones.

        With `only_counts`, a number must have decreased like a count of replicas. Another may report a partial failure.
        """
        known = list(map(self.of, healthy))
        for form in list(map(self.of, later)):
            for path, numbers in form.numbers.items():
                usual = [
                    other.numbers[path] for other in known if path in other.numbers and other.status == form.status
                ]
                if usual and numbers not in usual and (not only_counts or (0 not in numbers and numbers < min(usual))):
                    self.varying.add(path)


def with_samples(patterns: Iterable[ResponsePattern], responses: Sequence[ObservedResponse]) -> list[ListedResponse]:
    samples = ((pattern, [response for response in responses if response.matches(pattern)]) for pattern in patterns)
    return [ListedResponse(pattern, matching[0]) for pattern, matching in samples if matching]


def without_zeros(entry: ListedResponse, responses: Sequence[ObservedResponse]) -> ListedResponse:
    """Narrow an acknowledgment that has only numbers to say so. A count or an index of 0 may then report a failure."""
    form = ResponseForm(**entry.pattern)
    if has_verdict(form):
        return entry
    zeros = {path for response in responses for path, value in response.form().fields.items() if value == 0}
    counts = [path for path, value in form.fields.items() if value == NUMBER and path not in zeros]
    return entry._replace(pattern=form.replacing(dict.fromkeys(counts, POSITIVE)).pattern)


def is_listed(response: ObservedResponse, entries: Iterable[ListedResponse]) -> bool:
    return any(response.matches(entry.pattern) for entry in entries)


def quote(response: ObservedResponse) -> str:
    return f"{response.replica}: {response}"
