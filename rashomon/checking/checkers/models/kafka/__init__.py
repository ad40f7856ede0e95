"""The model `kafka`, with its algorithms and explanations.

Jepsen's notation does not say where a poll starts. A consumer must then continue where its last poll ended, unless it
has given up the key, has used `:subscribe`, or has had a poll that did not succeed.

The final polls are `poll_all`, or the polls after an `:assign` with `:seek-to-beginning? true`. They have reached the
end of the logs when each consumer's last poll returns nothing. If an acknowledged message was never polled, and nothing
proves that it is lost, the verdict is `unknown`. Log lines do not have `:seek-to-beginning?`, so prefer `history.edn`.

A poll that completes as `[[:poll]]` has no recorded response, and its outcome counts as unknown. Maelstrom's
`history.edn` records the final polls like this, so their responses are taken from the `history.txt` next to it.
"""

from __future__ import annotations

from rashomon.checking.checkers.models.kafka.model import Kafka, KafkaChecker

__all__ = ["Kafka", "KafkaChecker"]
