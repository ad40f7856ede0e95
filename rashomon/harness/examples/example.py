"""The request that an example shows."""

from __future__ import annotations

from dataclasses import dataclass, field

from rashomon.harness.text import shorten


@dataclass
class CurlExample:
    """The request of a `curl` command, without its host."""

    line: int
    method: str
    path: str
    """The path with its query."""
    port: int | None = None
    is_tls: bool = False
    headers: dict[str, str] = field(default_factory=dict)
    body: str | None = None
    """The text of the body. A multipart form is written like a URL-encoded one."""
    caption: str = field(default="", kw_only=True)
    """The comment in the line before the command."""

    @property
    def route(self) -> str:
        return self.path.partition("?")[0]

    def __str__(self) -> str:
        return f"{self.method} {shorten(self.path, 60)}"
