"""The request that an example shows."""

from __future__ import annotations

import re
from dataclasses import KW_ONLY, dataclass, field, replace

from rashomon.common.text import shorten

ARGUMENT = re.compile(r"""(?:'[^']*'|"(?:\\.|[^"\\])*"|\S)+""")
"""Matches a word of a command or of a typed line, with its quotes."""
SERVER = re.compile(r"\{host\}|\{port\}")
NUMBERED_SERVER = re.compile(r"(?<![\w-])\d+[=@/](?:\w+://)?[\w.-]+:(\d{4,5})\b")
"""Matches a server with its ID, such as `1=localhost:8001`. It stays in the command, since no other server has that ID."""
_CONFIGURATION_FILE = re.compile(r"(?:^|(?<!\S)-[\w-]+ )\S+\.(?:toml|ya?ml|json|conf|cfg|ini|txt)(?!\S)")
"""Matches a file that is the first argument or the value of an option."""


def names_server(argument: str) -> bool:
    return bool(SERVER.search(argument) or NUMBERED_SERVER.search(argument))


@dataclass
class Example:
    """The request of a `curl` command, without its host. `CommandExample` has the request of another program."""

    line: int
    method: str
    path: str
    """The path with its query."""
    port: int | None = None
    is_tls: bool = False
    headers: dict[str, str] = field(default_factory=dict)
    body: str | None = None
    """The text of the body. A multipart form is written like a URL-encoded one."""
    _: KW_ONLY
    caption: str = ""
    """The comment in the line before the command."""
    label: str = ""
    """What the user says that the request does, such as `read`. The request then has placeholders, or their marks."""
    has_quoted_value: bool = False
    """Whether a labelled request sends its value as a JSON string."""
    as_shown: Example | None = field(default=None, compare=False, repr=False)
    """The command before it was given the server of another command, if it was."""

    def with_all_servers(self) -> Example:
        return self

    @property
    def route(self) -> str:
        return self.path.partition("?")[0]

    def __str__(self) -> str:
        return f"{self.method} {shorten(self.path, 60)}"


@dataclass
class CommandExample(Example):
    """A call of the client program, or a line that is typed at its prompt.

    `path` has the arguments or the line, with `{host}` and `{port}` for the server. `body` has the standard input. `method` is
    GET unless the arguments may be a change, so that the same rules rank commands and HTTP requests.
    """

    _: KW_ONLY
    call: str = ""
    """The program with its variables. In a session, it also has the program's arguments."""
    is_session: bool = False
    opening: str = ""
    """The line that connects a session to its server."""
    server_list: str = ""
    """The `call` of a session or else the `path`, with all of its servers, if the example names several."""
    service: str = ""
    """The container in which the example runs the program."""

    @property
    def route(self) -> str:
        """The plain arguments as a path. They usually are a subcommand, a key and a value."""
        words = [word.strip("'\"") for word in ARGUMENT.findall(_CONFIGURATION_FILE.sub("", self.path))]
        plain = [word for word in words if not (word.startswith(("-", "{")) or names_server(word))]
        return "/" + "/".join(plain)

    @property
    def request(self) -> str:
        return self.path if self.is_session else f"{self.call} {self.path}".strip()

    def with_all_servers(self) -> Example:
        """Return the example with its list of servers as it was written."""
        if not self.server_list:
            return self
        return replace(self, call=self.server_list) if self.is_session else replace(self, path=self.server_list)

    @property
    def lists_servers(self) -> bool:
        return bool(self.server_list) and self.server_list in (self.call, self.path)

    def __str__(self) -> str:
        return f"`{shorten(self.request, 70)}`"
