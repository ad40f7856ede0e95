"""Recognizes the requests that are neither recorded nor replayed, such as those for images and scripts."""

from __future__ import annotations

import re

from rashomon.checking.history.flow_trials import READING_METHODS

_ASSET_PATH = re.compile(
    r"(?i)\.(s?css|m?js|[jt]sx|ts|vue|svelte|map|wasm|png|jpe?g|gif|svg|ico|webp|avif|woff2?|[ot]tf|eot|mp[34]|webm"
    r"|webmanifest)$"
)
_ASSET_TYPE = re.compile(r"(image|font|audio|video)/|text/css|\w+/(x-)?(javascript|font|wasm)")
_ASSET_PURPOSES = ("image", "font", "media", "audio", "video", "style", "stylesheet", "script", "manifest")


def is_asset(method: str, path: str, status: int | None, media_type: str, purpose: str) -> bool:
    """Return whether a request fetches an asset. `purpose` is the browser's resource type, or `Sec-Fetch-Dest`."""
    if method not in READING_METHODS:
        return False
    if purpose in _ASSET_PURPOSES or _ASSET_TYPE.match(media_type):
        return True
    is_page = status == 200 and "html" in media_type  # such as the view of a file in a repository
    return not is_page and _ASSET_PATH.search(path) is not None
