"""Finds the processes that listen on a port but hold no data, such as Sentinels."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence

from rashomon.examples.forms import StoreForms
from rashomon.harness.history.response_patterns import WILDCARD, as_text
from rashomon.harness.systems.http.observed import ObservedResponse

_MIN_SHARED_WORDS = 0.5


def find_auxiliaries(forms: StoreForms, serving: Collection[str], refusals: Sequence[ObservedResponse]) -> list[str]:
    """Return the replicas that have only refused, and never in the words of a replica that has also served.

    A follower may refuse everything too, but its refusal resembles that of another follower, which a failover has promoted.
    """
    words_by_replica: dict[str, set[frozenset[str]]] = {}
    for response in refusals:
        words_by_replica.setdefault(response.replica, set()).add(_words_of(forms, response))
    of_followers = {words for replica in serving for words in words_by_replica.get(replica, ())}
    return sorted(
        replica
        for replica, own in words_by_replica.items()
        if replica not in serving and not any(_are_alike(words, other) for words in own for other in of_followers)
    )


def _words_of(forms: StoreForms, response: ObservedResponse) -> frozenset[str]:
    form = forms.of(response)
    text = WILDCARD.sub(" ", " ".join(map(as_text, form.fields.values())))
    return frozenset([str(form.status), *re.findall(r"[a-z]+", text.lower())])


def _are_alike(words: frozenset[str], others: frozenset[str]) -> bool:
    return len(words & others) >= _MIN_SHARED_WORDS * len(words | others)
