"""Finds the strings that a program assigns to a name. Python is parsed, and other languages are only searched."""

from __future__ import annotations

import ast
import re
import tokenize
import warnings
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from io import StringIO
from itertools import pairwise

from rashomon.secrets.command_lines import places_in_arguments
from rashomon.secrets.key_paths import KeyPath, name_of_option
from rashomon.secrets.names import is_password_name, is_secret_name, words_of
from rashomon.secrets.settings import Setting, parsing, setting_within
from rashomon.secrets.text import HIDDEN, SecretPlace, named_places

_LOOKUP = re.compile(r"(?i)get|env|default|config|option|argument|header|^(set|pop|fetch)$")
"""Matches a function whose first argument is a name, and whose second is its value or its default."""
_DECODER = re.compile(r"fromhex|unhexlify|b\d\ddecode|^(str|bytes|[Ff]ield)$")
_TAKES_PASSWORD = re.compile(
    r"[a-z]Auth$|(Plain|Basic|Password)Credentials?$|^Secret|^(set|check|hash|generate)_password"
)
_LOGINS = ("login", "auth", "authenticate")
"""The functions that take a password after a user. All but `login` also take it alone."""
_ACTION = re.compile(r"(check|verify|validate|is|has|(re)?set|change|update|delete|handle|on|test|parse|next)_")
"""Matches the name of a function that does something with a secret, and returns a result or a message."""
_HEADER = re.compile(r"(?i)authorization|cookie|\w+(-\w+)+")
_PLACEHOLDER = re.compile(r"(?i)missing|absent|unknown|unset|undefined|empty|not.?(found|set)")
_CONNECTION_STRING = re.compile(r"(?i)\b(host|server|dbname|database|user|uid)=")
_IDENTIFIER = re.compile(r"[\w.-]+")
_STRING = re.compile(r""""((?:\\.|[^"\\\n])*)"|'((?:\\.|[^'\\\n])*)'|`([^`$]*)`""")
_NAME = (
    r"""(?i:env|get|fetch|default|property)\w{0,20}\(\s*["'](?P<variable>[\w.-]+)(?=["']\s*,)"""
    r"|(?<![\w-])(?P<name>[A-Za-z_][\w-]*+)"
)
_TYPE = r"(?::\s*| )[&\w\[\]]+ (?==)"
_OPERATOR = (
    r"(?P<comparison>[=!]==?|\.equals\()|(?P<result>\(\)[\w :]{0,30}\{\s*return\b)"
    r"|:?=>?|:|\|\|=?|\?[?:]|or\b|\.(?:unwrap_or|orElse)\(|(?(variable),|(?!))"
)
_FALLBACK = r"""[\w\s.\[\]()"']{1,100}?(?:\|\||\?\?)"""
_STRINGS = (
    r"(?:\[\]\w+)?(?P<list>[\[{(]\s*)?"
    rf"(?P<strings>(?:{_STRING.pattern})(?(list)(?:\s*,\s*(?:{_STRING.pattern}))*))"
)
_ASSIGNMENT = re.compile(rf"""(?:{_NAME})(?=["'\])]*(?:{_TYPE})?\s*(?:{_OPERATOR})(?:{_FALLBACK})?\s*{_STRINGS})""")
"""Matches a name and its strings, as in `pass := "a"`, `env.PASS || "a"`, `getenv("PASS", "a")` and `keys = ["a", "b"]`."""

_NamedNodes = Iterator[tuple[KeyPath, ast.expr]]


@lru_cache(maxsize=32)  # each run of a search copies the same files
def read_constants(source: str, suffix: str) -> tuple[Setting, ...]:
    """Return the strings of a program that have a name. Raises `UnreadableSettings` for Python that does not parse."""
    is_python = suffix == ".py" or re.match(r"#!.*python", source)
    with parsing():
        return tuple(_python_constants(source) if is_python else _other_constants(source))


def without_identifiers(source: str) -> str:
    """Return Python with plain words for its long identifiers, such as `StoreV2ServiceV1Stub`, also in its strings."""
    names = set()
    with suppress(tokenize.TokenError, SyntaxError):
        tokens = tokenize.generate_tokens(StringIO(source.removeprefix("\ufeff"), newline=None).readline)
        names = {token.string for token in tokens if token.type == tokenize.NAME}
    return re.sub(r"\w{16,}", lambda word: words_of(word[0]) if word[0] in names else word[0], source)


def _other_constants(source: str) -> Iterator[Setting]:
    for match in _ASSIGNMENT.finditer(source):
        name = match["name"] or match["variable"]
        if match["result"] and _ACTION.match(words_of(name)):
            continue
        for string in _STRING.finditer(source, *match.span("strings")):
            group = string.lastindex or 0
            if not (match["comparison"] or match["result"]) or _may_be_compared_secret(name, string[group]):
                yield Setting((name,), string[group], *string.span(group))


def _may_be_compared_secret(name: str, value: str) -> bool:
    """Return False for a comparison such as `token == "comma"` or `token == "NOT_FOUND"`, which a parser has."""
    return is_password_name(name) or not (value.isalpha() or re.fullmatch("[A-Z_]+", value))


def _python_constants(source: str) -> Iterator[Setting]:
    first = int(source.startswith("\ufeff"))
    with warnings.catch_warnings(action="ignore"):
        tree = ast.parse(source[first:])
    line_starts = [first, *(end.end() for end in re.finditer(r"\r\n?|\n", source))]

    def position(line: int | None, column: int | None) -> int:
        """Convert a position of `ast`, whose columns count bytes."""
        assert line is not None and column is not None
        start = line_starts[line - 1]
        return start + len(source[start : start + column].encode()[:column].decode("utf-8", "ignore"))

    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and _CONNECTION_STRING.search(_text_of(node)):
            start, end = position(node.lineno, node.col_offset), position(node.end_lineno, node.end_col_offset)
            yield from _passwords_of_connection(source[start:end], start)
        for place, word in _places_of_command(node):
            start, end = position(word.lineno, word.col_offset), position(word.end_lineno, word.end_col_offset)
            setting = setting_within(source, start, end, (place.name,), _text_of(word))
            if setting.replacement == HIDDEN:  # the literal has no escapes, so the rest of the word can stay
                setting = setting._replace(start=setting.start + place.start, end=setting.start + place.end)
            yield setting._replace(value=place.value)
        for name, value in _named_values(node):
            for path, string in _strings(value, name):
                start = position(string.lineno, string.col_offset)
                end = position(string.end_lineno, string.end_col_offset)
                yield setting_within(source, start, end, path, _text_of(string))


def _passwords_of_connection(literal: str, offset: int) -> Iterator[Setting]:
    """Yield the passwords in a literal such as `"host=db password=VALUE"`, which begins at an offset of its file."""
    for place in named_places(literal, is_prose=False):
        if is_password_name(place.name) and literal.endswith("=", 0, place.start):
            value = re.split(r";\w[\w ]*=", place.value)[0]
            yield Setting((place.name,), value, offset + place.start, offset + place.start + len(value))


def _places_of_command(node: ast.AST) -> Iterator[tuple[SecretPlace, ast.expr]]:
    """Yield the secrets in the words of a command such as `["redis-cli", "-a", VALUE]`, each with its word."""
    match node:
        case ast.List(items) | ast.Tuple(items) | ast.Call(_, items):
            words = [_text_of(item) or "$unknown" for item in items]
            if words and not words[0].startswith("-") and any(word.startswith("-") for word in words):
                yield from ((place, items[index]) for index, place in places_in_arguments(words) if place.is_literal)


def _named_values(node: ast.AST) -> _NamedNodes:
    """Yield the expressions to which a node gives a name."""
    match node:
        case ast.Assign(targets, value):
            for target in targets:
                yield from _assigned(target, value)
        case ast.AnnAssign(target, _, ast.expr() as value) | ast.NamedExpr(target, value):
            yield from _assigned(target, value)
        case ast.keyword(str() as name, value):
            yield (name,), value
        case ast.Dict(keys, values):
            yield from (((_text_of(key),), value) for key, value in zip(keys, values, strict=True) if key)
        case ast.arguments():
            positional = zip(reversed([*node.posonlyargs, *node.args]), reversed(node.defaults), strict=False)
            for parameter, default in (*positional, *zip(node.kwonlyargs, node.kw_defaults, strict=True)):
                if default:
                    yield (parameter.arg,), default
        case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) if _returns_secret(node):
            yield from (((name,), result) for result in _results(node, name))
        case ast.Compare(left, [ast.Eq() | ast.NotEq()], [right]):
            for named, value in (left, right), (right, left):
                if _may_be_compared_secret(_name_of(named), _text_of(value)):
                    yield (_name_of(named),), value
        case ast.List(items) | ast.Tuple(items):
            yield from _secrets_of_command(items)
            yield from _values_of_pairs(node)
        case ast.Call(_, arguments):
            yield from _secrets_of_command(arguments)
            yield from _named_arguments(node)


def _returns_secret(function: ast.FunctionDef | ast.AsyncFunctionDef) -> bool:
    is_route = any(isinstance(decorator, ast.Call) for decorator in function.decorator_list)
    return is_secret_name(function.name) and not (is_route or _ACTION.match(words_of(function.name)))


def _results(node: ast.AST, function: str) -> Iterator[ast.expr]:
    """Yield the expressions that a function returns, if they may be the secret that its name says."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.Return):
            if child.value and _may_be_compared_secret(function, _text_of(child.value)):
                yield child.value
        elif not isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef):
            yield from _results(child, function)


def _secrets_of_command(arguments: list[ast.expr]) -> _NamedNodes:
    """Yield the secrets in words such as `"--password", VALUE` or `"AUTH", VALUE`."""
    words = [_text_of(argument) for argument in arguments]
    for index, (option, value) in enumerate(pairwise(words), 1):
        if name := name_of_option(option, value):
            yield (name,), arguments[index]
    is_list_of_commands = all(word.isalpha() and word.isupper() for word in words)
    if "AUTH" in words[-3:-1] and not is_list_of_commands:
        yield ("password",), arguments[-1]


def _values_of_pairs(node: ast.List | ast.Tuple) -> _NamedNodes:
    """Yield the values of `[("password", VALUE)]` and of a header. A lone `("password", "email")` is more likely two names."""
    for pair in node, *node.elts:
        match pair:
            case ast.Tuple([name, value]) | ast.List([name, value]):
                if pair is not node or _HEADER.fullmatch(_text_of(name)):
                    yield (_text_of(name),), value


def _assigned(target: ast.expr, value: ast.expr) -> _NamedNodes:
    if isinstance(target, ast.Tuple) and isinstance(value, ast.Tuple):
        for pair in zip(target.elts, value.elts, strict=False):
            yield from _assigned(*pair)
    else:
        yield (_name_of(target),), value


def _named_arguments(call: ast.Call) -> _NamedNodes:
    function = _name_of(call.func)
    has_only_user = len(call.args) == 1 and (
        function == "login" or any("pass" in str(each.arg) for each in call.keywords)
    )
    is_auth_command = "command" in function.lower() and call.args[1:] and _name_of(call).lower() == "auth"
    if call.args and (
        _TAKES_PASSWORD.search(function) or is_auth_command or (function in _LOGINS and not has_only_user)
    ):
        after_user = call.args[1:] if "Credential" in function else []
        yield from ((("password",), argument) for argument in after_user or call.args[-1:])
    elif _LOOKUP.search(function):
        options = [name for name in map(_text_of, call.args) if name.startswith("-")]
        name = options[-1] if options else _name_of(call)
        if _IDENTIFIER.fullmatch(name):
            yield from (((name,), default) for default in _defaults(call, (name,)) if _text_of(default) not in options)


def _defaults(call: ast.Call, path: KeyPath) -> list[ast.expr]:
    """Return the defaults of a lookup. A word such as `missing` is no token, but it may be a password."""
    defaults = [*call.args[1:2], *(each.value for each in call.keywords if each.arg in ("default", "fallback"))]
    is_password = any(is_password_name(str(name)) for name in path)
    return [default for default in defaults if is_password or not _PLACEHOLDER.fullmatch(_text_of(default))]


def _strings(node: ast.expr, path: KeyPath) -> _NamedNodes:
    """Yield the literals that can become the value of an expression, or a part of it."""
    parts: list[ast.expr] = []
    match node:
        case ast.Constant(str() | bytes()) | ast.JoinedStr([ast.Constant()]):
            yield path, node
        case ast.Dict(keys, values):
            for key, value in zip(keys, values, strict=True):
                yield from _strings(value, (*path, _text_of(key)) if key else path)
        case ast.Tuple([user, password]) if str(path[-1]).lower().endswith("auth"):
            yield from _strings(user, ("user",))
            parts = [password]
        case ast.List(items) | ast.Tuple(items) | ast.Set(items):
            for index, item in enumerate(items):
                yield from _strings(item, (*path, index))
        case ast.BoolOp(_, values):
            parts = values
        case ast.Lambda(_, body):
            parts = [body]
        case ast.IfExp(_, body, orelse):
            parts = [body, orelse]
        case ast.BinOp(ast.Constant() | ast.BinOp() as left, ast.Add(), ast.Constant() as right):
            parts = [left, right]
        case ast.Call(ast.Attribute(receiver, "encode" | "strip" | "split")):
            parts = [receiver]
        case ast.Call(function, arguments) if _DECODER.search(_name_of(function)):
            parts = [*arguments[:1], *(keyword.value for keyword in node.keywords if keyword.arg == "default")]
        case ast.Call(function) if _LOOKUP.search(_name_of(function)) and not is_secret_name(_name_of(function)):
            parts = _defaults(node, path)
    for part in parts:
        yield from _strings(part, path)


def _name_of(node: ast.expr) -> str:
    """Return the name of a variable or an attribute, or the key in `config["KEY"]` or `config.get("KEY")`."""
    match node:
        case ast.Name(name) | ast.Attribute(_, name):
            return name
        case ast.Subscript(_, key) | ast.Call(_, [key, *_]):
            return _text_of(key)
    return ""


def _text_of(node: ast.expr) -> str:
    match node:
        case ast.Constant(str() as text) | ast.JoinedStr([ast.Constant(str() as text)]):
            return text
        case ast.Constant(bytes() as data):
            return data.decode("utf-8", "replace")
    return ""
