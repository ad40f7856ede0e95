"""`rashomon check-client`: tries an edited description as `init` does, but prints the keys that `init` would write."""

from __future__ import annotations

from textwrap import indent

import click

from rashomon.common.echo import echo
from rashomon.common.errors import EXIT_AS_EXPECTED, EXIT_BAD_INPUT, EXIT_UNKNOWN
from rashomon.harness.runs.measurement import write_function
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.measured import Measured
from rashomon.init.drafts.promotions import try_commands
from rashomon.init.drafts.restarts import describe, new_keys, try_description
from rashomon.init.drafts.review import print_review, problems_of
from rashomon.init.drafts.templates import as_yaml
from rashomon.secrets.redact import redact

_TOLERATED_SECONDS = 2.0
_TOLERATED_SHARE = 0.5


def can_be_tried(system: ExternalSystem) -> bool:
    return not system.traits.is_attached and write_function(system) is not None


def try_and_review(system: ExternalSystem) -> int:
    """Print the review and what to change, and return the exit code. Raises `BadInput` or `ClusterError`."""
    if not can_be_tried(system):
        print_review(system, None, has_promoted=False)
        return EXIT_AS_EXPECTED
    description = system.description
    tries_promotion = bool(description.start and description.promote)
    keys, problems = try_commands(system) if tries_promotion else ({}, [])
    report = try_description(str(system.path))
    echo(*map(redact, describe(report, description, None)))
    print_review(system, report, has_promoted=tries_promotion and not (keys or problems))
    problems += problems_of(report)
    if system.client_kind.only_creates and description.consistency != "linearizable":
        problems.append(
            "A search can check a `write` that only creates keys for linearizability alone: remove `consistency`, or give "
            "the client a `write` that also changes an existing key."
        )
    echo(*problems)
    keys |= new_keys(report, system.ready_seconds or description.ready_seconds, has_start_lines=False)
    if _agree(description.measured, report.measured):
        del keys["measured"]
    if keys and not problems:
        echo(f"Add these lines to {system.path.name}, in place of those with the same keys:")
        click.echo(indent(redact(as_yaml(keys)), "  "), nl=False)
    if description.failed_restart and not report.failure:
        click.echo("The replicas now return after a restart: remove `failed_restart`.")
    if problems:
        return EXIT_BAD_INPUT
    return EXIT_UNKNOWN if report.failure else EXIT_AS_EXPECTED


def _agree(stored: Measured | None, new: Measured | None) -> bool:
    if not (stored and new and stored.as_keys.keys() == new.as_keys.keys() and stored.copies == new.copies):
        return False
    pairs = ((value, new.as_keys[key]) for key, value in stored.as_keys.items())
    return all(max(pair) - min(pair) <= max(_TOLERATED_SECONDS, _TOLERATED_SHARE * min(pair)) for pair in pairs)
