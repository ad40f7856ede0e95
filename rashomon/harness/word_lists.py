"""The lists of words that can decide between `valid` and `violation` in a flow or a recording.

Each stands where no experiment can decide. Other words only order findings, redact secrets, or help the replay, whose
failure gives `unknown`.
"""

from __future__ import annotations

import re

# After a failed request, a new row with such a value is not compared, unless a serial trial has the value too.
FAILURE_VALUE = re.compile(
    r"(?i)([\w.]+[._ ])?(cancell?ed|failed|failure|rejected|refused|declined|denied|error|conflict|aborted|void(ed)?)"
)

# Equal IDs of fewer than eight characters count as the same only in one column, and in the columns that are named after it or
# its table. Primary keys of different lists may be equal by chance.
PRIMARY_KEY = re.compile(r"(?i)id|_id|pk")

# A recorded request may have had no effect if its response has one of these five signs, and no serial trial has.
ERROR_KEY = re.compile(r"(?i)(user|field|validation)?_?err(ors?)?_?(message|msg|code)?")
SUCCESS_KEY = re.compile(r"(?i)(is_?)?(ok|success(ful)?|succeeded|valid|accepted|applied|status|result)")
FAILURE_WORD = re.compile(r"(?i)error|fail(ed|ure)?|invalid|denied|rejected|refused|declined")
ERROR_CLASS = re.compile(
    r"(?!btn|button|text-|bg-)([a-z]+[_-]+)*(errors?(list|note|[_-][a-z]+)?|is-invalid|alert-(danger|warning))"
)
REFUSAL_WORD = re.compile(
    r"\b(error|fail(?:ed|ure)|invalid|denied|rejected|refused|declined|conflict|expired|insufficient|incorrect|sorry"
    r"|already|cannot|could not|unable|unavailable|no longer|try again|too many|sold out|out of stock|some(?:one|body) else"
    r"|stale|retry|another (?:user|process|request)|in the meantime|not (?:allowed|available|enough|found|saved|valid))\b"
)

# A recorded logout is not replayed, and a login is tested only if it inserts a compared row. The time that a login stores
# first is not compared. The report lists all of these.
SESSION_DELETION = re.compile(r"DELETE \S*/(sessions?|login|auth|token)(/current)?/?|POST \S*/session\?_method=delete")
# These patterns match the words of a route, joined by spaces.
LOGOUT = re.compile(r"\b(log ?(out|off)|sign ?out)( (php|json|aspx?|do|all|user|mutation|method delete))?$")
LOGIN = re.compile(r"\b((log|sign) ?in|(o?auth|refresh|renew) token|(auth|token|jwt|session|post|api) refresh)$")
PASSWORD_LOGIN = re.compile(r"\b((log|sign) ?[io]n|authenticat\w+|auth with|jwt)\b|\b(auth|sessions?|tokens?)$")
SIGNS_OBJECT = re.compile(r"\b(?!(user|account|session|auth|tenant|org)s?\b)\w+ id sign ?(in|out)$")
"""Such as `POST /tools/7/sign-out`, which lends a tool."""
ACCOUNT_CHANGE = re.compile(r"\b(regist\w+|sign ?up|reset|change|forgot|settings)\b")
