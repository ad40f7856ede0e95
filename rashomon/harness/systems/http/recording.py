"""The schema of `recording` in the `http` section of a system description. `flows/recordings/` searches it for races."""

from __future__ import annotations

from pathlib import PurePath
from typing import Annotated, Any

from pydantic import BeforeValidator, Field, model_validator

from rashomon.harness.systems.http.flows import FlowSettings
from rashomon.harness.systems.http.request import FilePath
from rashomon.harness.yaml_document import to_list


class RecordingSettings(FlowSettings):
    """HAR files whose requests are searched for races. A file name or a list of them is short for `files`."""

    files: Annotated[list[FilePath], BeforeValidator(to_list)] = Field(
        min_length=1, description="The HAR files. Their requests are merged by time."
    )
    origins: Annotated[list[str], BeforeValidator(to_list)] = Field(
        default=[],
        description="The origins in the files whose requests are replayed, such as `localhost:3001`. By default, each "
        "file has one: the origin that receives writes, preferably at the port that the Compose file publishes.",
    )
    skip: Annotated[list[str], BeforeValidator(to_list)] = Field(
        default=[],
        description="Requests that are replayed, but neither tested nor required to work, such as `POST /search`. "
        "`*` matches any text.",
    )
    keep_ids: bool = Field(default=False, description="Leaves the sequences unchanged, as for a database observer.")

    @model_validator(mode="before")
    @classmethod
    def _is_mapping(cls, given: Any) -> Any:
        return given if isinstance(given, dict) else {"files": given}

    @property
    def name(self) -> str:
        """The name under which the option `flow` selects the recording."""
        return "+".join(PurePath(file).name for file in self.files)
