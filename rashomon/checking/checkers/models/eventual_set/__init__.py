"""The `eventual-set` model: a grow-only set, or a broadcast, whose nodes must have all elements in the end.

`eventual-set` also measures how fast elements spread. An element's *stable latency* is the time from when it was first
acknowledged or read until the call of the last read that lacks it. It is a lower bound on the real delay. The statistic
`stable_latencies_ms` has its quantiles 0, 0.5, 0.95, 0.99 and 1. The statistics `stable`, `stale` and `lost` count the
elements that all reads eventually contain, those among them that a read missed, and those that are missing in the end.

A history of `add` and `read` operations fits both kinds of models. Without `--model`, the eventually consistent model
is chosen if the history has `broadcast` operations, has reads marked `:final?`, is in a directory that Maelstrom wrote,
or comes from a run of programs that speak Maelstrom's protocol.

Otherwise the history is checked for linearizability. If that fails although the last reads are correct, the output
suggests the other model. If the file is in one of Jepsen's formats and has final reads as defined above, the verdict is
then `unknown`, because Maelstrom does not mark the final reads in all its files.
"""

from rashomon.checking.checkers.models.eventual_set.model import EventualSet, EventualSetChecker, stability_of_run
from rashomon.checking.checkers.models.eventual_set.stability import Stability

__all__ = ["EventualSet", "EventualSetChecker", "Stability", "stability_of_run"]
