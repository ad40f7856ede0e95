"""Tells a replica's answer about a key from an error, such as `503 recovering`, which says nothing about its data."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from rashomon.harness.diagnosis.explanation.packets.excerpts import split_http_response
from rashomon.harness.diagnosis.explanation.packets.segments import Segment
from rashomon.harness.history.operations import HistoryOperation

_NO_SUCH_KEY_STATUSES = (404, 410)
_REJECTED_STATUSES = (400, 409, 412, 422)
_ERROR = re.compile(rb'\A-[A-Z]{3}|\A(SERVER_|CLIENT_)?(?i:err)|"error":\s*("[^"]|\{)|"(type|status)":\s*"error"')
"""An error of Redis, of memcached and similar text protocols, or in JSON."""
_NO_SUCH_KEY = re.compile(rb"not.?found|no.?such|not.?exist|missing|(unknown|no).?key", re.IGNORECASE)
_EMPTY = re.compile(rb'\A[\s0]*\Z|\b(null|nil|none|false)\b|""|\[\]|\{\}|:\s*0\b', re.IGNORECASE)
_BINARY = re.compile(rb"[^ -~\s]")


class Response(NamedTuple):
    status: int | None
    """None unless the protocol is HTTP."""
    body: bytes

    @classmethod
    def parse(cls, segments: Sequence[Segment]) -> Response:
        return cls(*split_http_response(b"".join(segment.data for segment in segments)))

    def is_error_for(self, operation: HistoryOperation) -> bool:
        """Return whether the response is an error. An unknown key is none, and neither is the rejection of a `cas`."""
        is_rejected = operation.result is False
        if self.status in _NO_SUCH_KEY_STATUSES:
            return operation.result is True
        if self.status is not None and not 200 <= self.status < 300:
            return not (is_rejected and self.status in _REJECTED_STATUSES)
        return not is_rejected and bool(_ERROR.search(self.body)) and not _NO_SUCH_KEY.search(self.body)

    def may_be_empty(self) -> bool:
        """Return whether the response may say that a key has no value. Only text in HTTP can be known not to."""
        if self.status is None or self.status in _NO_SUCH_KEY_STATUSES:
            return True
        return any(pattern.search(self.body) for pattern in (_EMPTY, _NO_SUCH_KEY, _BINARY))
