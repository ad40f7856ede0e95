"""Recognizes by their words the requests that may delete data or change the cluster. No experiment may decide that."""

from __future__ import annotations

import re
from itertools import pairwise
from urllib.parse import unquote_plus

from rashomon.init.trials.example import Example
from rashomon.init.trials.vocabulary import ACTIONS, CLUSTER_PARTS, COMMAND_FIELDS, DELETING, SEVERAL_KEYS

_COMMAND_FIELD = re.compile(rf"""(?i)(?<![a-z])(?:{"|".join(COMMAND_FIELDS)})["']?\s*[:=]\s*["']?([\w-]+)""")
_VERB = re.compile(r"""(?:(?:^|&)(?=\w+(?:&|$))|(?:^|[&="])(?=\w+(?: |"\s*:\s*\{)))(\w+)""")
"""Matches a word that begins a statement, names a JSON object, or stands alone."""
_PLAIN_OPTION = re.compile(rf"(?<!\S)--?(?:(?:{'|'.join(COMMAND_FIELDS)})=([\w-]+)|([a-z]+)(?![\w-]))")
"""Matches an option of a command that may be its verb, such as `--delete` or `--op=delete`."""


def words_of(text: str) -> list[str]:
    """Split a path or a name into lowercase words, also at the capitals of `addPeer`."""
    return re.findall(r"[a-z]+", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", text).lower())


def _data_of(example: Example) -> str:
    return unquote_plus(f"{example.path.partition('?')[2]}&{example.body or ''}")


def _command_words(example: Example) -> list[str]:
    """Return the words of the route, and those of the query and the body that may name a command."""
    data = _data_of(example)
    options = map(" ".join, _PLAIN_OPTION.findall(example.path))
    return words_of(" ".join([example.route, *options, *_COMMAND_FIELD.findall(data), *_VERB.findall(data)]))


def is_deletion(example: Example) -> bool:
    fields = re.findall(r'"(\w+)"\s*:\s*["{[]', (example.body or "").lower())
    return example.method == "DELETE" or not DELETING.isdisjoint([*_command_words(example), *fields])


def _may_name_several_keys(example: Example) -> bool:
    text = " ".join([unquote_plus(example.path), example.body or "", *example.headers])
    text = re.sub(r"(?i)\bfrom(?= \S+ where \w+ ?=)", "", text)  # it names a table, and not the start of a range
    return "*" in text or any(map(SEVERAL_KEYS.fullmatch, words_of(text)))


def is_administration(example: Example) -> bool:
    deletes = is_deletion(example)
    words = [word for word in _command_words(example) if word not in DELETING]
    joined = map("".join, pairwise(words))  # as in `step-down`
    if any(map(ACTIONS.fullmatch, [*words, *joined])) or (deletes and _may_name_several_keys(example)):
        return True
    names_member = re.search(r"\w://|[a-z\d]:\d{4,5}\b", _data_of(example).replace('":', " "))
    is_change = example.method != "GET" or "add" in words or deletes
    names = words_of(
        " ".join(part for part in example.route.split("/") if not re.search(r"\d", part))
    )  # `node1` is data
    return bool(names_member) or (is_change and any(map(CLUSTER_PARTS.fullmatch, names)))
