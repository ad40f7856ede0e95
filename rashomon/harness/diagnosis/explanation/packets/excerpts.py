"""Quotes recorded messages without the passwords that they may contain.

A password can be anywhere between the replicas, and Rashomon may not know it. A word is therefore shown only if it is the
name of a field or a replica, a key or a value of the workload, a short number, a time, or made of common terms of replication
protocols. A response to a client of the test is shown as it is, except for what looks like a secret.
"""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable

from rashomon.common.text import shorten
from rashomon.harness.clusters.value_encodings import TEXT
from rashomon.harness.diagnosis.explanation.packets.search import Sighting
from rashomon.harness.diagnosis.explanation.packets.segments import ByteStream, Segment
from rashomon.secrets.names import is_secret_name
from rashomon.secrets.redact import redact_known

_BEFORE, _AFTER = 80, 40
_MAX_RESPONSE_LENGTH = 80
_MAX_TERM_LENGTH = 30
_CONTEXT = 1000
"""How much more is redacted than shown, so that the edge of an excerpt cannot cut a secret into harmless pieces."""
_MAX_REQUEST_BYTES = 1 << 20
_HIDDEN = "***"
_MARK = "\ue000"
_REQUEST_LINE = re.compile(rb"(GET|PUT|POST|PATCH|DELETE) (\S+) HTTP/1\.[01]\r\n")
_STATUS_LINE = re.compile(rb"HTTP/1\.[01] (\d{3})\b")
_END_OF_HEADERS = b"\r\n\r\n"
_CHUNK_SIZE = re.compile(r"(?:^|\r\n)[0-9a-fA-F]{1,6}\r\n")
_UNPRINTABLE = re.compile(rf"[^ -~{_MARK}]+")
_WORD = re.compile(
    r"""(?P<name>\\?"[A-Za-z_]{1,24}\\?"\s*:|(?<=[?&])[a-z_]{1,24}=)"""
    r"""|(?<=")[^"{}\[\]:,][^"{}\[\]]*(?="\s*[,}\]])"""
    r"""|[^\s"'\\,:;(){}\[\]=&?/|·]+"""
)
_MEANINGFUL = re.compile(rf"[\w.]{{3}}|{_MARK}")
_MESSAGE_TYPE = re.compile(r'"type": ?"([\w-]+)"')
_LENGTH = re.compile(r"[$*]\d{1,5}")
_SIMPLE = re.compile(r"[-+]?\d{1,5}(\.\d{1,3})?|[np]\d{1,4}|999999|true|false|null|")
_TIME = re.compile(
    r"(1[5-9]|2\d)\d{8}(\d{3}){0,3}(\.\d{1,9})?|\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[-+]\d\d:?\d\d)?"
)
"""A Unix time in seconds to nanoseconds, or a time in the format of RFC 3339."""
_ADDRESS = re.compile(r"(?:[a-z]{2,5}://)?(?P<host>[\w.-]+)(?::\d{1,5})?/?")
_HOST_HEADER = re.compile(rb"\r\nhost: ([\w.-]+)(?::\d+)?\r\n", re.IGNORECASE)
_PASSWORD_IN_URL = re.compile(r":[^\s\"]+@")
_TOKEN = re.compile(r"(?=[\w+-]*\d)(?=[\w+-]*[A-Za-z])[\w+-]{16}")
"""A long word of letters and digits, which may be random."""
_TERMS = re.compile(
    r"(?:[-+_. ]?(?:accept|ack|add|api|append|apply|auth|backup|cas|commit|compare|create|data|delete|dequeue|enqueue|"
    r"entr(?:y|ie)|error|exec|fail|follower|forward|found|get|gossip|heartbeat|hint|insert|install|internal|into|key|kv|leader|"
    r"log|message|missing|not|ok|patch|peer|post|prepare|primary|promise|propos(?:al|e)|pub|publish|push|put|raft|read|"
    r"record|repair|replica(?:te|tion)?|reply|request|response|result|rpc|select|set|snapshot|state|status|store|success|"
    r"swap|sync|transfer|update|v\d|value|vote|write)(?:e?d|s)?)+",
    re.IGNORECASE,
)
_HIDDEN_RUN = re.compile(r"""\*\*\*(?:[^\w"*\ue000]*\d{0,5}[^\w"*\ue000]*\*\*\*)+""")


class Excerpts:
    """`keys` and `tracers` are those of the run's operations, and `hosts` the names and addresses of its replicas.

    The messages of built-in protocols have no secrets.
    """

    def __init__(
        self, keys: Collection[str], tracers: Collection[str], hosts: Collection[str], has_secrets: bool
    ) -> None:
        self._has_secrets = has_secrets
        self._keys = keys
        self._hosts = hosts
        self._tracers = tracers

    def message(self, sighting: Sighting, tracer: str) -> dict[str, str]:
        """Return the `text` around a value, and if the protocol is HTTP, the `request` line and the `response`."""
        stream = sighting.segment.stream
        request = _request_line_before(stream, sighting.start)
        start = _start_of_body(stream, sighting.start)
        body = {"text": self._around(sighting, tracer, start)}
        if request is not None:
            body["request"] = self._clean(f"{request[1].decode()} {request[2].decode('latin-1')}", _MAX_RESPONSE_LENGTH)
            if sighting.start < request.end():  # the value is in the request line
                del body["text"]
            if response := response_to(sighting.segment):
                body["response"] = self.response(response)
        return body

    def response(self, segments: list[Segment], is_for_client: bool = False) -> str:
        """Return the status and the beginning of the body of an HTTP response, or the beginning of any other text."""
        data = bytes(segments[0].stream.data[segments[0].start : segments[-1].end])
        if status := _STATUS_LINE.match(data):
            headers, _, body = data.partition(_END_OF_HEADERS)
            text = body[:_CONTEXT].decode("latin-1")
            text = _CHUNK_SIZE.sub("", text) if b"chunked" in headers.lower() else text
            return f"{status[1].decode()} {self._clean(text, _MAX_RESPONSE_LENGTH, is_for_client)}".strip()
        is_text = re.fullmatch(rb"[ -~\r\n]*", data) is not None
        return self._clean(data[:_CONTEXT].decode("latin-1"), _MAX_RESPONSE_LENGTH, is_for_client) if is_text else ""

    def _around(self, sighting: Sighting, tracer: str, first: int) -> str:
        data = sighting.segment.stream.data
        segment = sighting.segment
        first = max(first, sighting.start - _CONTEXT)
        last = min(segment.end, sighting.end + _CONTEXT)
        before = bytes(data[first : sighting.start])
        after = bytes(data[sighting.end : last])
        if sighting.encoding != TEXT:
            before, after = before + b"\0", b"\0" + after
        text = self._clean(f"{before.decode('latin-1')}{_MARK}{after.decode('latin-1')}", 4 * _CONTEXT)
        left, _, right = text.partition(_MARK)
        if len(left) > _BEFORE:
            types = _MESSAGE_TYPE.findall(left)[-1:]
            shown = left[-_BEFORE:].partition(",")[2] or left[-_BEFORE:]
            left = " ".join([*(name for name in types if f'"{name}"' not in shown), f"...{shown}"])
        right = right if len(right) <= _AFTER else f"{right[:_AFTER]}..."
        return f"{left}{tracer if sighting.encoding == TEXT else f'<{tracer}>'}{right}"

    def _clean(self, text: str, limit: int, is_for_client: bool = False) -> str:
        """Redact a text, replace its binary parts with `·`, and shorten it."""
        text = _UNPRINTABLE.sub("·", re.sub(r"\r?\n", " ", redact_known(text).strip()))
        follows_secret_name = False
        is_trusted = is_for_client and _PASSWORD_IN_URL.search(text) is None

        def replace(match: re.Match[str]) -> str:
            nonlocal follows_secret_name, is_trusted
            word = match[0]
            is_secret = follows_secret_name
            if _LENGTH.fullmatch(word):  # Redis sends a length between a command and its argument
                return word
            name = word.strip('\\"=: ').lower()
            follows_secret_name = name != "key" and is_secret_name(name.upper())
            is_trusted = is_trusted and not follows_secret_name
            is_harmless = self._is_harmless(word) or (is_trusted and _TOKEN.search(word) is None)
            if match["name"] or word == _MARK or not self._has_secrets or (is_harmless and not is_secret):
                return word
            return f"{_HIDDEN}{_MARK}{_HIDDEN}" if _MARK in word else _HIDDEN

        pieces = _WORD.sub(replace, text).split("·")
        if len(pieces) > 1:  # most printable bytes of binary data are no text
            pieces = [piece.strip() for piece in pieces if _MEANINGFUL.search(piece)]
        return shorten(_HIDDEN_RUN.sub(_HIDDEN, " · ".join(pieces)), limit)

    def _is_harmless(self, word: str) -> bool:
        rest = word.replace(_MARK, "")
        if _SIMPLE.fullmatch(rest) or rest in self._tracers or rest in self._keys:
            return True
        if _TIME.fullmatch(rest) or ((address := _ADDRESS.fullmatch(rest)) and address["host"] in self._hosts):
            return True
        if _MARK in word and re.fullmatch("-[0-9a-f]{8}", rest):  # the suffix that identifies the run
            return True
        prefix, _, key = rest.rpartition("-")
        is_key = key in self._keys and re.fullmatch("rashomon-[0-9a-f]*", prefix) is not None
        return is_key or (len(rest) <= _MAX_TERM_LENGTH and _TERMS.fullmatch(rest) is not None)


def host_names(segments: Iterable[Segment]) -> set[str]:
    """Return the names by which HTTP requests address the replicas."""
    headers = (_HOST_HEADER.search(segment.stream.data, 0, _CONTEXT) for segment in segments if segment.start == 0)
    return {header[1].decode() for header in headers if header}


def is_http_request(segment: Segment) -> bool:
    return _REQUEST_LINE.match(segment.stream.data) is not None


def is_http_response(segment: Segment) -> bool:
    return _STATUS_LINE.match(segment.stream.data) is not None


def split_http_response(data: bytes) -> tuple[int | None, bytes]:
    """Return the status and the body of an HTTP response. Other data has no status, and is returned whole."""
    status = _STATUS_LINE.match(data)
    return (int(status[1]), data.partition(_END_OF_HEADERS)[2]) if status else (None, data)


def response_to(request: Segment) -> list[Segment]:
    """Return what arrived in the other direction after a segment, until the sender continued."""
    stream = request.stream
    if stream.reverse is None or request.arrival_ns is None:
        return []
    others = stream.reverse.segments
    first = bisect_left(others, request.arrival_ns, key=lambda segment: segment.sent_ns)
    if first == len(others):
        return []
    following = bisect_right(stream.segments, others[first].time_ns, key=lambda segment: segment.sent_ns)
    end_ns = stream.segments[following].sent_ns if following < len(stream.segments) else float("inf")
    last = bisect_right(others, end_ns, lo=first, key=lambda segment: segment.sent_ns)
    return [segment for segment in others[first:last] if segment.arrival_ns is not None]


def _request_line_before(stream: ByteStream, offset: int) -> re.Match[bytes] | None:
    """Return the line of the HTTP request that contains an offset."""
    first = max(0, offset - _MAX_REQUEST_BYTES)
    version = stream.data.rfind(b" HTTP/1.", first, stream.data.find(b"\n", offset) + 1 or len(stream.data))
    lines = _REQUEST_LINE.finditer(stream.data, max(0, version - _CONTEXT), version + len(b" HTTP/1.1\r\n"))
    found = [line for line in lines if line.start() <= offset] if version >= 0 else []
    return found[-1] if found else None


def _start_of_body(stream: ByteStream, offset: int) -> int:
    """Return where the content begins that contains an offset: after HTTP headers, or else with its segment."""
    end_of_headers = stream.data.rfind(_END_OF_HEADERS, max(0, offset - _CONTEXT), offset)
    if end_of_headers >= 0:
        return end_of_headers + len(_END_OF_HEADERS)
    return stream.segments[bisect_right(stream.segments, offset, key=lambda segment: segment.start) - 1].start
