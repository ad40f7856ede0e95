"""The YAML dialect of compose files, and the rules by which Compose merges two definitions of a service."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import yaml

from rashomon.harness.yaml_document import Document, KeyPath

_NEVER_MERGED = (("command",), ("entrypoint",), ("healthcheck", "test"))


class ComposeDocument(Document):
    """A compose file. As in YAML 1.2, `no` and `22:22` are text. Keys with the tag `!reset` are left out."""

    def _read(self, node: yaml.Node, key_path: KeyPath, loader: yaml.SafeLoader) -> Any:
        if isinstance(node, yaml.MappingNode):
            tagged = (key.value for key, value in node.value if value.tag in ("!override", "!reset"))
            self.replacements |= {(*key_path, str(key)) for key in tagged}
            kept = [(key, value) for key, value in node.value if value.tag != "!reset"]
            node = yaml.MappingNode(node.tag, kept, node.start_mark, node.end_mark)
        return super()._read(node, key_path, loader)

    def _read_scalar(self, node: yaml.Node, loader: yaml.SafeLoader) -> Any:
        is_text = not node.tag.endswith((":null", ":int", ":float")) or ":" in node.value
        return node.value if is_text else super()._read_scalar(node, loader)


def merge(base: Any, new: Any, place: KeyPath, replacements: Collection[KeyPath]) -> Any:
    """Return the value that results if `new`, which is at `place` in its file, extends or overrides `base`."""
    if base is None or place[2:] in _NEVER_MERGED:
        return new
    if isinstance(base, dict) and isinstance(new, dict):
        kept = {key: value for key, value in base.items() if (*place, key) not in replacements}
        return kept | {key: merge(kept.get(key), value, (*place, key), replacements) for key, value in new.items()}
    if isinstance(base, list) and isinstance(new, list):
        return base + new
    return base if new is None and place[-2] != "environment" else new
