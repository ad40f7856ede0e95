"""Reads a system description so that the values of its HTTP requests stay as they were typed.

YAML 1.1 would turn `19:30` into 1170, `01234` into 668, and `NO` into false.
"""

from __future__ import annotations

import re
from typing import Any

import yaml

from rashomon.common.yaml_document import Document, KeyPath

_TAG = "tag:yaml.org,2002:"
_DEPTH_BY_SECTION: dict[str | int, int] = {"headers": 1, "login": 3, "operations": 3, "flows": 5}
"""The position of a request's key, such as `form`, in the key paths of each section of `http`."""
_SENT_KEYS = ("body", "form", "headers", "files")
_TYPED_IN_JSON = re.compile(
    r"(?i:true|false|null)|yes|no|on|off|~|-?(0|[1-9]\d*(_\d{3})*)?(\.\d+)?([eE][+-]?\d+)?",
)


class DescriptionDocument(Document):
    """A document in which the names and values that requests send are text, except for JSON's literals in a `body`."""

    def _read(self, node: yaml.Node, key_path: KeyPath, loader: yaml.SafeLoader) -> Any:
        depth = _DEPTH_BY_SECTION.get(key_path[1], 0) if key_path[:1] == ("http",) and key_path[1:] else 0
        if 0 < depth < len(key_path) and key_path[depth] in _SENT_KEYS:
            if isinstance(node, yaml.MappingNode):
                pairs = [(self._as_text(key), value) for key, value in node.value]
                node = yaml.MappingNode(node.tag, pairs, node.start_mark, node.end_mark, node.flow_style)
            elif isinstance(node, yaml.ScalarNode) and not _keeps_type(node, key_path[depth]):
                node = self._as_text(node)
        return super()._read(node, key_path, loader)

    def _as_text(self, node: yaml.Node) -> yaml.Node:
        """Return a scalar as a string, unless it has an explicit tag. The node is copied, because an alias may share it."""
        has_tag = self.text.startswith("!", node.start_mark.index)
        if not isinstance(node, yaml.ScalarNode) or node.tag == f"{_TAG}merge" or has_tag:
            return node
        return yaml.ScalarNode(f"{_TAG}str", node.value, node.start_mark, node.end_mark)


def _keeps_type(node: yaml.ScalarNode, request_key: str | int) -> bool:
    return node.tag == f"{_TAG}null" or (request_key == "body" and _TYPED_IN_JSON.fullmatch(node.value) is not None)
