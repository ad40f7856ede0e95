"""How often a finding has recurred, and how many repeats it therefore needs before it counts as gone."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from typing import Any

from pydantic import BaseModel, ConfigDict, Field

ATTEMPTS_PER_REPEAT = 2
"""A command gives up on a finding after this many attempts for each conclusive repeat that the finding needs."""
_MAX_CHANCE_OF_LUCK = 0.05
_HIGHEST_ASSUMED_RATE = 0.4
"""A few repetitions cannot prove a higher rate of a finding, and a change that does not fix the bug may lower the rate."""
_LOWEST_ASSUMED_RATE = 0.25
_FORMER_DESCRIPTION = re.compile(
    r": (?:reproduced in (\d+) of (\d+) run|not repeated yet|shrunk and repeated within|\d+ runs? with only one of)"
)
"""Up to version 0.7, only the `description` of a finding's campaign had its rate."""


class Recurrence(BaseModel):
    """The repetitions of a finding in its search."""

    model_config = ConfigDict(extra="forbid", strict=True)

    shown: int = Field(default=0, ge=0, description="The number of repetitions that showed the finding.")
    runs: int = Field(default=0, ge=0, description="The number of all repetitions.")

    @property
    def needed_repeats(self) -> int:
        """The number of conclusive repeats that an unchanged bug is unlikely to pass, by Laplace's estimate of its rate.

        Only repetitions measure the rate. Every finding has a run that discovered it, however rare its bug is.
        """
        estimate = (self.shown + 1) / (self.runs + 2)
        rate = min(max(estimate, _LOWEST_ASSUMED_RATE), _HIGHEST_ASSUMED_RATE)
        return math.ceil(math.log(_MAX_CHANCE_OF_LUCK) / math.log(1 - rate))


def is_saved_finding(campaign: Mapping[str, Any]) -> bool:
    """Return whether a search has saved a campaign, which need not be valid."""
    return "recurrence" in campaign or bool(_FORMER_DESCRIPTION.search(str(campaign.get("description", ""))))


def stored_recurrence(campaign: Mapping[str, Any]) -> Recurrence | None:
    """Return the recurrence in the data of a valid campaign, or None if no search has saved that campaign."""
    if "recurrence" in campaign:
        return Recurrence(**campaign["recurrence"])
    match = _FORMER_DESCRIPTION.search(campaign.get("description", ""))
    return Recurrence(shown=int(match[1] or 0), runs=int(match[2] or 0)) if match else None
