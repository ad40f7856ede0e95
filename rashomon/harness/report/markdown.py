"""Formats tables, code blocks and untrusted text as GitHub Flavored Markdown."""

from __future__ import annotations

import re
import string
from collections.abc import Iterable, Sequence

from rashomon.common.text import visible

# Text that neither Markdown nor GitHub interprets. A colon inside a word could start an emoji or be part of a URL.
_PLAIN = re.compile(r"""(?!.*www\.)(?:[^\W_]|[ ,.;()='"%/+-]|:(?= ))*""", re.IGNORECASE)
_CODE_SPAN = re.compile(r"\(?`[^`]+`[,.;:)]*")
_WORD = re.compile(rf"{_CODE_SPAN.pattern}(?!\S)|\S+")
_PUNCTUATED = re.compile(r"^(\(?)(.+?(?:\([^()]*\))?)([,.;:)]*)$")
_LIST_NUMBER = re.compile(r"^(\d+)(?=[.)]( |$))")
_ENTITIES = {ord(character): f"&#{ord(character)};" for character in string.punctuation}


def markdown_table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Format a table whose cells are Markdown. Line breaks in a cell become spaces. Pass users' text through `literal`."""
    lines = [columns, ["---"] * len(columns), *rows]
    return "\n".join(f"| {' | '.join(map(_cell, line))} |" for line in lines)


def _cell(text: str) -> str:
    # Python-Markdown would show the backslash of an escaped bar inside a code span, and GitHub requires that backslash.
    text = re.sub(r"`([^`]*)`", lambda span: _code_with_bars(span[1]) if "|" in span[1] else span[0], text)
    return " ".join(text.split()).replace("|", "&#124;")


def _code_with_bars(code: str) -> str:
    return f"<code>{code.replace('<', '&lt;')}</code>"


def literal(text: str) -> str:
    """Return Markdown that shows `text` unchanged on one line, also in a table cell.

    Text with special characters is formatted as code, because GitHub turns `@name` and `#1` into links even if they are
    escaped.
    """
    text = " ".join(visible(text).split())
    if _PLAIN.fullmatch(text):
        return text
    return f"<code>{text.translate(_ENTITIES)}</code>" if "`" in text or "|" in text else f"`{text}`"


def prose(text: str) -> str:
    """Return Markdown for a sentence outside a table. Only its code spans, and words with special characters, become code."""
    words = _WORD.findall(" ".join(visible(text).split()))
    shown = " ".join(map(_word, words))
    return f"\\{shown}" if shown.startswith(("+", "-")) else _LIST_NUMBER.sub(r"\1\\", shown)


def _word(word: str) -> str:
    if _PLAIN.fullmatch(f"{word} ") or _CODE_SPAN.fullmatch(word):
        return word
    fence = "`" * _longer_than_backticks(word)
    return f"{fence} {word} {fence}" if "`" in word else _PUNCTUATED.sub(r"\1`\2`\3", word)


def _longer_than_backticks(text: str) -> int:
    return 1 + max(map(len, re.findall("`+", text)), default=0)


def literal_block(lines: Iterable[str]) -> str:
    """Return a code block that shows `lines` unchanged. Its fence is longer than any run of backticks in the text."""
    text = visible("\n".join(lines))
    fence = "`" * max(3, _longer_than_backticks(text))
    return f"{fence}text\n{text}\n{fence}"
