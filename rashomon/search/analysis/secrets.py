"""Hides secrets in all text of an analysis. The page is meant to be sent, so it also hides values that only may be secret."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from contextlib import suppress

from rashomon.secrets.command_lines import places_in_script
from rashomon.secrets.known import KnownSecrets
from rashomon.secrets.names import RANDOM_WORD, can_be_secret
from rashomon.secrets.redact import known_secrets, redact
from rashomon.secrets.text import hide_spans
from rashomon.secrets.variables import UnclearSecret, with_variables


class Secrets:
    """What an analysis hides in addition to the secrets that this process knows."""

    def __init__(self) -> None:
        self._home = re.compile(rf"(?<![\w./]){re.escape(os.path.expanduser('~'))}/")  # noqa: PTH111 (it never raises)
        self._suspected = KnownSecrets()

    def suspect(self, values: Iterable[str]) -> None:
        """Hide values everywhere, although nothing marks them as secrets."""
        suspected = (value for value in values if can_be_secret(value, "secret"))
        self._suspected = self._suspected.plus(suspected, known_secrets().names)

    def hide(self, text: str) -> str:
        """Redact a text, and also hide the suspected values, random words, and the user's home directory."""
        text = redact(text)
        random = (word.span() for word in RANDOM_WORD.finditer(text) if word[0] not in known_secrets().names)
        fragments = [*known_secrets().fragments(text), *self._suspected.fragments(text)]
        return self._home.sub("~/", hide_spans(text, [*random, *self._suspected.spans(text), *fragments]))

    def hide_in_command(self, command: str) -> str:
        """Like `hide_in_script`, but with `$HOME`, because the shell expands `~` only at the start of an unquoted word."""
        homes = [(home.start(), home.end() - 1) for home in self._home.finditer(command)]
        with suppress(UnclearSecret):
            command = with_variables(command, homes, lambda _: "HOME")
        return self.hide_in_script(command)

    def hide_in_script(self, script: str) -> str:
        places = [(place.start, place.end) for place in places_in_script(script) if place.is_literal]
        return self.hide(hide_spans(script, places))
