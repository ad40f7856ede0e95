"""Turns the words of one `curl` command into its request. An option is honored, cannot change the request, or is named."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import quote, unquote

from rashomon.common.text import shorten
from rashomon.init.trials.credentials import Credentials, is_credential_name
from rashomon.init.trials.example import Example
from rashomon.secrets.names import can_be_secret

MAX_COMMAND_LENGTH = 4000
_URL = re.compile(
    r"(?:(https?)://)?(?:([^/@]*)@)?(\[[^]/]*\]|[^/?:]*)(?::([^/?]*))?([/?][^#]*)?(?:#.*)?", re.IGNORECASE
)
LOOPBACK = re.compile(r"|localhost|127\.[\d.]+|0\.0\.0\.0|\[::1?\]|n\d+")
_LONG_NAMES = {
    "-A": "--user-agent",
    "-b": "--cookie",
    "-d": "--data",
    "-e": "--referer",
    "-F": "--form",
    "-G": "--get",
    "-H": "--header",
    "-I": "--head",
    "-T": "--upload-file",
    "-u": "--user",
    "-X": "--request",
}
_SHORT_WITH_ARGUMENT = "XdHFuTAbcCDeEKmoQrUwxyYz"
_HONORED_WITH_ARGUMENT = re.compile(
    r"--(request|data.*|json|header|form(-string)?|user(-agent)?|url(-query)?|upload-file|cookie|referer|oauth2-bearer)"
)
_OTHERS_WITH_ARGUMENT = re.compile(
    r"--(output.*|write-out|max-.*|.*-timeout|retry(-delay|-max-time)?|ca(cert|path)|cert|key|cookie-jar|proxy(-user)?|"
    r"noproxy|resolve|connect-to|unix-socket|interface|dump-header|aws-sigv4|config|netrc-file|trace(-ascii)?|stderr)"
)
_WITHOUT_EFFECT = re.compile(
    r"-[sSLivfkgNoOwmD46#]|--(get|head|basic|silent|show-.*|location.*|include|verbose|fail.*|insecure|globoff|output.*|"
    r"write-out|max-.*|.*-timeout|retry.*|ca(cert|path)|noproxy|dump-header|compressed|no-.*|progress-bar|http1\.1)"
)
"""Matches the flags that are honored, and the options that concern only curl's own output, patience and trust."""
_UNSENT_HEADERS = ("Host", "Content-Length", "Accept-Encoding", "Connection")
_SUBSTITUTION = re.compile(r"\$\([^()]*\)|`[^`]*`")
_PLACEHOLDER = re.compile(r"\$\{?[A-Za-z_]\w*\}?|\{+\w+\}+|<[\w -]+>")
_NAMED_VALUE = re.compile(r"""(?:^|[?&])([\w-]+)=([^&]+)|"([\w-]+)"\s*:\s*"([^"\\]+)\"""")
_ANY_TEXT = "text1"


class LeftOut(Exception):
    """A command must not be sent, or cannot be."""


class CurlCommand:
    def __init__(
        self, line: int, words: list[str], directory: Path, credentials: Credentials, piped: str | None
    ) -> None:
        """`@file` names a file in `directory`, and `@-` is `piped`. The command's credentials are added to `credentials`.

        Raises `LeftOut`.
        """
        if sum(map(len, words)) > MAX_COMMAND_LENGTH:
            raise LeftOut(f"it has more than {MAX_COMMAND_LENGTH:,} characters")
        self._line = line
        self._directory = directory
        self._piped = piped
        self._credentials = credentials
        self._options = list(_options(words))
        self._given = dict(self._options)
        known = (_HONORED_WITH_ARGUMENT, _WITHOUT_EFFECT)
        ignored = [name for name in self._given if not any(pattern.fullmatch(name) for pattern in known)]
        self.remarks = [f"{shorten(name, 40)} is ignored, unless you add `--command curl`" for name in ignored]

    def example(self, is_own_host: Callable[[str], bool], payload: str) -> Example | None:
        """Return the request, or None if the words are prose. `payload` stands in for a missing file. Raises `LeftOut`."""
        # The URL comes first, except after the argument of an unknown option.
        addresses = self._arguments("--url")[: len(self.remarks) + 1]
        address = next((text for text in addresses if re.search(r"[/:$]|localhost", text)), None)
        url = _URL.fullmatch(address) if address else None
        if url is None:
            return None
        scheme, login, host, port, path = url.groups("")
        if not (LOOPBACK.fullmatch(host.lower()) or is_own_host(host) or re.search(r"[$<{]", host)):
            raise LeftOut(f"it is for {shorten(host, 40)}, which is not part of the project")
        body = self._body(payload)
        if re.search(r"\$\(|`", f"{address} {body}"):
            raise LeftOut("it needs the output of another command")
        path = "/" + path.removeprefix("/")
        if path.endswith("/") and "--upload-file" in self._given:
            path += Path(self._given["--upload-file"]).name
        query = [text[1:] if text.startswith("+") else self._encoded(text) for text in self._arguments("--url-query")]
        if "--get" in self._given and body is not None:
            query.append(body)
            body = None
        if query:
            path += ("&" if "?" in path else "?") + "&".join(query)
        self._find_named_credentials(path, body or "")
        example = Example(
            self._line,
            self._method(body),
            re.sub(r"\s", "%20", path),
            int(port) if re.fullmatch(r"[1-9]\d{0,4}", port) and int(port) < 2**16 else None,
            scheme.lower() == "https",
            self._headers(self._given.get("--user", login)),
            body,
        )
        if example.method not in ("GET", "PUT", "POST", "PATCH", "DELETE"):
            raise LeftOut(f"{example} is neither a write nor a read")
        return example

    def _arguments(self, option: str) -> list[str]:
        return [text for name, text in self._options if name == option]

    def _method(self, body: str | None) -> str:
        if "--request" in self._given:
            return self._given["--request"].upper()
        if "--head" in self._given:
            return "HEAD"
        if "--upload-file" in self._given:
            return "PUT"
        return "GET" if body is None else "POST"

    # ---- the body

    def _body(self, payload: str) -> str | None:
        parts = []
        for name, text in self._options:
            if name == "--data-urlencode":
                parts.append(self._encoded(text))
            elif name in ("--form", "--form-string"):
                if name == "--form" and re.search(r"=(@|<[^>]*$)", text):
                    raise LeftOut("it uploads a file")
                parts.append(quote(text, safe="=$<>{}"))
            elif name == "--upload-file":
                parts.append(self._read(text, payload or _ANY_TEXT))
            elif name.startswith("--data") or name == "--json":
                is_file = text.startswith("@") and name != "--data-raw"
                parts.append(
                    self._read(text[1:], payload or _ANY_TEXT) if is_file else self._filled(_SUBSTITUTION, text)
                )
        return "&".join(parts) if parts else None

    def _encoded(self, text: str) -> str:
        """Return the argument of `--data-urlencode` as curl sends it."""
        name, separator, content = text.partition("=" if "=" in text else "@")
        if not separator:
            return quote(text, safe="$<>{}")
        content = quote(self._read(content, _ANY_TEXT) if separator == "@" else content, safe="$<>{}")
        return f"{name}={content}" if name else content

    def _filled(self, pattern: re.Pattern[str], text: str) -> str:
        for unknown in pattern.findall(text):
            self.remarks.append(f"{shorten(unknown, 40)} has no value, and other text takes its place")
        return pattern.sub(_ANY_TEXT, text)

    def _read(self, name: str, substitute: str = "") -> str:
        """Return the content of a small file below the directory. Other files may hold the user's secrets."""
        if name in ("-", "/dev/stdin"):
            if self._piped is None:
                raise LeftOut("its body comes from standard input")
            return self._filled(_SUBSTITUTION, self._piped.strip())
        try:
            path = (self._directory / name).resolve()
            is_hidden = any(part.startswith(".") for part in path.relative_to(self._directory.resolve()).parts)
            if substitute and not path.exists():
                self.remarks.append(f"{shorten(name, 40)} does not exist, and other text takes its place")
                return substitute
            if not is_hidden and path.is_file() and path.stat().st_size <= MAX_COMMAND_LENGTH:
                return path.read_text("utf-8-sig").strip()
        except (OSError, ValueError):
            pass
        part = "body comes" if substitute else "headers come"
        raise LeftOut(f"its {part} from {shorten(name, 40)}, which is not a small text file next to the examples")

    # ---- headers and credentials

    def _headers(self, login: str) -> dict[str, str]:
        headers = {}
        for name, text in self._stated_headers():
            if name == "Host":
                self.remarks.append("the header Host is ignored")
            if not text or name in _UNSENT_HEADERS:
                continue
            if not is_credential_name(name):
                headers[name] = self._filled(_PLACEHOLDER, self._filled(_SUBSTITUTION, text))
            elif self._has_value(name, text):
                headers[name] = text
                variable = "API_TOKEN" if name == "Authorization" else name.upper()
                token = re.sub(r"^[A-Z]\w+ ", "", text)
                self._add_credential(variable, token, "the credential")
        if login and self._has_value("Authorization", login):
            token = base64.b64encode(login.encode()).decode()
            headers["Authorization"] = f"Basic {token}"
            self._add_credential(
                "LOGIN_TOKEN", token, "the output of `printf %s USER:PASSWORD | base64`, with the login"
            )
        return headers

    def _stated_headers(self) -> Iterator[tuple[str, str]]:
        """Yield the headers that options imply, and then those of `--header`, which override them."""
        for name, text in self._options:
            if name == "--json":
                yield "Content-Type", "application/json"
            elif name in ("--form", "--form-string"):
                yield "Content-Type", "multipart/form-data"
            elif name == "--oauth2-bearer":
                yield "Authorization", f"Bearer {text}"
            elif name == "--cookie" and "=" not in text:
                self.remarks.append(f"the cookies in {shorten(text, 40)} are ignored")
            elif name in ("--cookie", "--user-agent", "--referer"):
                yield name[2:].title(), text
        for text in self._arguments("--header"):
            for header in self._read(text[1:]).splitlines() if text.startswith("@") else [text]:
                name, _, value = header.partition(":")
                yield name.strip().title(), value.strip()

    def _has_value(self, header: str, text: str) -> bool:
        """Return whether a credential is complete. A store may not need one that is only a placeholder."""
        if any(credential.value in text and "$" in credential.value for credential in self._credentials.known):
            return True
        if placeholder := _PLACEHOLDER.search(text) or _SUBSTITUTION.search(text):
            self.remarks.append(f"the header {header} is left out, because {shorten(placeholder[0], 40)} has no value")
        return placeholder is None

    def _find_named_credentials(self, *texts: str) -> None:
        for match in (match for text in texts for match in _NAMED_VALUE.finditer(text)):
            name = match[1] or match[3]
            value = match[4] or unquote(match[2])
            if is_credential_name(name) and can_be_secret(value, name):
                self._add_credential(name.upper(), value, f"the value of `{name}`")

    def _add_credential(self, variable: str, value: str, origin: str) -> None:
        self._credentials.add(variable, value, f"{origin} in line {self._line}")


def _options(words: list[str]) -> Iterator[tuple[str, str]]:
    """Yield the name and the argument of each option. Any other word has the name `--url`."""
    remaining = iter(words)
    for word in remaining:
        if word.startswith("--"):
            name, has_argument, argument = word.partition("=")
            takes_argument = _HONORED_WITH_ARGUMENT.fullmatch(name) or _OTHERS_WITH_ARGUMENT.fullmatch(name)
            yield name, next(remaining, "") if takes_argument and not has_argument else argument
        elif word.startswith("-"):
            for index, letter in enumerate(word[1:], 2):
                name = _LONG_NAMES.get(f"-{letter}", f"-{letter}")
                if letter in _SHORT_WITH_ARGUMENT:
                    yield name, word[index:] or next(remaining, "")
                    break
                yield name, ""
        else:
            yield "--url", word
