"""The schema of the `sql` section, and the options that it adds to a system."""

from __future__ import annotations

import re
from typing import Annotated, Any, Literal, Self

from pydantic import BeforeValidator, Field, field_validator, model_validator

from rashomon.checking.history.sql_levels import SQL_LEVELS
from rashomon.common.database_url import OTHER_SECRET_NAMES, DatabaseUrl, parse_url
from rashomon.common.errors import BadInput
from rashomon.common.yaml_document import to_list, validation_error
from rashomon.harness.systems.description_part import DescriptionPart
from rashomon.harness.systems.system import SystemOptions

ALL_LEVELS = "all"
MAX_TABLES = 3

_Port = Annotated[int, Field(ge=1, le=65535)]
_Variable = Annotated[str, Field(pattern=r"^[A-Za-z_]\w*$")]
_SETS_LEVEL = re.compile(r"\bisolation\s+level\b|(transaction|\btx)_isolation\b", re.IGNORECASE)
_NEEDS_TRANSACTION = re.compile(r"\s*SET\s+(LOCAL|TRANSACTION)\b", re.IGNORECASE)


def spell_level(setting: Any) -> Any:
    """Accept `REPEATABLE READ`, `repeatable-read` and `repeatable_read`."""
    return setting.lower().replace("-", " ").replace("_", " ") if isinstance(setting, str) else setting


class SqlDescription(DescriptionPart):
    """The built-in client for transactions on PostgreSQL, MySQL and compatible databases. `rashomon init --client URL` writes
    this section.
    """

    url: str = Field(
        description="The protocol, user, database and parameters, as in `postgresql://postgres@localhost:5432/postgres`. Each "
        "replica takes the place of the host. With `start` or `compose`, certificates are still verified against that host. "
        "Files are relative to the description. The URL must not have a password."
    )
    port: _Port | list[_Port] | None = Field(
        default=None,
        description="The port of all replicas, or a list with that of each. The default is the port in the URL.",
    )
    password_variable: str = Field(
        default="",
        pattern=r"^([A-Za-z_]\w*)?$",
        description="The environment variable with the password. With `compose`, the variables of the replicas' services take "
        "precedence. By default, the password comes from `PGPASSWORD` or `MYSQL_PWD`.",
    )
    secret_variables: dict[str, _Variable] = Field(
        default={},
        description="The environment variable for each other secret of libpq, as in `{sslpassword: KEY_PASSWORD}`.",
    )
    primary: str = Field(
        default="",
        pattern=r"^(n[1-9]\d*)?$",
        description="The only replica that gets writes, if the standbys are not read-only. By default, `leader_role: primary` "
        "sends the writes to the replicas that are not read-only.",
    )
    standby_reads: bool = Field(default=True, description="Whether read-only transactions also go to the standbys.")
    sessions: list[str | list[str]] = Field(
        default=[],
        description="The statements that a connection runs first. Each entry is a statement or a list of them, and the "
        "connections use the entries in turn. They cannot set the isolation level.",
    )
    after_create: list[str] = Field(
        default=[],
        description="The statements that follow the creation of each table, such as one that distributes it. `{table}` is the "
        "name of the table, and `{key}` that of its primary key column.",
    )

    @field_validator("after_create", mode="before")
    @classmethod
    def _as_list(cls, statements: Any) -> Any:
        return [statements] if isinstance(statements, str) else statements

    @field_validator("url")
    @classmethod
    def _is_url_of_server(cls, text: str) -> str:
        if text.startswith("$"):
            raise ValueError("write the URL itself, and name the variable with its password in `password_variable`")
        try:
            url = parse_url(text, finds_secrets=False)
        except BadInput as error:
            raise ValueError(str(error)) from None
        for name in url.secrets:
            key = "password_variable" if name == "password" else "secret_variables"
            raise ValueError(f"every run copies this file, so remove the {name} from the URL, and use `{key}`")
        if url.scheme == "sqlite":
            raise ValueError("SQLite has no replicas: name its URL in a campaign's `systems` instead")
        return text

    @model_validator(mode="after")
    def _has_only_effective_settings(self) -> Self:
        url = parse_url(self.url, finds_secrets=False)
        known = OTHER_SECRET_NAMES if url.scheme == "postgresql" else ()
        if unknown := sorted(self.secret_variables.keys() - known):
            advice = f"use one of {', '.join(known)}" if known else "remove it"
            raise validation_error(f"{url.scheme}:// has no secret `{unknown[0]}`: {advice}", "secret_variables")
        statements = [text for entry in self.sessions for text in to_list(entry)]
        for key, texts in (("sessions", statements), ("url", [url.parameters.get("options", "")])):
            if any(map(_SETS_LEVEL.search, texts)):
                raise validation_error(
                    f"the isolation level in `{key}` would have no effect, because each transaction sets its own: remove it. "
                    "To test one level, write `options: {isolation: repeatable read}` next to `sql`. To mix several, list only "
                    "those under `levels`",
                    key,
                )
        if url.scheme == "postgresql" and (
            match := next(filter(None, map(_NEEDS_TRANSACTION.match, statements)), None)
        ):
            raise validation_error(
                f"`SET {match[1].upper()}` in `sessions` would have no effect outside a transaction: write `SET NAME = VALUE`",
                "sessions",
            )
        return self

    @property
    def variable_by_secret(self) -> dict[str, str]:
        return ({"password": self.password_variable} if self.password_variable else {}) | self.secret_variables

    @property
    def parsed_url(self) -> DatabaseUrl:
        return parse_url(self.url)


class SqlOptions(SystemOptions):
    """The options of every system with an `sql` section. By default, each run mixes all variants."""

    isolation: Annotated[Literal[(ALL_LEVELS, *SQL_LEVELS)], BeforeValidator(spell_level)] = ALL_LEVELS  # type: ignore[valid-type]
    pause_ms: int = Field(default=3, ge=0, le=1000)
    """The mean pause between the statements of every other transaction. It keeps snapshots open while others commit."""
    tables: int = Field(default=MAX_TABLES, ge=1, le=MAX_TABLES)
    lookup: Literal["primary", "secondary", "mixed"] = "mixed"
    """The index through which a statement finds its row."""
    upsert: Literal["native", "update-first", "mixed"] = "mixed"


def option_fields(stated: dict[str, Any]) -> dict[str, Any]:
    """Return the fields for the options of `SqlOptions` whose default a description changes."""
    defaults = SqlOptions.model_validate(
        {name: stated[name] for name in stated.keys() & SqlOptions.model_fields.keys()}
    )
    return {
        name: (SqlOptions.model_fields[name].rebuild_annotation(), getattr(defaults, name))
        for name in defaults.model_fields_set
    }
