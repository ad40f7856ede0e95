"""Guesses what a field holds, from its name or from the look of its value."""

from __future__ import annotations

import re
from functools import lru_cache

CSRF_NAME = re.compile(r"(?i)[cx]srf|authenticity|anti-?forgery|request_?(verification)?token|(^|\[)_token|nonce")
VERSION_NAME = re.compile(r"(?i)version|revision|^_*(rev|v)$|etag|^if-|updated|modified|changed|stamp|expected")
_ID_WORDS = ("id", "ids", "pk", "uuid", "guid", "uid", "slug", "number", "ref", "reference", "code")
_GENERIC_WORD = re.compile(
    r"data|results?|nodes?|edges|rows|records|content|payload|attributes|input|variables|params|parent"
    r"|add|new|create|edit|update|delete|remove|save|show|view|details?|json|php|html"
)
_ENTITY_BY_SYNONYM = {
    **dict.fromkeys(("checkout", "buy", "purchase"), "order"),
    **dict.fromkeys(("register", "signup", "login", "me", "author", "owner", "assignee"), "user"),
}


@lru_cache(maxsize=4096)
def words_of(name: str) -> tuple[str, ...]:
    """Split a name such as `orderId` or `order[line_id]` into words in lower case."""
    return tuple(word.lower() for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])", name))


def is_id_name(name: str) -> bool:
    return any(word in _ID_WORDS for word in words_of(name)[-1:])


def is_password_name(name: str) -> bool:
    return any(re.search(r"passw|passphrase|passcode|^(pass|pwd?)$", word) for word in words_of(name))


@lru_cache(maxsize=4096)
def noun_of(name: str) -> str:
    """Return the last word that can name an entity: `order` for `order_id`, and "" for `id` or `data`."""
    return next(
        (word for word in words_of(name)[::-1] if word not in _ID_WORDS and not _GENERIC_WORD.fullmatch(word)), ""
    )


def entity_of(name: str, owner: str) -> str:
    """Return a key that is equal for `/categories/7`, `categoryId`, and an `id` whose owner is `category`."""
    noun = noun_of(name) or noun_of(owner)
    return _ENTITY_BY_SYNONYM.get(noun.removesuffix("s"), noun).rstrip("seiy")


def is_number(text: str) -> bool:
    return text.isascii() and text.isdigit()


def looks_random(text: str) -> bool:
    """Return whether a text seems to contain a generated part, unlike `oauth2`, `user12` or `createOrder`."""
    if len(text) < 6 or " " in text:
        return False
    pattern = r"\d{4}|\d[A-Za-z]+\d|[a-z][A-Z]+[a-z]?[A-Z][a-z]?[A-Z\d]|[a-z]{24}|(?<![^_-])(?=[a-f]*\d)[a-f\d]{6}"
    return re.search(pattern, text) is not None or is_token(text)


def may_be_short_ids(first: str, second: str) -> bool:
    """Return whether two texts may come from one generator. A short ID can look like a word, but has a fixed length."""
    is_irregular = re.search(r"\d[A-Za-z]|[a-z][A-Z](?![a-z]{2})|[A-Z]{2}[a-z]", f"{first} {second}")
    return len(first) == len(second) and bool(is_irregular or looks_random(first) or looks_random(second))


def is_token(text: str) -> bool:
    """Return whether a text is long and irregular enough to be a UUID, a hash or a credential."""
    if (
        len(text) < 16
        or not re.fullmatch(r"[\w%+/.:~|$*!=-]+", text, re.ASCII)
        or re.match(r"\d{4}-\d\d-\d\d|\w+://", text)
    ):
        return False
    irregular = re.findall(
        r"\d(?=[A-Za-z])|[A-Za-z](?=\d)|[a-z](?=[A-Z](?![a-z]{2}))|\d{4}|[A-Z]{2}(?=[a-z])", text[:200]
    )
    return len(irregular) >= 3 or re.search(r"[a-z\d]{24}|[A-Z\d]{16}|[A-Za-z\d]{40}", text) is not None
