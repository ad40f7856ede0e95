"""Decides which names mark a secret, and which values can be one."""

from __future__ import annotations

import re
from functools import lru_cache

NAME_PARTS = ("pass", "pw", "secret", "token", "cred")
NAME_ENDINGS = (
    "phrase", "pin", "auth(?:orization)?", "cookie", "jwt", "hmac", "salt", "psk", "sig(?:nature)?", "community", "encrypt",
    "key", "bearer",
)  # fmt: skip
"""Every secret name contains one of the parts or has one of the endings, so a text without them has no such name."""
EXPANSION = r"(?:\+|\d{1,2}\}|(?:\d*|[a-z]):-?\d+\})"
"""Matches what follows the colon in `${NAME:+WORD}`, `${NAME:4}` and `${NAME:0:4}`, which is no value of the variable."""
BEFORE_DEFAULT = rf"(?::?[-=]|(?<!env):(?![?\s$(]|\d{{1,2}}:|{EXPANSION}))"
"""Matches the sign in `${NAME:-VALUE}` and in Spring's `${NAME:VALUE}`, but not in `${NAME:0:4}` or `${env:NAME}`."""
VARIABLE = re.compile(
    rf"\$(?:([A-Za-z_]\w*)|\{{(?:env:)?([\w.]+)(?::?\?[^}}]*|{BEFORE_DEFAULT}(?P<default>[^}}]*))?\}})"
)
RANDOM_WORD = re.compile(
    r"(?<![A-Za-z0-9])(?:[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
    r"|[A-Za-z0-9+/]{20,200}={1,2}(?![\w/])"
    r"|(?!0x)(?=(?:[A-Za-z]*\d){2})(?=(?:\d*[A-Za-z]){2})[A-Za-z0-9]{16,}"
    r"|(?=(?:[a-z0-9]*[A-Z]){8})(?=(?:[A-Z0-9]*[a-z]){4})(?![A-Za-z]*[a-z]{6})[A-Za-z0-9]{20,})"
)
"""Matches a word that may be a generated key or token."""

_WORD = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")
_PASSWORD = re.compile(r"passw|passcode|phrase$|(?<!by)(?<!com)(?<!proxy_)pass$|_pass_|pwd(_|$)|pw$|(^|_)pin$")
_ENDS_WITH_PASSWORD = re.compile(r"(pass[a-z]*|phrase|pwd?|pin)$")
"""Tells a password of digits from a number such as `password_history`."""
_OTHER_SECRET = re.compile(
    r"secret|token(?!iz)|credential|(auth|authorization|cookie|bearer)$"
    r"|(^|_)(creds|jwt|hmac|salt|psk|sig|signature|community|encrypt)$"
    r"|(api|access|master|private|shared|admin|licen[cs]e|encryption|signing|auth)_?key$"
)
_ANY_KEY = re.compile(r"(KEY|[a-z]Key|\w[_.-]key)$")
_ABOUT_A_SECRET = re.compile(
    r"(file|path|dir)$|^(no|skip|ask|allow|use|enable|disable|max|min|num)_|^secrets$|initial_(cluster_)?token$"
    r"|_(method|mode|type|plugin|encryption|policy|ttl|timeout|seconds|length|size|count|limit|enabled|required|name|header"
    r"|variables?|env|stdin|command|prompt|store|backend|provider|bucket|algorithm|format|keyspace)$"
    r"|token_(ring|range|rate|interval)s?$"
    r"|(^|_)(primary|foreign|sort|partition|routing|cache|lock|meta|public|idempotency|shard|start|end)_key$"
)
_SECRET_FIELD = re.compile(r"passw|passphrase|secret|token|credential|(key|_pwd)$", re.IGNORECASE)

WORD_WITHOUT_SECRET = (
    r"(?i:true|false|yes|no|on|off|null|none|nil|enabled|disabled|required|optional|localhost|always|never)"
    r"|cert|mtls|anonymous|open|(SIG)?(TERM|INT|KILL|QUIT|HUP|USR[12])"
    r"|(?i:text|integer|(big)?int|uuid|bytea|(var)?char(\(\d+\)?)?),?"
    r"|trust|reject|peer|ident|md5|scram-sha-256|simple|(?i:basic|bearer|apikey)|jwt(,.*)?|(mysql_native|caching_sha2|sha256)_password|access_token"
)
"""Matches a switch, a signal, a type of column or a method of authentication."""
_NO_VALUE = re.compile(
    rf"{WORD_WITHOUT_SECRET}"
    r"|(127\.0\.0\.1|0\.0\.0\.0|localhost)(:\d+)?|\W*|\*{3}.*|%s|\{[\w.]+\}?|<[\w -]+>|\$\d|(\$[({]|`).*"
    r"|(\.{0,2}|~|\$\w+)/[a-z\d_./-]*|\S+\.(key|pem|crt|txt|json|conf)|\w+://[^@]*|\S+:\d+:\d+",
    re.DOTALL,
)
"""Also matches a placeholder, an expression, a path, an address or a position in a file."""
_PATH_OF_KEY = re.compile(r"[\w./~$-]*/[a-z][a-z\d_.-]*")
_ORDINARY_WORD = re.compile(
    r"postgres(ql)?|mysql|mariadb|redis|mongo(db)?|root|admin|user|guest|test|example|default|pass(word)?|token|app|dev"
    r"|repl|replica(tion|tor)?|primary|standby|master|leader|follower|majority|cluster|server|data(base)?|local|production|profile"
    r"|get|put|set|read|write|delete|(re)?start|stop|reload|promote|status|maintenance|first|second|third|last|final|fast|slow|full"
    r"|for|while|until|done|then|else|elif|case|esac|function",
    re.IGNORECASE,
)


@lru_cache(maxsize=4096)
def is_secret_name(name: str) -> bool:
    """Return whether a variable, an option, a setting or a header with this name holds a secret."""
    words = words_of(name)
    is_marked = _PASSWORD.search(words) or _OTHER_SECRET.search(words) or _ANY_KEY.search(name)
    return bool(is_marked) and not is_about_a_secret(name) and name not in ("PWD", "OLDPWD")


def is_about_a_secret(name: str) -> bool:
    """Return whether a name such as `password_file` only resembles that of a secret."""
    return _ABOUT_A_SECRET.search(words_of(name)) is not None


def is_password_name(name: str) -> bool:
    """Return whether a name marks a secret that a person has chosen, and that may thus be a word or a number."""
    return is_secret_name(name) and bool(_PASSWORD.search(words_of(name)))


def is_any_key_name(name: str) -> bool:
    """Return whether a name is secret only because it ends in `key`, which the keys of a store do too."""
    return is_secret_name(name) and not is_password_name(name) and not _OTHER_SECRET.search(words_of(name))


def is_secret_field(name: str) -> bool:
    """Return whether a field of an application's data holds a secret. There, `community` or `pass` is an ordinary name."""
    return _SECRET_FIELD.search(name) is not None


def can_be_secret(value: str, name: str = "password") -> bool:
    """Return whether a value in the place of a secret is the secret itself, unlike `yes`, `$TOKEN` or a count."""
    if _NO_VALUE.fullmatch(value) or VARIABLE.fullmatch(value.strip("\"'\\")):
        return False
    if re.fullmatch(r"-?\d{1,5}(\.\d+)?", value):
        return is_password_name(name) and len(value) >= 3 and _ENDS_WITH_PASSWORD.search(words_of(name)) is not None
    return not (is_any_key_name(name) and (len(value) < 6 or _PATH_OF_KEY.fullmatch(value)))


def is_ordinary_word(word: str) -> bool:
    """Return whether logs and reports have a word anyway, even if it is also a password."""
    return _ORDINARY_WORD.fullmatch(word) is not None


def words_of(name: str) -> str:
    """Return the words of a name in lower case, joined by underscores."""
    return "_".join(_WORD.findall(name)).lower()
