"""Decides which simulated messages are responses that a link loses.

Messages between replicas have no responses of their own. As on a real connection, the first message that the link's
target sends back after a message from the link's source counts as the response.
"""

from __future__ import annotations

from rashomon.faults.cluster import Condition, Link, Mode
from rashomon.faults.randomness import random_share_for


class LostResponses:
    """The links of a simulated network that lose responses. The choice of responses uses no other random stream."""

    def __init__(self, seed: int) -> None:
        self.conditions: dict[Link, list[Condition]] = {}
        self._seed = seed
        self._unanswered: set[Link] = set()

    def apply(self, link: Link, condition: Condition) -> None:
        if losses := condition.response_losses:
            self.conditions[link] = losses
        else:
            self.conditions.pop(link, None)
            self._unanswered.discard(link)

    def on_send(self, link: Link, stream: str, name: str) -> Mode | None:
        """Record that the message `name` is sent. If it is a response that is lost, return how it is lost."""
        if stream == "responses":
            return self.choose(link, name)
        back = Link(link.target, link.source)
        if back in self._unanswered:
            self._unanswered.remove(back)
            if loss := self.choose(back, name):
                return loss
        if link in self.conditions:
            self._unanswered.add(link)
        return None

    def choose(self, link: Link, name: str) -> Mode | None:
        """Return how the link loses the response `name`, or None if the response arrives."""
        lost = 0.0
        for condition in self.conditions.get(link, ()):
            lost += (1 - lost) * condition.share
            if random_share_for(self._seed, "lost response", name) < lost:
                return condition.mode
        return None
