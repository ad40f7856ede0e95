"""Decides from the path of keys that leads to a value whether the value is a secret, or may be one."""

from __future__ import annotations

import re
from itertools import dropwhile

from rashomon.secrets.names import is_about_a_secret, is_any_key_name, is_password_name, is_secret_name, words_of

KeyPath = tuple[str | int, ...]
"""The keys and the indexes of lists that lead to a value."""

PROSE_KEYS = ("description", "record_name", "acknowledged", "refused", "missing", "save", "trigger")
"""The keys of a description or a campaign whose values are prose, responses, names or the words of a log."""
NAME_KEY = r"(?i:user(?:name)?|role|db(?:name)?|database|image|host(?:name)?|name|uuid|cluster.id)"
"""Matches a key whose value is the name of something."""

_OWN_PROSE = re.compile(
    r"(http|command)/(refused/\d|((operations|flows)/.+|(setup|login)/\d+)/(save|acknowledged|refused|missing)/)"
    r"|(.+/)?(faults|nemesis)(/.+)?/trigger/"
)
"""Matches the start of the paths at which Rashomon's own files have the `PROSE_KEYS`. Elsewhere, `save` may hold a password."""
_LISTS_OF_HOSTS = ("links", "external_links", "extra_hosts")
"""The keys of a Compose service with values such as `auth:ALIAS`, in which `auth` is a host."""
_KEYS_OF_NAMED_PARTS = ("services", "depends_on", "volumes", "networks", "configs")
"""The keys of a Compose file below which `auth` or `accounts` is only the name of a part."""
_WRAPPER = re.compile(r"(^|_)(value|default|data|string|text|material|code|hex|base)$")
"""Matches a last word that adds nothing to the name before it, as in `key_data` or `password: {value: VALUE}`."""
_ACCOUNTS = re.compile(r"(^|_)(admin|user|account|login|password|token|credential|secret)s$")
_DESCRIBES = re.compile(
    rf"(^|_)({NAME_KEY}|id|url|uri|address|listen|port|prefix|suffix|realm|issuer|audience|scope|table|column|field|level"
    r"|region|group|version|commit|digest|checksum|request|class|driver|engine|strategy|scheme|mechanism|title|label)s?$"
)
"""Matches the name of a setting that has no secret even next to the settings that do."""
_PROPERTY = re.compile(r"(^|_)(storage|store|cache|order|sync|refill|[a-z]{3,}(tion|ing|ency|ator))$")
_CHOICE = re.compile(
    r"(?i)(in.?)?memory|disk|file|oldest|newest|l[rf]u|[fl]ifo|random|hash(ed)?|range|a?sync|auto|manual|lazy|eager|steady"
    r"|strict|strong|eventual|slash|colon|comma|dot|dash"
)
_SUGGESTS_CREDENTIAL = re.compile(r"(^|_)((admin|account|login|acl|licen[cs]e|key)s?|users|secrets|sasl|jaas)$")
_HINT = re.compile(
    r"(^|_)(pass|pw|secret|token|cred|auth|cookie|crypt|salt|key|user|admin|login|account|acl|sasl|jaas|private|licen[cs]e"
    r"|phrase|hmac|signature|community|hook|webhook|psk)"
)
"""Matches only at the beginning of a word, because a file or a setting is often named after a product such as Valkey."""


def names_variables(key: str) -> bool:
    """Return whether the value under a key is the name of a variable, or a mapping to such names."""
    return key.endswith(("_variable", "_variables"))


def names_in(path: KeyPath) -> list[str]:
    """Return the keys of a path that say something about its value."""
    keys = [key for key in path if isinstance(key, str)]
    parents = zip(["", *keys], keys[:-1], strict=False)
    names = [key for parent, key in parents if parent not in _KEYS_OF_NAMED_PARTS] + keys[-1:]
    if len(names) < 2 or (names[-1] == "default" and holds_accounts(names[-2])):  # the user `default` of Redis
        return names
    return names[:-1] if _WRAPPER.fullmatch(names[-1]) else names


def is_prose(path: KeyPath, value: str) -> bool:
    """Return whether a value is prose, a response or the name of a host, whatever secret it seems to name."""
    keys = [key for key in path if isinstance(key, str)]
    parent, name = ["", "", *keys][-2:]
    is_host = parent == "extra_hosts" or (name in _LISTS_OF_HOSTS and re.fullmatch(r"[\w.-]+[:=][\w.:${}-]+", value))
    in_document = dropwhile(lambda key: isinstance(key, int), path)  # a file is a list of documents
    is_own = _OWN_PROSE.match("".join(f"{key}/" for key in in_document)) is not None
    return bool(is_host) or is_own or name in ("description", "record_name")


def secret_name_in(path: KeyPath, value: str) -> str:
    """Return the name that marks the value at a path as a secret, or an empty string.

    That is its own key, or a heading such as `users` directly above a key that may be the name of an account.
    """
    names = names_in(path)
    if not names or any(map(names_variables, names)) or is_prose(path, value):
        return ""
    *_, heading, name = "", *names
    if is_secret_name(name):
        return name
    key = words_of(f"{heading}_{name}").removesuffix("s")  # such as `api_keys`, or `key` below `encryption`
    if key.endswith("_key") and is_secret_name(key) and not is_any_key_name(key):
        return key
    if path[-3:-2] == (name,) and path[-1] == 1 and holds_accounts(name):  # such as `users: [[NAME, VALUE]]`
        return "secret"
    if path[-2:] == (heading, name) and holds_accounts(heading):
        if is_choice(name, value) and not is_password_name(heading):
            return ""
        is_owner = name in ("db", "database", "user") and heading.lower().endswith(("passwords", "secrets", "tokens"))
        if is_owner or not describes(name):
            return "password" if is_password_name(heading) else "secret"
    return ""


def name_of_option(word: str, following: str) -> str:
    """Return the name of an option such as `--password` if the following argument is its secret, or an empty string."""
    has_value = re.fullmatch(r"--[\w.-]+", word) and not following.startswith("-")
    return word[2:] if has_value and is_secret_name(word[2:]) else ""


def holds_accounts(heading: str) -> bool:
    """Return whether the settings below a heading may be names with their passwords."""
    return heading == "secrets" or (_ACCOUNTS.search(words_of(heading)) is not None and not is_about_a_secret(heading))


def describes(name: str) -> bool:
    """Return whether a setting has a name, an address, a method or the like, as `key_prefix` and `auth_mode` do."""
    return name != "users" and (_DESCRIBES.search(words_of(name)) is not None or is_about_a_secret(f"a_{name}"))


def is_choice(name: str, value: str) -> bool:
    """Return whether both words of a pair show it to be a setting such as `storage: memory`, and not an account."""
    return _PROPERTY.search(words_of(name)) is not None and _CHOICE.fullmatch(value) is not None


def suggests_credential(name: str) -> bool:
    """Return whether a name ends in a word such as `login`. The last word says what a value is: `login_page` is a page."""
    words = _WRAPPER.sub("", words_of(name))
    return is_secret_name(words) or (_SUGGESTS_CREDENTIAL.search(words) is not None and not is_about_a_secret(name))


def has_hint(text: str) -> bool:
    """Return whether any word of a name or a text has to do with credentials."""
    return _HINT.search(words_of(text)) is not None
