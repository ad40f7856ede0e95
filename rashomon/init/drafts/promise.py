"""`rashomon init`: asks which consistency model the system promises, since no experiment can tell a design from a bug."""

from __future__ import annotations

import sys
from typing import get_args

import click

from rashomon.common.errors import BadInput
from rashomon.harness.spec.run import ConsistencyModel

CONSISTENCY_MODELS = get_args(ConsistencyModel)
_UNKNOWN = "unknown"
_QUESTION = """\
What does the system promise for reads and writes of single keys?
  linearizable  a read shows every write that was acknowledged before it
  sequential    reads may be stale, but all clients see the same order of writes
  causal        reads may be stale, but a client sees its own writes, and the causes of what it has read
  eventual      reads may be stale, but the replicas converge
  unknown       linearizable is assumed
Consistency"""


def promised_keys(given: str | None, has_single_keys: bool) -> dict[str, str]:
    """Return the key `consistency`, from its option or a prompt, unless the promise is unknown. Raises `BadInput`."""
    if given and not has_single_keys:
        raise BadInput(
            "--consistency is for a store of single keys: leave it out. An SQL database has `levels` in its description, and a "
            "queue has `delivery`"
        )
    if has_single_keys and not given and sys.stdin.isatty():
        given = click.prompt(
            _QUESTION, _UNKNOWN, type=click.Choice([*CONSISTENCY_MODELS, _UNKNOWN]), show_choices=False
        )
    return {"consistency": given} if given and given != _UNKNOWN else {}
