"""The exception type for errors of the proxy server's API."""

from __future__ import annotations


class ApiError(Exception):
    """An API request failed. `status` is the HTTP status of the error response."""

    def __init__(self, message: str, status: int) -> None:
        super().__init__(message)
        self.status = status
