"""Translates the connection strings and parameters of other drivers for `rashomon.common.database_url`.

No error in this module quotes text that could be part of a password.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from urllib.parse import quote, urlencode

from rashomon.common.database_url import DatabaseUrl, mentions_database_url
from rashomon.common.errors import BadInput

_WITHOUT_EFFECT = (
    "allowmultiqueries", "allownativepasswords", "allowpublickeyretrieval", "applicationname", "autoreconnect",
    "binaryparameters", "cacheprepstmts", "characterencoding", "charactersetresults", "charset", "collation",
    "connectioncollation", "connectionlimit", "connectiontimezone", "connecttimeout", "encoding", "interpolateparams", "loc",
    "logintimeout", "maxallowedpacket", "multiplestatements", "multistatements", "parsetime", "pgbouncer", "pool",
    "poolmaxconns", "poolminconns", "poolsize", "pooltimeout", "preparedstatements", "preparethreshold",
    "prepstmtcachesize", "prepstmtcachesqllimit", "readtimeout", "reconnect", "rewritebatchedinserts",
    "rewritebatchedstatements", "servertimezone", "serverversion", "sockettimeout", "statementcachesize", "stringtype",
    "tcpkeepalive", "timeout", "timezone", "tinyint1isbit", "usejdbccomplianttimezoneshift", "uselegacydatetimecode",
    "useserverprepstmts", "useunicode", "writetimeout", "zerodatetimebehavior",
    "defaultqueryexecmode", "poolhealthcheckperiod", "poolmaxconnidletime", "poolmaxconnlifetime",
    "preparedstatementcachesize", "statementcachecapacity", "supa",
)  # fmt: skip
"""The settings of other drivers for their pools, caches, timeouts and data types, without case and underscores."""
_EQUIVALENTS = {
    "postgresql": {
        "schema=public": "", "currentschema=public": "", "search_path=public": "", "targetservertype=any": "",
        "targetservertype=primary": "target_session_attrs=read-write",
        "targetservertype=master": "target_session_attrs=read-write", "sslmode=no-verify": "sslmode=require",
        "loadbalancehosts=true": "load_balance_hosts=random", "loadbalancehosts=false": "",
    },
    "mysql": {
        "tls=true": "ssl_mode=verify_identity", "tls=skip-verify": "ssl_mode=required", "tls=preferred": "",
        "tls=false": "ssl_mode=disabled", "sslaccept=strict": "ssl_mode=verify_identity", "requiressl=true": "ssl=true",
        "requiressl=false": "", "verifyservercertificate=true": "ssl_mode=verify_ca", "verifyservercertificate=false": "",
        "sslaccept=accept_invalid_certs": "ssl_mode=required", 'ssl={"rejectunauthorized":true}': "ssl_mode=verify_identity",
    },
}  # fmt: skip
"""The settings of other drivers that do have an effect, each with the supported parameter that replaces it, if any."""
_GO_DSN = re.compile(r"(?:mysql://)?(?:([^:]*)(?::(.*))?@)?(?:tcp|unix)\(([^()]*)\)(/[^@]*)")
_GO_DSN_WITHOUT_ADDRESS = re.compile(r"^(?!.*://)([\w.-]+:.*@)(?=/[^@]*$)")
_KEYWORDS = re.compile(r"[a-z_]+\s*=")
_SEMICOLON_LIST = re.compile(r"\S*;\s*\w+=")
"""The form of .NET and ODBC, which does not say which protocol is meant."""
_QUOTED_TEXT_OR_KEYWORD = re.compile(r"'(?:\\.|[^'])*'|(?<!\S)\w+=[^\s']+")
_SETTING = re.compile(r"(\w+)\s*=\s*('(?:\\.|[^'\\])*'|(?:\\.|\S)*)")
_OR_URL = "or write postgresql://USER@HOST:PORT/DATABASE"


def as_url(text: str) -> str:
    """Return the URL for a DSN of Go's MySQL driver, or for libpq's `NAME=VALUE ...`. Other text is returned unchanged."""
    if match := _GO_DSN.fullmatch(_GO_DSN_WITHOUT_ADDRESS.sub(r"\1tcp(127.0.0.1:3306)", text)):
        user, password, address, rest = match.groups("")
        address = quote(address, safe="" if address.startswith("/") else ":[]")
        return f"mysql://{quote(user, safe='')}:{quote(password, safe='')}@{address}{rest}"
    if _KEYWORDS.match(text) and not (mentions_database_url(text) or _SEMICOLON_LIST.match(text)):
        return _url_of_keywords(text)
    return text


def translate_parameter(scheme: str, parameter: str, supported: Collection[str]) -> str:
    """Return the equivalent of `NAME=VALUE`, or an empty string if it cannot affect a test. An unknown name is kept."""
    name = parameter.partition("=")[0].lower().replace("-", "_")
    if name not in supported and name.replace("_", "") in _WITHOUT_EFFECT:
        return ""
    return _EQUIVALENTS[scheme].get(parameter.lower(), parameter)


def _url_of_keywords(text: str) -> str:
    try:
        import psycopg
    except ImportError:
        raise BadInput(f"`NAME=VALUE ...` needs a driver: run `pip install 'psycopg[binary]'`, {_OR_URL}") from None
    supported = {option.keyword.decode() for option in psycopg.pq.Conninfo.get_defaults()}
    translated = _QUOTED_TEXT_OR_KEYWORD.sub(lambda match: translate_parameter("postgresql", match[0], supported), text)
    # libpq lacks `search_path`, so that value is parsed separately, under a keyword that libpq has.
    paths = [f"options={value}" for name, value in _SETTING.findall(translated) if name == "search_path"]
    translated = _SETTING.sub(lambda match: "" if match[1] == "search_path" else match[0], translated)
    try:
        values = {name: str(value) for name, value in psycopg.conninfo.conninfo_to_dict(translated).items()}
        if paths:
            values["search_path"] = str(psycopg.conninfo.conninfo_to_dict(paths[-1])["options"])
    except psycopg.Error as error:
        may_have_secret = re.search(r"pass|pwd|secret|scram", text, re.IGNORECASE)
        problem = (
            "check its names, and put a value with spaces in single quotes" if may_have_secret else str(error).strip()
        )
        raise BadInput(f"the connection string is invalid: {problem}; {_OR_URL}") from None
    hosts, ports = (values.pop(name, "").split(",") for name in ("host", "port"))
    if len(ports) not in (1, len(hosts)):
        raise BadInput("the connection string must have one port, or one for each host")
    servers = tuple(zip(hosts, ports if len(ports) > 1 else ports * len(hosts), strict=True))
    url = DatabaseUrl("postgresql", values.pop("dbname", ""), values.pop("user", ""), servers)
    return f"{url}?{urlencode(values, quote_via=quote)}"
