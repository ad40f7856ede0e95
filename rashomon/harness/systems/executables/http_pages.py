"""Follows the pages of a list, as the key `next` of an operation says. This file imports only the standard library and its
neighbors.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, unquote, urljoin, urlsplit

if TYPE_CHECKING or __package__:
    from rashomon.harness.systems.executables import http_requests, templates
    from rashomon.harness.systems.executables.http_connection import ServiceResponse, UnusableResponse
else:  # this Python may not have Rashomon installed
    import http_requests
    import templates
    from http_connection import ServiceResponse, UnusableResponse

MAX_PAGES = 1000
_LINK = re.compile(r"<([^>]*)>([^<]*)")
_IS_NEXT = re.compile(r""";\s*rel\s*=\s*("[^"]*|')?\bnext(?![\w-])""", re.IGNORECASE)
_ID_FIELDS = frozenset({"id", "_id", "uuid", "pk"})


class ListPages:
    """Collects the pages of one list."""

    def __init__(self, operation: Mapping[str, Any], path: str) -> None:
        self.path = path
        """The path of the page to request, or "" after the last page."""
        self.values: list[Any] = []
        self.count = 0
        self._next: Mapping[str, str] = operation["next"]
        self._result: str = operation["result"]
        self._paths: set[str] = set()
        self._records: set[str] = set()
        self._last_body = b""

    def is_past_end(self, response: ServiceResponse) -> bool:
        """Return whether the page number was too high. Services then respond with 404, or with their last page again."""
        repeats = response.status == 200 and response.body == self._last_body
        return "page" in self._next and self.count > 0 and (response.status == 404 or repeats)

    def add(self, response: ServiceResponse, values: Any) -> None:
        """Add a page and its result, and find the next page."""
        if not isinstance(values, (list, type(None))):
            raise UnusableResponse(f"with `next`, `result` must select an array, not {json.dumps(values):.2000}")
        self.values += self._without_repeated(response, values or [])
        self.count = self.count + 1
        self._last_body = response.body
        self._paths.add(self.path)
        self.path = self._next_path(response) if values or "page" not in self._next else ""
        if self.path in self._paths and not values:
            self.path = ""
        if self.path in self._paths or (self.path and self.count >= MAX_PAGES):
            raise UnusableResponse(f"the pages never end: page {self.count:,} leads to {self.path}; check `next`")

    def _without_repeated(self, response: ServiceResponse, values: list[Any]) -> list[Any]:
        """Leave out the records with an ID that an earlier page had. An insertion moves records to the following page."""
        records = templates.select_or_none(response.body, self._result.partition("*")[0])
        if not isinstance(records, list) or len(records) != len(values):
            return values
        texts = [
            json.dumps(record) if isinstance(record, dict) and _ID_FIELDS & {*record} else "" for record in records
        ]
        new = [values[index] for index, text in enumerate(texts) if text not in self._records]
        self._records.update(filter(None, texts))
        return new

    def _next_path(self, response: ServiceResponse) -> str:
        if "page" in self._next:
            number = self._parameters().get(self._next["page"], "").partition("=")[2]
            return self._with_parameter(self._next["page"], int(number) + 1)
        if "header" in self._next:
            found = ",".join(response.headers.get_all(self._next["header"], []))
            if links := _LINK.findall(found):
                found = next((url for url, attributes in links if _IS_NEXT.search(attributes)), "")
        else:
            found = templates.select_or_none(response.body, self._next.get("link") or self._next["cursor"])
        if not found:
            return ""
        if "parameter" in self._next:
            return self._with_parameter(self._next["parameter"], found)
        # A link has the application's public address, so only its path and query are used.
        return http_requests.path_and_query(urlsplit(urljoin(self.path, templates.as_text(found))))

    def _parameters(self) -> dict[str, str]:
        """Return each `name=value` of the current query by its name."""
        return {unquote(pair.partition("=")[0]): pair for pair in self.path.partition("?")[2].split("&")}

    def _with_parameter(self, name: str, value: Any) -> str:
        path, _, query = self.path.partition("?")
        others = [pair for pair in query.split("&") if pair and pair != self._parameters().get(name)]
        return f"{path}?" + "&".join([*others, f"{quote(name)}={quote(templates.as_text(value), '')}"])
