"""Finds the passwords in options of one letter, such as `-pSECRET` of `mysql` and `-a SECRET` of `redis-cli`.

Other programs use the same letters for ports, paths and flags, so the letter alone does not decide.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import PurePath

from rashomon.examples.candidates import may_be_operation
from rashomon.examples.curl_options import LOOPBACK
from rashomon.examples.vocabulary import CREDENTIAL

_LETTER_BY_PROGRAM = {
    re.compile(r"mysql\w*|mariadb.*|mycli|mongo\w*|cqlsh|cypher-shell|rabbitmqadmin"): "p",
    re.compile(r"(redis|valkey|keydb)-cli"): "a",
    re.compile(r"sqlcmd|mosquitto_\w+"): "P",
    re.compile(r"psql"): "",
}
_OPTION = re.compile(r"-([pPaw])=?(.*)", re.DOTALL)
_USER_OPTION = re.compile(r"-[uU]|--user")
_OTHER_VALUE = re.compile(
    r"\d{1,5}|[-$<{].*|[.~]?/.*|\S*[\w\]]?:\d{2,5}\b.*|\w+://.*|[\d.]+\.\d+|[a-z_]+=\w+|\d+[a-z]{1,2}"
)
"""Matches a port, an option, a placeholder, a path, an address, a setting or a duration."""
_LIKE_A_PASSWORD = re.compile(r"(?=.*[A-Za-z])(?:.*[!@#%^&*?+]|.*\d[A-Za-z]|.*\d\d|(?=.*[A-Z]).*\d).*|\d{6,}")


def passwords_in_short_options(program: str, arguments: Sequence[str]) -> Iterator[str]:
    """Yield the values that are passwords according to the program, to an option for a user, or to their spelling."""
    name = PurePath(program).name.removesuffix(".exe")
    known_letter = next((letter for names, letter in _LETTER_BY_PROGRAM.items() if names.fullmatch(name)), None)
    has_user = any(map(_USER_OPTION.match, arguments))
    for word, following in zip(arguments, [*arguments[1:], ""], strict=False):
        if not (option := _OPTION.fullmatch(word)):
            continue
        letter, attached = option.groups()
        value = attached or following
        if known_letter is not None:
            is_password = letter == known_letter and not value.startswith(("-", "$", "<"))
        elif _OTHER_VALUE.fullmatch(value) or LOOPBACK.fullmatch(value) or (attached and _is_long_option(word)):
            is_password = False
        else:
            is_login = has_user and letter in "pP" and not (may_be_operation(value) and value.isalpha())
            is_password = is_login or bool(CREDENTIAL.search(value) or _LIKE_A_PASSWORD.fullmatch(value))
        if is_password and value:
            yield value


def _is_long_option(word: str) -> bool:
    """Return whether a word may be an option with one dash, such as `-port=8001` or `-peers`, as Go programs have."""
    name, equals, _ = word[1:].partition("=")
    if equals:
        return len(name) > 1 and name.replace("-", "").isalpha()
    return name.replace("-", "").isalpha() and name.islower() and not CREDENTIAL.match(name[1:])
