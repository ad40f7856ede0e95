"""Finds the named values in requests and responses, and replaces those of a request without changing any other byte."""

from __future__ import annotations

import html
import json
import re
from codecs import BOM_UTF8
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Literal, NamedTuple
from urllib.parse import quote, unquote, unquote_plus

from rashomon.flows.har.exchanges import LiteralRequest, LiteralResponse
from rashomon.flows.har.names import looks_random, noun_of

URL_START = re.compile(r"(?:https?:)?//[^/?#]*|(?=/)")
_MAX_JSON_DEPTH = 100
_STANDARD_HEADER = re.compile(
    r"host|origin|(set-)?cookie|user-agent|date|expires|server|vary|content-(?!location).*|(accept|sec-|access-control|cache).*"
)
_JSON_TOKEN = re.compile(r'("(?:[^"\\]++|\\.)*+")(\s*:)?|-?\d[\d.eE+-]*|[{}]')
_TAG = re.compile(r"(?i)<(form|input|meta)\s([^<>]*)>")
_ATTRIBUTE = re.compile(r"""(?<![\w-])([\w-]++)\s*=\s*("[^"]*"|'[^']*'|\S+)""")
_XML_ELEMENT = re.compile(r"<([\w:.-]++)([^<>]*+)>\s*+(?:<!\[CDATA\[(.{0,1000}?)\]\]>|([^<]*))")
_ASSIGNMENT = re.compile(r"""(?<![\w-])([\w-]++)["']?\s*+[:=]\s*+["']([^\s"'<>]{8,}+)(?=["'])""")


class HttpField(NamedTuple):
    name: str
    """The name of a parameter, a header or a JSON key. A segment of a path has the name `id`."""
    value: str
    """The decoded value."""
    owner: str = ""
    """The noun of the enclosing JSON object, or of the path up to here."""
    place: Literal["path", "query", "header", "body"] = "body"


Replace = Callable[[HttpField], str]


def rewrite_request(request: LiteralRequest, replace: Replace) -> LiteralRequest:
    """Pass each field except the cookies to `replace`, and encode each changed value as its place requires."""
    headers = {
        name: value if _STANDARD_HEADER.fullmatch(name) else replace(HttpField(name, value, place="header"))
        for name, value in request.headers.items()
    }
    owner = owner_of(request.path)
    body = request.body.decode(errors="surrogateescape")
    if boundary := boundary_of(request.headers):
        body = f"--{boundary}".join(_rewrite_part(part, owner, replace) for part in body.split(f"--{boundary}"))
    elif "urlencoded" in request.headers.get("content-type", "") and parse_json(body) is None:
        body = _rewrite_form(body, HttpField("", "", owner), replace)
    elif body and not re.search("[\0\udc80-\udcff]", body):
        body = _rewrite_value(HttpField("", body, owner), replace)
    return LiteralRequest(
        request.method, rewrite_url(request.path, replace), headers, body.encode(errors="surrogateescape")
    )


def rewrite_url(url: str, replace: Replace) -> str:
    start = match.end() if (match := URL_START.match(url)) else 0
    path, *parameters = re.split(r"([?#])", url[start:])
    owner = ""
    segments = []
    for segment in path.split("/"):
        stem = segment.removesuffix(".json")
        value = unquote(stem)
        new = replace(HttpField("id", value, owner, "path")) if value else value
        segments.append(segment if new == value else quote(new, ":=@,", errors="replace") + segment[len(stem) :])
        owner = owner_of(value) or owner
    query = (_rewrite_form(part, HttpField("", "", owner, "query"), replace) for part in parameters)
    return url[:start] + "/".join(segments) + "".join(query)


def owner_of(url: str) -> str:
    """Return the last noun of a path, such as `orders` for `/api/orders/7/edit`."""
    segments = url.partition("?")[0].split("/")
    return next((noun for segment in segments[::-1] if not looks_random(segment) and (noun := noun_of(segment))), "")


def boundary_of(headers: Mapping[str, str]) -> str:
    match = re.match(r'(?i)multipart/.*boundary="?([^";]+)', headers.get("content-type", ""))
    return match[1] if match else ""


def _rewrite_form(form: str, context: HttpField, replace: Replace) -> str:
    def rewrite(name: str, encoded: str) -> str:
        value = unquote_plus(encoded)
        new = _rewrite_value(context._replace(name=name, value=value), replace) if value else value
        return encoded if new == value else quote(new, "", errors="replace")

    parameters = (parameter.partition("=") for parameter in form.split("&"))
    return "&".join(
        rewrite("", name) + equals + rewrite(unquote_plus(name), value) for name, equals, value in parameters
    )


def _rewrite_part(part: str, owner: str, replace: Replace) -> str:
    head, separator, content = part.partition("\r\n\r\n")
    name = re.search(r'\bname="?([^";\r]*)', head)
    if not name or re.search(r"filename\*?=", head) or not content.endswith("\r\n"):
        return part
    return head + separator + _rewrite_value(HttpField(name[1], content[:-2], owner), replace) + "\r\n"


def _rewrite_value(field: HttpField, replace: Replace) -> str:
    """Replace a value, or each of its keys and values if it is JSON."""
    if parse_json(field.value) is None:
        return replace(field)
    stack = [field]

    def rewrite(token: re.Match[str]) -> str:
        current = stack[-1]
        if token[0] == "{":
            stack.append(current._replace(name="", owner=noun_of(current.name) or current.owner))
        elif token[0] == "}":
            stack.pop()
        else:
            value = json.loads(token[1]) if token[1] else token[0]
            colon = token[2] or ""
            if colon:
                stack[-1] = current._replace(name=value)
            new = replace(current._replace(name="" if colon else current.name, value=value))
            if new != value:
                return new if not token[1] and re.fullmatch(r"-?\d+(\.\d+)?", new) else json.dumps(new) + colon
        return token[0]

    return _JSON_TOKEN.sub(rewrite, field.value)


def _collect(rewrite: Callable[[Replace], object]) -> list[HttpField]:
    fields = []

    def keep(field: HttpField) -> str:
        if field.name:
            fields.append(field)
        return field.value

    rewrite(keep)
    return fields


def request_fields(request: LiteralRequest) -> list[HttpField]:
    return _collect(lambda keep: rewrite_request(request, keep))


def url_fields(url: str) -> list[HttpField]:
    return _collect(lambda keep: rewrite_url(url, keep))


def header_fields(response: LiteralResponse) -> list[HttpField]:
    return [
        HttpField(name, value, place="header")
        for name, value in response.headers
        if not _STANDARD_HEADER.fullmatch(name)
    ]


def response_fields(response: LiteralResponse, owner: str = "") -> list[HttpField]:
    """Return the headers, and the values in JSON, or else in a page's inputs, attributes and scripts."""
    text = response.text or ""
    if parse_json(text) is not None:
        fields = _collect(lambda keep: _rewrite_value(HttpField("", text, owner), keep))
    elif bare := re.fullmatch(r'"?(eyJ[\w-]+\.[\w.-]+)"?\s*', text):
        fields = [HttpField("jwt", bare[1])]
    else:
        fields = [*input_fields(text, owner), *(HttpField(*pair) for pair in _ASSIGNMENT.findall(unescape(text)))]
    return header_fields(response) + fields


def input_fields(page: str, owner: str) -> Iterator[HttpField]:
    """Yield the values of a page's `input` and `meta` elements."""
    form_owner = owner
    for tag, text in _TAG.findall(page):
        attributes = _attributes(text)
        if tag.lower() == "form":
            form_owner = owner_of(attributes.get("action", "")) or owner
        elif (name := attributes.get("name")) and (value := attributes.get("value") or attributes.get("content")):
            yield HttpField(name, value, form_owner)


def password_inputs(page: str) -> set[str]:
    """Return the names of a page's inputs of the type `password`."""
    inputs = (_attributes(text) for _, text in _TAG.findall(page))
    return {attributes.get("name", "") for attributes in inputs if attributes.get("type", "").lower() == "password"}


def xml_fields(request: LiteralRequest) -> Iterator[HttpField]:
    """Yield the attributes and the texts of the elements in a body of XML, each both as written and decoded."""
    if not request.body.removeprefix(BOM_UTF8).lstrip().startswith(b"<"):
        return
    for tag, attributes, literal, text in _XML_ELEMENT.findall(request.body.decode(errors="replace")):
        pairs = [(name, quoted[1:-1]) for name, quoted in _ATTRIBUTE.findall(attributes)]
        for name, value in [*pairs, (tag, literal or text.strip())]:
            yield HttpField(name, value)
            yield HttpField(name, html.unescape(value))


def _attributes(text: str) -> dict[str, str]:
    return {name.lower(): html.unescape(value.strip("\"'")) for name, value in _ATTRIBUTE.findall(text)}


def unescape(text: str) -> str:
    """Undo the escapes with which HTML and JavaScript spell the characters of a token."""
    text = re.sub(r"\\(?:u00|x)([2-7][\da-fA-F])", lambda match: chr(int(match[1], 16)), html.unescape(text))
    return text.replace("\\/", "/").replace('\\"', '"')


def parse_json(text: str | None) -> Any:
    """Return a JSON object or array, or None for any other text, and for JSON that is too deep to traverse recursively."""
    if not text or not text.lstrip().startswith(("{", "[")):
        return None
    try:
        document = json.loads(text)
    except (ValueError, RecursionError):
        return None
    level = [document]
    for _ in range(_MAX_JSON_DEPTH):
        children = (child for parent in level for child in (parent.values() if isinstance(parent, dict) else parent))
        if not (level := [child for child in children if isinstance(child, dict | list)]):
            return document
    return None
