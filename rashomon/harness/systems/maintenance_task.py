"""The schema of a maintenance task in a system description. `engine/maintenance.py` performs these tasks."""

from __future__ import annotations

from typing import Any

from pydantic import Field, model_validator

from rashomon.common.yaml_document import validation_error
from rashomon.harness.systems.description_part import DescriptionPart
from rashomon.harness.systems.http.request import HttpRequest, RequestLine


class MaintenanceTask(DescriptionPart):
    """An administrative action that must not change the data. It has exactly one of `run`, `request` and `call`."""

    run: str | list[str] = Field(
        default="",
        description="A shell script, or a program and its arguments as a list. It runs like an assertion, and "
        "succeeds if it exits with 0.",
    )
    service: str = Field(
        default="", description="The service or replica in which `run` is executed. The default is a random replica."
    )
    request: RequestLine | None = Field(
        default=None,
        description="An HTTP method and a path, such as `POST /admin/compact`. It uses the port, the headers and the login "
        "of `http`, and succeeds with a status below 300.",
    )
    body: Any = Field(default=None, description="The body of `request`, which is sent as JSON.")
    call: str = Field(
        default="",
        description="The name of a method of the client class. It is called after `connect`, with the name of the same "
        "replica as its argument, and succeeds unless it raises an exception.",
    )
    weight: float = Field(
        default=1.0, gt=0, le=1000, description="How often this task is chosen, relative to the other tasks."
    )

    @property
    def http_request(self) -> HttpRequest | None:
        return None if self.request is None else HttpRequest(request=self.request, body=self.body)

    @model_validator(mode="after")
    def _has_one_action(self) -> MaintenanceTask:
        if sum(map(bool, (self.run, self.request, self.call))) != 1:
            raise validation_error("a maintenance task needs exactly one of `run`, `request` and `call`")
        if self.service and not self.run:
            raise validation_error("`service` says where `run` is executed: remove it, or use `run`", "service")
        if self.body is not None and not self.request:
            raise validation_error("`body` belongs to a `request`: remove it", "body")
        return self
