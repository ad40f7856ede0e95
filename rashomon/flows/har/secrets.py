"""Finds the passwords, cookies and tokens in requests and responses, so that they can be redacted."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache

from rashomon.flows.har.cookies import SESSION_COOKIE, decode_cookie, received_cookies, sent_cookies
from rashomon.flows.har.exchanges import LiteralRequest, LiteralResponse
from rashomon.flows.har.fields import (
    HttpField,
    password_inputs,
    request_fields,
    response_fields,
    unescape,
    url_fields,
    xml_fields,
)
from rashomon.flows.har.names import (
    CSRF_NAME,
    is_id_name,
    is_password_name,
    is_token,
    looks_random,
    words_of,
)
from rashomon.flows.har.routes import is_login, route_of
from rashomon.harness.systems.http.steps import SECRET_PARAMETER
from rashomon.secrets.known import MIN_SECRET_LENGTH
from rashomon.secrets.names import can_be_secret, is_secret_field
from rashomon.secrets.redact import learn_issued

_JWT = re.compile(r"eyJ(?<![\w-]eyJ)[\w-]++\.[\w-]++\.[\w.-]*[\w-]")
_LINK = re.compile(r"""[/?][^\s"'<>\\]{12,}""")
_SECRET_PATH = re.compile(
    r"(?i)(?:reset|passw|recover|verif|confirm|activat|invit|token|magic|login|unsubscribe)[^/]*/(.*)"
)
_ACCESS_TOKEN_NAME = re.compile(
    r"(access|auth|authentication|bearer|jwt|session|user)token|access|jwt|token|authorization"
)
_TYPED_SECRET_WORDS = {"secret", "pin", "otp", "totp", "credential", "credentials"}


def learn_response_secrets(live: LiteralResponse) -> None:
    """From now on, redact the cookies and tokens that a response contains."""
    learn_issued(response_secrets(live))


def response_secrets(response: LiteralResponse) -> set[str]:
    text = f"{response.header('location')} {unescape(response.text or '')}"
    return _long_enough(
        *_cookie_secrets(received_cookies(response)),
        *_field_secrets(response_fields(response)),
        *_link_secrets(text),
        *_JWT.findall(text),
    )


def request_secrets(request: LiteralRequest) -> set[str]:
    fields = [*request_fields(request), *xml_fields(request)]
    return _long_enough(
        *_cookie_secrets(sent_cookies(request)),
        *_field_secrets(fields),
        *_link_secrets(f"{request.path} {request.headers.get('referer', '')}"),
        *(field.value for field in fields if _is_password(field) or is_credential_header(field)),
        *(field.value for field in fields if _TYPED_SECRET_WORDS.intersection(words_of(field.name)[-1:])),
    )


def short_passwords(requests: Iterable[LiteralRequest]) -> set[str]:
    """Return the passwords that can be hidden only as whole words."""
    fields = (field for request in requests for field in (*request_fields(request), *xml_fields(request)))
    passwords = (field.value for field in fields if _is_password(field) and can_be_secret(field.value))
    return {password for password in passwords if len(password) < MIN_SECRET_LENGTH}


def unnamed_passwords(requests: Iterable[LiteralRequest], responses: Sequence[str]) -> set[str]:
    """Return the passwords that the names of their fields do not reveal. `responses` are the recorded bodies.

    A page may ask for such a field with a password input. If a login has no recognizable password, each of its values
    that no response shows may be the password.
    """
    names = {name for text in responses for name in password_inputs(text)}
    passwords: set[str] = set()
    for request in requests:
        fields = [*request_fields(request), *xml_fields(request)]
        passwords.update(field.value for field in fields if field.name in names)
        is_recognized = any(field.name in names or _is_password(field) for field in fields)
        if request.body and not is_recognized and is_login(route_of(request), has_password=False):
            values = (field.value for field in fields if field.place == "body")
            passwords.update(value for value in values if not any(value in text for text in responses))
    return _long_enough(*passwords)


def has_password(request: LiteralRequest) -> bool:
    return any(map(_is_password, request_fields(request))) or b'password: \\"' in request.body


def is_credential_header(field: HttpField) -> bool:
    return field.place == "header" and is_token_name(field.name) and not CSRF_NAME.search(field.name)


@lru_cache(maxsize=4096)
def is_token_name(name: str) -> bool:
    """Return whether a field with this name may hold a credential or a CSRF token."""
    if re.search(r"(?i)idempoten|public|(type|name|url|param|_at)$", name):
        return False
    if is_id_name(name):
        return re.search(r"(?i)sess|auth(?!or_?id)|verif|reset|invit|recover", name) is not None
    is_usual = re.search(r"(?i)^(access|refresh)$|auth(orization)?$", name)
    return bool(is_usual or is_secret_field(name) or CSRF_NAME.search(name) or SECRET_PARAMETER.search(name))


def access_token(fields: Iterable[HttpField]) -> str:
    """Return the value in a login's response that a client would send in `Authorization`, or ""."""
    fallback = ""
    for field in fields:
        name = "".join(words_of(field.name)).removeprefix("x")
        if field.owner != "refresh" and len(field.value) >= MIN_SECRET_LENGTH:
            if _ACCESS_TOKEN_NAME.fullmatch(name):
                return field.value.rpartition(" ")[2]
            if name in ("key", "apikey", "apitoken", "idtoken"):
                fallback = fallback or field.value
    return fallback


def _is_password(field: HttpField) -> bool:
    return field.value != "" and is_password_name(field.name)


def _long_enough(*secrets: str) -> set[str]:
    return {secret for secret in secrets if len(secret) >= MIN_SECRET_LENGTH}


def _is_generated(value: str) -> bool:
    """Return whether the value of a field such as `token` is more than a word, a label or a link."""
    if re.search(r"\s|^\w+://|^/[a-z/_-]*$|^\d{4}-\d\d-\d\d", value):
        return False
    return (
        looks_random(value) or len(value) >= 20 or re.search(r"\d|[a-z][A-Z].*[A-Z]|[A-Z]{2}[a-z]", value) is not None
    )


def _cookie_secrets(cookies: Mapping[str, str]) -> Iterator[str]:
    for name, value in cookies.items():
        decoded = decode_cookie(value)
        parts = [part for part in re.split(r"[^\w+/-]", decoded) if is_token(part)]  # such as an ID and its signature
        is_credential = SESSION_COOKIE.search(name) or is_token_name(name)
        if (
            parts
            or ((is_credential or len(value) >= 12) and _is_generated(value))
            or (is_credential and len(value) >= 10)
        ):
            yield from (value.strip('"'), decoded, *parts)


def _field_secrets(fields: Iterable[HttpField]) -> Iterator[str]:
    for field in fields:
        if field.name == "authorization" and field.place == "header":
            scheme, _, credentials = field.value.rpartition(" ")
            yield credentials
            if scheme.lower() == "basic":
                with suppress(ValueError):
                    user, _, password = base64.b64decode(credentials).decode().partition(":")
                    yield password or user
        elif field.name == "query":  # GraphQL with literal arguments
            yield from (
                value for name, value in re.findall(r'\b(\w+):\s*"([^"]+)"', field.value) if is_secret_field(name)
            )
        elif field.name in ("key", "data-key", "ticket") or (field.name == "code" and field.place == "query"):
            if is_token(field.value):  # shorter values are ordinary IDs or coupons
                yield field.value
        elif _JWT.fullmatch(field.value) or (is_token_name(field.name) and _is_generated(field.value)):
            yield field.value


def _link_secrets(text: str) -> Iterator[str]:
    for link in set(_LINK.findall(text)):
        if "=" in link:
            yield from _field_secrets(url_fields(link.replace(";", "?")))
        if rest := _SECRET_PATH.search(link.partition("?")[0]):
            yield from (field.value for field in url_fields(rest[1].rstrip(".,)")) if is_token(field.value))
