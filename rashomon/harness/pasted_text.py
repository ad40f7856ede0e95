"""Undoes what a terminal, a list or a word processor has added to shell commands, both in start lines and in examples."""

from __future__ import annotations

import re

_TYPOGRAPHY = str.maketrans("\u2018\u201a\u201c\u201d\u201e\u00a0\u202f", '\'\'"""  ', "\u200b\ufeff\u00ad")
_CLOSING_QUOTE = re.compile(r"(?<![^\W\d])\u2019|\u2019(?![^\W\d])")
"""Matches a closing single quote, but not the apostrophe in a word."""
_COLOR = re.compile(r"\x1b\[[\d;?]*[A-Za-z]")
_LIST_MARK = re.compile(
    r"(?:[-*+\u00b7\u2022\u25e6\u2013\u2014]|\(?(?:\d{1,3}|[a-z])\)|(?:\d{1,3}|[a-z])\.|\d{1,5}(?: -)?"
    r"|(?:(?i:step)|[A-Z][a-z]+) \d+[.:])\s+"
)
"""Matches a bullet or a number, which may also come from `history` or `cat -n`."""
_CODE_SPAN = re.compile(r"`([^`]+)`\.?")
_PROMPT = re.compile(
    r"""(?:\([\w.-]+\)\ +)?(?:
        \u279c\ \ \S+(?:\ git:\(\S+\))?(?:\ \u2717)?(?=\ +[^\s-])  # oh-my-zsh
        | [\w.-]+@[^\s$%>]+(?:\ [^\s$%>-][^\s$%>]*){0,3}?(?:\ ?[$%]|[#>])  # ann@laptop store %
        | [\w.-]+:\S+\ [\w.-]+\$  # laptop:store ann$
        | [~/]\S*(?:\ \(\S+\))?\ [$%] | [~/]\ \#  # ~/store (main) $
        | (?!\#|echo|printf)(?:\S+\ +){0,6}?[\u276f\u03bb] | \u2514\u2500[$#]  # Starship, Kali
        | [a-z-]+\d+>(?=\ +\./)  # node1> ./server
        | (?!\d+%)(?:[\w@.:~/-]+|\[[^]]*\])[$#%] | [$%>\u279c]
    )\ +""",
    re.VERBOSE,
)
_QUOTED_OR_DASH = re.compile(r"""'[^']*'|"[^"]*"|(?<!\S)#.*|(?<!\S)([\u2013\u2014\u2212]-?\w)""")
OPERATOR_LABEL = r"(?:promote|rejoin)(?: +n[1-9]\d*)?"
"""Matches the label of an operator's command, among start lines or examples."""
DASH_PROBLEM = "an option begins with a typographic dash: write `-` or `--`"


def as_typed(text: str) -> str:
    """Return a text with plain quotes, spaces and line breaks, and without colors."""
    return _CLOSING_QUOTE.sub("'", _COLOR.sub("", text).replace("\r\n", "\n").translate(_TYPOGRAPHY))


def without_list_mark(line: str) -> str:
    """Return a line without its indentation, its bullet or number, and the backticks around all of the rest."""
    line = line.strip()
    if mark := _LIST_MARK.match(line):
        line = line[mark.end() :]
    return without_backticks(line)


def without_backticks(text: str) -> str:
    """Return the content of a text that is one span of code in Markdown. Any other text stays as it is."""
    return span[1] if (span := _CODE_SPAN.fullmatch(text)) else text


def split_prompt(line: str) -> tuple[str, str]:
    """Return the shell's prompt at the start of a line, or an empty string, and the rest of the line."""
    prompt = _PROMPT.match(line)
    return (prompt[0].strip(), line[prompt.end() :]) if prompt else ("", line)


def has_typographic_dash(command: str) -> bool:
    """Return whether an option begins with a long dash, which a word processor makes of one hyphen or of two."""
    return any(_QUOTED_OR_DASH.findall(command))
