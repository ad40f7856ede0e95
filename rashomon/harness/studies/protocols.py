"""Validates the protocols that a user selects for a study."""

from __future__ import annotations

from rashomon.harness.campaign.check_traits import traits_problem
from rashomon.harness.errors import BadInput
from rashomon.harness.sources import source_of
from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import UnknownName


def check_protocol(name: str, option: str) -> None:
    """Raise `BadInput` unless the value of this command-line option names a protocol with valid traits."""
    try:
        protocol = PROTOCOLS[name] if source_of(name).is_python_class else None
    except UnknownName as error:
        raise BadInput(f"{option}: {error} (only protocols can be simulated)") from error
    if not (isinstance(protocol, type) and issubclass(protocol, Protocol)):
        raise BadInput(f"{option} {name}: only protocols can be simulated: name one such as raft")
    if problem := traits_problem(protocol):
        raise BadInput(f"{option}: {problem}")
