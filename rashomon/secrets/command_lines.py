"""Finds the places of secrets in commands, and in the statements and configurations within them. Nothing is run."""

from __future__ import annotations

import re
from bisect import bisect
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import PurePath

from rashomon.secrets.names import BEFORE_DEFAULT, VARIABLE, is_ordinary_word, is_secret_name
from rashomon.secrets.text import ARRAY, QUOTED, SecretPlace, array_elements, places_in_text, places_of, value_at

_TOKEN = re.compile(
    r"""(?P<end>(?<!\S)#.*|[\n;|&()`])|\\\n"""
    r"""|(?P<word>(?:'[^']*'|"(?:\\.|[^"\\])*"|\$\{[^}\n]{0,200}\}|\$\([^()\n]*\)|\\.|[^\s;|&()`\\,]|,(?!["']))+)"""
)
_IN_QUOTES = re.compile(r"""\[?(?:'([^']*)'|"((?:\\.|[^"\\])*)"|\\"(.*)\\")[,\]]*""", re.DOTALL)
_OPTION = re.compile(r"--?([A-Za-z][\w.-]+)(?:=(.*))?", re.DOTALL)
_SHORT_OPTION = re.compile(r"-([pPawW])=?(.*)", re.DOTALL)
_USER_OPTION = re.compile(r"-[uU]|--user")
_SWITCHES_AND_USER = re.compile(r"-[fikLsSv]*u|--user")
_LOGIN = re.compile(r"(?:-u|--user=)?[\w.@-]+:(?!//|\d{2,5}(?:[/,]|$))(.+)")
"""Matches `user:password`, but no address, which another program may take after `-u`."""

_LETTERS_BY_PROGRAM = {
    re.compile(r"mysqld\w*|mariadbd.*|mongo[ds]|psql|pg_\w+|pgbench|postgres|initdb|create(db|user)|etcd(ctl)?"): "",
    re.compile(r"mysql\w*|mariadb.*|mycli|mongo\w*|cqlsh|cypher-shell|rabbitmqadmin|sshpass"): "p",
    re.compile(r"(redis|valkey|keydb)-(cli|benchmark)"): "a",
    re.compile(r"sqlcmd|mosquitto_\w+"): "P",
    re.compile(r"ldap\w+"): "w",
    re.compile(r"mkdir|mktemp|cp|rsync|install|tee|ls|grep|wait|set|read|test|\[+|declare|local"): "",
    re.compile(r"curl|cargo|mvn|gradle|compose|docker-compose|npx|dotnet"): "",
    re.compile(r"sysctl|pgrep|pkill|ps|which|type|unshare|nc|ssh|tmux|nginx|haproxy|memcached|rabbitmqctl"): "",
}  # fmt: skip
"""The options of one letter that take a password. Other programs use the same letters for ports, paths and switches."""
_PROMPTING_PROGRAM = re.compile(r"mysql\w*|mariadb.*|psql|pg_\w+|create(db|user)")
"""Matches the programs that ask for the password if none is attached to the option."""
_OTHER_VALUE = re.compile(
    r"\d{1,5}|[-$<{].*|.*/.*|\S*:(\d{2,5}\b|[${]).*|[\d.]+\.\d+|[a-z_.]+=\w+|\w+::\w+|\d+[a-z]{1,2}|[a-z\d-]+(\.[a-z]+)+|.*\s.*"
    r"|(node|server|replica(set)?|peer|worker|data|db|raft|wal|n)s?[-_]?[a-z]?\d+",
    re.DOTALL,
)
"""Matches a port, an option, a placeholder, a path, an address, a setting, a duration or the name of a replica."""
_LIKE_A_PASSWORD = re.compile(r"(?=.*[A-Za-z])(?:.*[!@#%^&*?+]|.*\d[A-Za-z]|.*\d\d|(?=.*[A-Z]).*\d).*|\d{6,}")
_LIKE_A_MODE = re.compile(r"[a-z-]+(ance|ence|[st]ion|ment|ity|ive|able|only|over|[ae]ry)")
"""Matches a word such as `maintenance` or `failover`."""
_LONG_OPTION = re.compile(r"-(?:p[aeiouylr][a-z-]*|[aw][a-z-]+(?::.*)?|[A-Za-z][A-Za-z-]+=.*)")
"""Matches what may be an option with one dash, such as `-peers` or `-port=8001`, as Go programs have."""
_MIN_UNUSUAL_LENGTH = 7

_ARGUMENT = rf"""(?:{QUOTED}|(?![-<>])([^\s"';|&)]+))"""
_END = r"""(?=[ \t\r]*(?:$|[;|&)"'#]|\d?>|\\n))"""
_SETTING = re.compile(
    rf"""(?:^[ \t]*|["']|\\n|(?i:\bset) )(?P<name>[A-Za-z][\w.-]*)[ \t]+(?={_ARGUMENT}{_END})""", re.M
)
"""Matches the name in a line of a configuration, such as `requirepass VALUE`."""
_ECHO = rf"\b(?:echo|printf)(?: -n| '%s(?:\\n)?')? +{_ARGUMENT}"
_SECRET_FILE = r"(?!\S{0,200}\.log\b)\S{0,200}(?i:passw|pass\b|pw|secret|token|keyfile|cookie)[^\s;&|<]{0,200}"
_FILE_OPTION = re.compile(r"(?:pw|password-?)file[= ]([\w./$-]+)")
_STATEMENTS = [
    re.compile(pattern, re.MULTILINE)
    for pattern in (
        rf"(?i:\bsentinel auth-pass|\b(?:add_user|change_password|AUTH2))[ \t]+\S+[ \t]+{_ARGUMENT}",
        rf"(?i:\bsentinel (?:set \S+ auth-pass|sentinel-pass)|\bset-initial-password)[ \t]+{_ARGUMENT}",
        rf"\b(?:mc alias set \S+|htpasswd -\w*b\w*) \S+ \S+ {_ARGUMENT}",
        rf"""(?:(?<![\w-])AUTH|-cli .{{1,200}} auth)[ \t]+(?:[^\s"']+[ \t]+)??{_ARGUMENT}{_END}""",
        rf"\b(?:vault|bao) (?:login|operator unseal|token create.{{0,200}} -id)[ =]{_ARGUMENT}",
        rf"(?:\b(?:mysql|mariadb-)admin .{{0,200}} password|\bWITH PASSWORD(?! NULL)|password-stdin *<<<) +{_ARGUMENT}",
        r"""\b(?:requirepass|masterauth) ([^\s/"'.]+)/""",  # within a command of sed
        r""""\w+" "([^"]+)"' *>+ *\S{0,200}userlist""",
        rf"""(?:\buser add |\baddauth digest |_USER=["']?)[A-Za-z][\w.-]*:{_ARGUMENT}""",
        r"""(?i:\b(?:set)?user) \S+ (?:\S+ ){0,4}?on (?:\S+ ){0,8}?["'\\]?>([^\s"'>]+)""",
        rf"(?i:\b(?:auth|login|changeUserPassword))\([^(),]{{0,200}}, *{QUOTED}\)",
        rf"{_ECHO}(?= *(?:>>? *|\| *(?:sudo )?tee (?:-a )?){_SECRET_FILE})",
        _ECHO + r"(?= *\|(?!\|| *(?:grep|tee)\b)[^;&\n]{0,200}(?i:passw|pass\b|secret|token|user add))",
        rf"(?:> *|\btee ){_SECRET_FILE} *<<< *{_ARGUMENT}",
        rf"> *{_SECRET_FILE} *<<-? *\S+\n\t*([^\s=:]+)\n\t*\w+$",
        rf"(?:pw|password-?)file[= ]<\((?:echo|printf) +{_ARGUMENT}",
        r"""(?<![^\s"'])[\w.*-]+:(?:\d+|\*):[\w*-]+:[\w*-]+:([^\s"']+)""",  # a line of .pgpass
        r"""(?:\b(?:sqlplus|sqlldr|expdp|impdp|dgmgrl|rman target)(?: +-\w+)*|^[ \t]*(?i:connect)(?= \S+@))"""
        r""" +["']?[\w#]+/(?:\\?")?([^\s@"'\\;]+)""",
        rf"(?i:\bvariable_value *= *(?={QUOTED}\s+WHERE variable_name *= *.[\w-]*(?:password|credentials)\b))",  # ProxySQL
    )
]  # fmt: skip
_KEY = re.compile(r"""(?:[?&]key=|(?<!\S)--key[ =])["']?([\w+=-]{8,})(?![^\s&"'])""")
_ASSIGNMENT = re.compile(rf"(?<![\w$-])(\w+)=|\$\{{([\w.]+){BEFORE_DEFAULT}")
_FUNCTION = re.compile(r"(?<![\w-])([\w-]+) *\(\)\s*\{|\bfunction +([\w-]+)")
_PARAMETER = re.compile(r"\$\{?([1-9])\}?")
_INDEXED = re.compile(r"(?<![\w$-])(\w+)\[[^]\s]*\]=")
_COOKIE_OPTION = re.compile(r"-[fikLsSv]*b|--cookie")
_COOKIE = re.compile(r"""([\w.-]+)=([^\s;"']+)""")
_SESSION = re.compile(r"(?i)sess|sid$|login|remember")
_JSON_STRING = re.compile(r"""(?:-d|--data[\w-]*=)?['"]?\\?"'?(.+?)'?\\?"['"]?""")
_MAX_DEPTH = 3


def places_in_script(script: str) -> list[SecretPlace]:
    """Return the places of secrets in a script or a configuration, also in the assignments of the variables there."""
    code = re.sub(r"(?m)^[ \t]*#.*", lambda comment: " " * len(comment[0]), script)
    places = [*places_in_text(code, is_prose=False), *_places_in_commands(code, _MAX_DEPTH)]
    places += places_in_text(script) if code != script else ()
    places += (place for pattern in _STATEMENTS for place in places_of(pattern, code, "password"))
    places += places_of(_KEY, code, "KEY")
    for setting in _SETTING.finditer(code):
        if is_secret_name(setting["name"]) and _is_setting(setting):
            places += filter(None, [value_at(code, setting.end(), setting["name"])])
    for file in set(_FILE_OPTION.findall(code)):
        places += places_of(re.compile(rf"{_ECHO}(?= *> *{re.escape(file)}\b)"), code, "password")
    for element in _INDEXED.finditer(code):
        if is_secret_name(element[1]):
            places += filter(None, [value_at(code, element.end(), element[1])])
    for array in ARRAY.finditer(code):
        places += (place.moved(array.start(2)) for place in _places_in_array(array[1], array_elements(array), code))
    places = [place._replace(value=place.value.removesuffix("\\n")) for place in places]
    return _innermost(_with_sources(places, script))


def _places_in_array(name: str, elements: str, script: str) -> Iterator[SecretPlace]:
    """Yield the secrets of the options in an array of bash."""
    before_use = script[: max(0, script.find(f"${{{name}[@]"))]
    command = before_use.rpartition("\n")[2].removesuffix('"')  # the program decides what an option of one letter means
    places = _places_in_commands(command + elements, _MAX_DEPTH)
    yield from (place.moved(-len(command)) for place in places if place.start >= len(command))


def _with_sources(places: list[SecretPlace], script: str) -> list[SecretPlace]:
    """Add the places from which the variables and the parameters of functions in these places get their values."""
    positions_by_variable: dict[str, list[int]] = {}
    for assignment in _ASSIGNMENT.finditer(script):
        variable = assignment[1] or assignment[2]
        positions_by_variable.setdefault(variable, []).append(assignment.end())
        if assignment[2] and is_secret_name(variable) and (reference := VARIABLE.match(script, assignment.start())):
            places.append(SecretPlace(reference.start(), reference[0], variable))
    functions = list(_FUNCTION.finditer(script))
    followed: set[tuple[int, str]] = set()
    for place in places:  # the list grows
        if parameter := _PARAMETER.fullmatch(place.value):
            count = bisect(functions, place.start, key=re.Match.start)
            if count and (count, parameter[1]) not in followed:
                followed.add((count, parameter[1]))
                function = functions[count - 1]
                places += _arguments(script, function[1] or function[2], int(parameter[1]), place.name)
        elif reference := VARIABLE.fullmatch(place.value):
            if reference["default"]:
                places.append(SecretPlace(place.start + reference.start("default"), reference["default"], place.name))
            positions = positions_by_variable.pop(reference[1] or reference[2], ())
            places += filter(None, (value_at(script, position, place.name) for position in positions))
    return places


def _arguments(script: str, function: str, number: int, name: str) -> Iterator[SecretPlace]:
    """Yield the argument with this number in each call of a function."""
    earlier = rf"""(?:(?:'[^']*'|"[^"]*"|[^\s"';|&])++[ \t]+){{{number - 1}}}"""
    call = rf"(?:^|[;&|{{]|\b(?:do|then|else) )[ \t]*{function}[ \t]+(?!\(){earlier}{_ARGUMENT}"
    return places_of(re.compile(call, re.MULTILINE), script, name)


def _is_setting(match: re.Match[str]) -> bool:
    """Return whether a secret name and one more word are a setting, unlike `echo "password changed"`."""
    return not (match[0].startswith(("'", '"')) and re.fullmatch(r"(?i)password|token|secret|auth", match["name"]))


def _innermost(places: Sequence[SecretPlace]) -> list[SecretPlace]:
    """Leave out a place such as the whole of `echo "password=VALUE" > secrets`, which contains the exact one."""
    kept: list[SecretPlace] = []
    for place in sorted(places, key=lambda place: (place.start, -place.end)):
        if kept and place.end <= kept[-1].end and (place.is_literal or place.name == "cookie"):
            if place.start == kept[-1].start:
                continue
            if re.search(r"[\s=:]['\"]?$", kept[-1].value[: place.start - kept[-1].start]):
                kept.pop()
        kept.append(place)
    return kept


def _places_in_commands(script: str, depth: int) -> Iterator[SecretPlace]:
    starts: list[int] = []
    words: list[str] = []
    for token in _TOKEN.finditer(script + "\n"):
        if token["word"]:
            quoted = _IN_QUOTES.fullmatch(script, *token.span())
            start, end = quoted.span(quoted.lastindex or 0) if quoted else token.span()
            starts.append(start)
            words.append(script[start:end])
            if depth and (inner := re.search(r"""(?:^|\$\(|["'])(?=[^"']*\s)""", words[-1])):
                nested = _places_in_commands(words[-1][inner.end() :].removesuffix(inner[0]), depth - 1)
                yield from (place.moved(start + inner.end()) for place in nested)
        elif token["end"]:
            for index, place in (*places_in_arguments(words), *_places_in_request(words)):
                quoted = _IN_QUOTES.fullmatch(place.value)
                group = quoted and quoted.lastindex
                unquoted = (
                    SecretPlace(place.start + quoted.start(group), quoted[group], place.name)
                    if quoted and group
                    else place
                )
                yield unquoted.moved(starts[index])
            starts, words = [], []


def places_in_arguments(words: Sequence[str]) -> Iterator[tuple[int, SecretPlace]]:
    """Yield each option's secret in a program's name and arguments: the index of its word, and its place in that word."""
    first, program, letters = _known_program(words)
    prompts = _PROMPTING_PROGRAM.fullmatch(program) is not None
    for index, (word, following) in enumerate(zip(words, [*words[1:], ""], strict=False)):
        has_operand = bool(following) and not following.startswith(("-", ">", "<"))
        option, short = _OPTION.fullmatch(word), _SHORT_OPTION.fullmatch(word)
        if short and not (option and _names_secret(option[1])):
            value = short[2] or (following if has_operand and not prompts else "")
            is_known = letters is not None and index > first
            if value and (short[1] == letters if is_known else _may_be_password(word, value, words)):
                yield (
                    (index, SecretPlace(short.start(2), value, "password"))
                    if short[2]
                    else (index + 1, SecretPlace(0, value, "password"))
                )
        elif option and is_secret_name(option[1]):
            if option[2]:
                yield index, SecretPlace(option.start(2), option[2], option[1])
            elif has_operand and option[2] is None and not prompts:
                yield index + 1, SecretPlace(0, following, option[1])
        elif (offset := int(bool(_SWITCHES_AND_USER.fullmatch(word)))) or _USER_OPTION.match(word):
            if {"docker", "podman", "chown"}.intersection(words[:index]):
                continue
            if login := _LOGIN.fullmatch(following if offset else word):
                yield index + offset, SecretPlace(login.start(1), login[1], "password")


def _places_in_request(words: Sequence[str]) -> Iterator[tuple[int, SecretPlace]]:
    """Yield the session cookies of a curl command, and the password that it gives to an administrator of CouchDB."""
    if _known_program(words)[1] != "curl":
        return
    sets_admin = any("_config/admins/" in word for word in words)
    for index, (previous, word) in enumerate(pairwise(words), 1):
        if _COOKIE_OPTION.fullmatch(previous) or word.lower().startswith(("-b", "--cookie=", "cookie:")):
            for cookie in _COOKIE.finditer(word, len("--cookie=") if word.startswith("--cookie=") else 0):
                is_random = len(cookie[2]) >= _MIN_UNUSUAL_LENGTH and _LIKE_A_PASSWORD.fullmatch(cookie[2])
                if is_random or _SESSION.search(cookie[1]) or is_secret_name(cookie[1]):
                    yield index, SecretPlace(cookie.start(2), cookie[2], "cookie")
        elif sets_admin and (body := _JSON_STRING.fullmatch(word)):
            yield index, SecretPlace(body.start(1), body[1], "password")


def _names_secret(name: str) -> bool:
    """Return whether a word with one dash is an option such as `-password`, unlike `-pMySecret`."""
    return is_secret_name(name) and re.match(r"(pass|pwd?|auth|api|access|admin)[a-z_-]*$", name) is not None


def _known_program(words: Sequence[str]) -> tuple[int, str, str | None]:
    """Return the index and the name of the first known program, which may follow `sudo`, and the letter of its password."""
    for index, word in enumerate(words):
        name = PurePath(word).name.removesuffix(".exe")
        is_argument = index > 0 and (words[index - 1] in ("-u", "--user") or words[0].startswith("./"))
        for programs, letters in () if is_argument else _LETTERS_BY_PROGRAM.items():
            if programs.fullmatch(name) and not (name in ("set", "read", "test", "ls", "type", "local") and index > 0):
                return index, name, letters
    return 0, "", None


def _may_be_password(word: str, value: str, words: Sequence[str]) -> bool:
    """Return whether an unknown program's option of one letter has a password, according to its spelling and neighbors."""
    if _OTHER_VALUE.fullmatch(value) or value == "localhost":
        return False
    has_user = word[1] in "pPW" and any(map(_USER_OPTION.match, words))
    if _LONG_OPTION.fullmatch(word) and not is_secret_name(value):
        is_like_gnu = word[1] == "p" and "=" not in word and any(other.startswith("--") for other in words)
        return (has_user or is_like_gnu) and len(value) >= _MIN_UNUSUAL_LENGTH and "=" not in word
    if _LIKE_A_PASSWORD.fullmatch(value) or is_secret_name(value):
        return True
    is_unusual = len(value) >= _MIN_UNUSUAL_LENGTH and word[1] != "w" and not _LIKE_A_MODE.fullmatch(value)
    return not is_ordinary_word(value) and (has_user or is_unusual)
