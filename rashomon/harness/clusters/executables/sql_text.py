"""Removes the values and comments from SQL, and finds out what a statement does.

This file imports only the standard library.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

_NUMBER = r"(?<![\w$])(?:\d|\.\d)(?:[eE][-+]\d|[\w.])*|(?i:(?<!IS )(?<!NOT )\b(?:TRUE|FALSE)\b)"
POSTGRESQL = re.compile(
    r"""(?P<name>"[^"]*")|(?P<comment>--[^\r\n]*)|(?P<nested>/\*)|\b[Ee]'(?:[^'\\]|\\.|'')*'?"""
    rf"""|(?P<string>'(?:[^']|'')*'?)|(?<![\w$])(?P<tag>\$(?!\d)[\w\x80-\U0010ffff]*\$).*?(?:(?P=tag)|\Z)|{_NUMBER}""",
    re.DOTALL,
)
MYSQL = re.compile(
    r"(?P<name>`[^`]*`)|(?P<comment>/\*.*?(?:\*/|\Z)|(?:#|--(?![!-~]))[^\n]*)"
    rf"""|(?P<string>'(?:[^'\\]|\\.|'')*'?|"(?:[^"\\]|\\.|"")*"?)|{_NUMBER}""",
    re.DOTALL,
)
_COMMENT_MARK = re.compile(r"/\*|\*/")
_DOUBT = "\0"
"""Follows a string whose end depends on a setting of the server, such as `NO_BACKSLASH_ESCAPES`."""

_KEYWORDS = re.compile(
    r"[ (]*(BEGIN|START TRANSACTION|COMMIT|END|ROLLBACK|ABORT|SAVEPOINT|RELEASE|SELECT|WITH|CALL|LOCK|NOTIFY|UPDATE"
    r"|(?:INSERT|REPLACE|MERGE)(?: IGNORE)? INTO|DELETE FROM)\b",
    re.IGNORECASE,
)
_SYNONYMS = {"END": "COMMIT", "ABORT": "ROLLBACK", "WITH": "SELECT"}
_SETTINGS = re.compile(r"\ASET STATEMENT .*? FOR ", re.IGNORECASE)
_ROUTINE = re.compile(r"\Z|(SET|SHOW|RESET|DISCARD|DEALLOCATE|USE)\b|SELECT \?\Z", re.IGNORECASE)
_SOURCE = re.compile(
    r"(?P<opens>\()|(?P<closes>\))|\b(?P<query>SELECT)\b"
    r"|\b(?P<verb>(?:INSERT |MERGE )?INTO|DELETE FROM|(?<!DISTINCT )FROM|JOIN|(?<!FOR )(?<!KEY )(?<!DO )(?<!THEN )UPDATE)"
    r" (?:(?:ONLY|IGNORE|LATERAL) )?+(?:\w+\.)?(?P<name>[A-Z_]\w{0,62})\b(?=(?P<call> ?\()?)",
    re.IGNORECASE | re.ASCII,
)
_WRITING_VERBS = ("INSERT INTO", "MERGE INTO", "DELETE FROM", "UPDATE")
_SUBQUERY_NAME = re.compile(r"\b(\w+)(?: ?\([\w, ]*\))? AS (?:(?:NOT )?MATERIALIZED )?\(", re.IGNORECASE)
_WRITES = re.compile(
    r"\b(INSERT|UPDATE|DELETE|REPLACE(?! ?\()|MERGE|CALL|LOCK|NOTIFY|FOR SHARE)\b|_lock\w* ?\(", re.IGNORECASE
)
_CALL = re.compile(r"(?<!:)(?<!AS )(?<!\) )\b([A-Z_]\w{0,62}) ?\(", re.IGNORECASE | re.ASCII)
_NEVER_WRITES = re.compile(
    "SELECT|FROM|JOIN|LATERAL|WHERE|AS|ON|IN|AND|OR|NOT|ANY|ALL|WHEN|THEN|ELSE|BY|VALUES|EXISTS|ARRAY|ROW|DISTINCT|MATERIALIZED"
    "|CAST|EXTRACT|COALESCE|NULLIF|IF|IFNULL|GREATEST|LEAST|COUNT|SUM|MIN|MAX|AVG|ABS|ROUND|LOWER|UPPER|LENGTH|CONCAT|TRIM"
    r"|SUBSTRING|REPLACE|NOW|VERSION|DATABASE|CURRENT_\w+|\w+_TIMESTAMP|CONVERT(_TZ)?|LAST_INSERT_ID|LASTVAL|CURRVAL|FOUND_ROWS"
    r"|SET_CONFIG|UNNEST|GENERATE_SERIES|JSONB?_\w+|TO_\w+|PG_(SLEEP|BACKEND_PID|IS_IN_RECOVERY)|SLEEP|GEN_RANDOM_UUID|UUID",
    re.IGNORECASE,
)
"""Keywords and built-in functions that precede a parenthesis. Any other function may write."""


class SqlSummary(NamedTuple):
    """One statement. See `Statement` in `statements.py` for the other fields."""

    text: str
    pattern: str
    """A text that stays the same with other values, longer lists of values, and other generated names."""
    tables: tuple[str, ...]
    writes: bool
    is_routine: bool = False
    whole: str = ""


class _Source(NamedTuple):
    """A table or a function that follows a `verb` such as `FROM`, within `depth` parentheses."""

    verb: str
    name: str
    depth: int
    is_function: bool


def summarize(sql: str, dialect: re.Pattern[str]) -> Iterator[SqlSummary]:
    """Describe each statement of a text. `dialect` is `POSTGRESQL` or `MYSQL`."""
    is_in_doubt = False
    for part in "".join(_without_values(sql, dialect)).split(";"):
        statement = " ".join(part.split())
        summary = _summary(_SETTINGS.sub("", re.sub(f'["`{_DOUBT}]', "", statement)))
        certain, doubt, _ = statement.partition(_DOUBT)
        if summary.text and not is_in_doubt:  # other statements can have values without quotes
            summary = summary._replace(whole=f"{certain} …" if doubt else certain)
        is_in_doubt = is_in_doubt or bool(doubt)
        yield summary


def _without_values(sql: str, dialect: re.Pattern[str]) -> Iterator[str]:
    position = 0
    while token := dialect.search(sql, position):
        yield sql[position : token.start()]
        position = _end_of_comment(sql, token.start()) if token.lastgroup == "nested" else token.end()
        if token.lastgroup == "name":
            yield token[0]
        elif token.lastgroup in ("comment", "nested"):
            yield " "
        elif token.lastgroup == "string" and f"\\{token[0][0]}" in token[0]:
            yield f"?{_DOUBT}"
        else:
            yield "?"
    yield sql[position:]


def _end_of_comment(sql: str, start: int) -> int:
    depth = 0
    for mark in _COMMENT_MARK.finditer(sql, start):
        depth += 1 if mark[0] == "/*" else -1
        if not depth:
            return mark.end()
    return len(sql)


def _summary(sql: str) -> SqlSummary:
    pattern = re.sub(r"(?:(?:\b\w*\d\w*|[?$])[, ]*)+", "?", sql)
    is_routine = bool(_ROUTINE.match(sql))
    if not (keywords := _KEYWORDS.match(sql)):
        return SqlSummary("", "", (), False, is_routine=True) if is_routine else SqlSummary("", pattern, ("",), True)
    verb = _SYNONYMS.get(keywords[1].upper(), keywords[1].upper())
    subqueries = _SUBQUERY_NAME.findall(sql) if keywords[1].upper() == "WITH" else []
    sources = [source for source in _sources(sql) if source.verb in _WRITING_VERBS or source.name not in subqueries]
    tables = [source for source in sources if not source.is_function]
    called = [source.name for source in sources if source.is_function] if tables else _CALL.findall(sql)
    functions = [name for name in called if not _NEVER_WRITES.fullmatch(name) and name not in subqueries]
    writes = bool(functions or _WRITES.search(sql))
    names = tuple(dict.fromkeys(table.name for table in tables))
    if functions or (writes and not names):
        names = (*names, "")
    text = _name(verb, tables, functions)
    return SqlSummary(text, f"{text} {pattern}", names, writes, is_routine)


def _sources(sql: str) -> Iterator[_Source]:
    """Yield the tables and the functions in their place. The `FROM` in `EXTRACT(year FROM born)` belongs to no query."""
    is_query_by_depth = [True]
    for token in _SOURCE.finditer(sql):
        verb = (token["verb"] or "").upper()
        if token["opens"]:
            is_query_by_depth.append(False)
        elif token["closes"] and len(is_query_by_depth) > 1:
            is_query_by_depth.pop()
        elif token["query"] or verb in _WRITING_VERBS:
            is_query_by_depth[-1] = True
        if verb and (verb != "FROM" or is_query_by_depth[-1]):
            is_function = verb in ("FROM", "JOIN") and bool(token["call"])
            yield _Source(verb, token["name"], len(is_query_by_depth) - 1, is_function)


def _name(verb: str, tables: list[_Source], functions: list[str]) -> str:
    """Name a statement after its first write, a function that may write, or its outermost table."""
    if verb != "SELECT":
        return f"{verb} {tables[0].name}" if tables else verb
    if written := next((table for table in tables if table.verb in _WRITING_VERBS), None):
        return f"{written.verb} {written.name}"
    if functions:
        return f"SELECT {functions[0]}()"
    if tables:
        return f"SELECT FROM {min(tables, key=lambda table: table.depth).name}"
    return verb
