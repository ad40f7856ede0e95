"""Holds the secrets that this process knows, and hides them in messages, logs and copies of files.

The secrets come from the environment, which programs under test inherit, from the set-up of a system, and from logins.
"""

from __future__ import annotations

import json
import os
import re
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, BinaryIO, NamedTuple

from rashomon.secrets.known import MIN_SECRET_LENGTH, KnownSecrets, spellings
from rashomon.secrets.log_search import LogSearch
from rashomon.secrets.names import can_be_secret, is_secret_name
from rashomon.secrets.private_keys import rest_of_key
from rashomon.secrets.text import HIDDEN, hide_spans, occurrences, places_in_text

_MALFORMED_URL = re.compile(
    r"(\b[a-z][\w+]*:/+[^\s/:\[]*:)(?!(?:\d+|PORT)\b[^\s@]*\s)(?:(?!\s\S*://).)*@", re.IGNORECASE
)
"""A URL up to the end of its password, which may contain spaces, but ends before the next URL. A port is not mistaken
for a password.
"""
_MALFORMED_PARAMETER = re.compile(r"(?<=[?&; ])(\w+)=(\S+)")
_BLOCK_BYTES = 2**18


class _Knowledge:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.stated = KnownSecrets()
        """The secrets of set-ups."""
        self.variables: set[str] = set()
        """The names of the variables that a set-up uses as secrets."""
        self.with_environment: KnownSecrets | None = None
        self.issued_by_start: dict[str, set[str]] = {}
        """The secrets from responses, by their first characters. There can be thousands, too many for one pattern."""
        self.journals: set[IO[bytes]] = set()


_knowledge = _Knowledge()


class LearnedSecrets(NamedTuple):
    """What another process needs to hide the same secrets."""

    stated: KnownSecrets
    issued: list[str]


def known_secrets() -> KnownSecrets:
    """Return the secrets of the environment and of the set-ups that this process has read."""
    with _knowledge.lock:
        if _knowledge.with_environment is None:
            _knowledge.with_environment = _knowledge.stated.plus(_secrets_of_variables(os.environ.items()))
        return _knowledge.with_environment


def reread_environment() -> None:
    """Also redact the variables that were set since the environment was last read, for example by a fixture of a test."""
    learn_secrets()


def learn_secrets(values: Iterable[str] = (), names: Iterable[str] = ()) -> None:
    """From now on, also redact these secrets, which the user has chosen. See `KnownSecrets` for the `names`."""
    more = KnownSecrets().plus(values, names)
    with _knowledge.lock:
        _knowledge.stated = _knowledge.stated.plus(more.values, more.names)
        _knowledge.with_environment = None
    if _knowledge.journals:
        _write_to_journals(LearnedSecrets(known_secrets(), []))


def learn_variable_names(names: Iterable[str]) -> None:
    """From now on, treat the variables with these names as secrets."""
    _knowledge.variables.update(names)
    reread_environment()


def also_redact(variables: Iterable[tuple[str, str]]) -> None:
    """From now on, treat these names and values as if they were in this process's environment."""
    learn_secrets(_secrets_of_variables(variables))


def learn_issued(secrets: Iterable[str]) -> None:
    """From now on, also redact these tokens and cookies, which a system has issued, unless they are short."""
    _add_issued(spellings(secrets))


def learned_secrets() -> LearnedSecrets:
    issued = [secret for secrets in [*_knowledge.issued_by_start.values()] for secret in [*secrets]]
    return LearnedSecrets(_knowledge.stated, issued)


def learn_from_other_process(learned: LearnedSecrets) -> None:
    learn_secrets(learned.stated.values, learned.stated.names)
    _add_issued(learned.issued)


def _add_issued(secrets: Iterable[str]) -> None:
    issued = _knowledge.issued_by_start
    new = [secret for secret in secrets if secret not in issued.get(secret[:MIN_SECRET_LENGTH], ())]
    for secret in new:
        issued.setdefault(secret[:MIN_SECRET_LENGTH], set()).add(secret)
    if new:
        _write_to_journals(LearnedSecrets(KnownSecrets(), new))


@contextmanager
def journal_of_secrets() -> Iterator[int]:
    """Yield the descriptor of a nameless file with all secrets, including those that are learned within the block.

    A child process that inherits it can hide them after this process has been killed. See `learn_from_journal`.
    """
    with TemporaryFile("a+b", buffering=0) as journal:
        with _knowledge.lock:
            _knowledge.journals.add(journal)
        try:
            _write_to_journals(learned_secrets()._replace(stated=known_secrets()))
            yield journal.fileno()
        finally:
            with _knowledge.lock:
                _knowledge.journals.discard(journal)


def _write_to_journals(learned: LearnedSecrets) -> None:
    line = f"{json.dumps([[*learned.stated.values], [*learned.stated.names], learned.issued])}\n".encode()
    with _knowledge.lock:
        for journal in [*_knowledge.journals]:
            with suppress(OSError):
                if journal.write(line) == len(line):
                    continue
            _knowledge.journals.discard(journal)  # the disk is full
            journal.truncate(0)


def learn_from_journal(descriptor: int) -> bool:
    """Learn the secrets of the process that kept a `journal_of_secrets`. Returns False if the journal is unusable."""
    *lines, _ = os.pread(descriptor, os.fstat(descriptor).st_size, 0).split(b"\n")
    for values, names, issued in map(json.loads, lines):
        learn_from_other_process(LearnedSecrets(KnownSecrets().plus(values, names), issued))
    return bool(lines)


def holds_secret(name: str, value: object) -> bool:
    """Return whether a variable or an option with this name and value has a secret."""
    return any(_secrets_of_variables([(name, str(value))]))


def _secrets_of_variables(variables: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the values of the variables that are named like secrets, and the secrets within other values, such as URLs."""
    for name, value in variables:
        meaning = "password" if name in _knowledge.variables else name.upper()
        if is_secret_name(meaning) and can_be_secret(value, meaning):
            yield value
        yield from (place.value for place in places_in_text(value) if place.is_literal)


def redact(text: str) -> str:
    """Replace the known secrets with `***`, and any value in the place of a secret, as in `password=VALUE`."""
    places = [(place.start, place.end) for place in places_in_text(text) if place.is_literal]
    return hide_spans(text, [*places, *_known_spans(text)])


def redact_known(text: str) -> str:
    """Replace only the known secrets with `***`. This suits source code, in which `token = read()` is no secret."""
    return hide_spans(text, _known_spans(text))


def redact_input(text: str) -> str:
    """Redact a message that quotes the user's input, in which a password may be malformed or cut off."""
    text = _MALFORMED_PARAMETER.sub(lambda match: f"{match[1]}={HIDDEN}" if _is_secret(match) else match[0], text)
    text = redact(_MALFORMED_URL.sub(rf"\1{HIDDEN}@", text))
    return hide_spans(text, known_secrets().fragments(text))


def _is_secret(parameter: re.Match[str]) -> bool:
    return is_secret_name(parameter[1]) and can_be_secret(parameter[2].rstrip(",.;`"), parameter[1])


def replace_known(text: str, replacement: Callable[[str], str]) -> str:
    """Replace the known secrets in data that is compared or parsed. Short ones stay, because data has them by chance."""
    for secret in sorted(_issued_like(text), key=lambda secret: (-len(secret), secret)):
        text = text.replace(secret, replacement(secret))
    return known_secrets().long_pattern.sub(lambda match: replacement(match[0]), text)


def _known_spans(text: str) -> Iterator[tuple[int, int]]:
    yield from known_secrets().spans(text)
    yield from occurrences(_issued_like(text), text)


def _issued_like(text: str) -> list[str]:
    """Return the issued secrets whose beginning is in a text."""
    issued = _knowledge.issued_by_start
    starts = (text[index : index + MIN_SECRET_LENGTH] for index in range(len(text) if issued else 0))
    # The sets are copied, because another thread may be adding a secret.
    return [secret for start in {*filter(issued.get, starts)} for secret in [*issued[start]]]


def redact_for_processes(processes: Iterable[int], text: str) -> str:
    """Redact the secrets in the environments of this process and of the given processes.

    Other processes' environments are read from /proc. Without /proc, only this process's secrets are redacted.
    """
    for process in processes:
        with suppress(OSError):  # the process has exited, or belongs to another user
            entries = Path(f"/proc/{process}/environ").read_bytes().decode("utf-8", "surrogateescape").split("\0")
            also_redact(entry.partition("=")[::2] for entry in entries)
    return redact(text)


def copy_redacted(source: Path, target: Path, max_bytes: int | None = None) -> None:
    """Copy a log, without its secrets. Raises `OSError`.

    The copy ends where the log ended at first, because a program can write faster than its log is redacted. Of a log with more
    than `max_bytes`, only the beginning and the end are copied.
    """
    with source.open("rb") as log, target.open("wb") as copy:
        size = os.fstat(log.fileno()).st_size
        if max_bytes is not None and size > max_bytes:
            copy.write(_redact_text(without_middle(log, size, max_bytes)))
        else:
            copy.writelines(_redact_blocks(log, size))


def redact_lines(lines: Sequence[bytes]) -> list[bytes]:
    """Return the lines of a log without their secrets. They have no line breaks."""
    return _redact_text(b"\n".join(lines)).split(b"\n") if lines else []


def _redact_text(log: bytes) -> bytes:
    return b"".join(_redact_blocks(BytesIO(log), len(log)))


def _redact_blocks(log: BinaryIO, size: int) -> Iterator[bytes]:
    search = LogSearch(known_secrets(), learned_secrets().issued, _redact_line)
    return map(search.redact, _blocks_until(log, size))


def _redact_line(line: bytes) -> bytes:
    return redact(line.decode("utf-8", "surrogateescape")).encode("utf-8", "surrogateescape")


def without_middle(log: BinaryIO, size: int, max_bytes: int) -> bytes:
    """Return the beginning and the end of a long log. Only whole lines are removed, so no fragment of a password remains."""
    beginning = log.read(max_bytes // 2).rpartition(b"\n")[0]
    log.seek(size - max_bytes // 2)
    end = log.read(max_bytes // 2).partition(b"\n")[2]
    return b"%s\n... %d bytes omitted ...\n%s" % (beginning, size - len(beginning) - len(end), end)


def _blocks_until(log: BinaryIO, size: int) -> Iterator[bytes]:
    """Yield blocks of whole lines and whole private keys, up to the line that contains the last of `size` bytes."""
    while size > 0 and (block := log.read(min(size, _BLOCK_BYTES) - 1) + log.readline()):
        block += rest_of_key(block, log)
        size -= len(block)
        yield block


def redact_file(path: Path) -> None:
    """Replace the secrets in a log that have been learned since it was written."""
    with suppress(OSError):
        copy_redacted(path, copy := path.with_suffix(".redacted"))
        copy.replace(path)
