"""The checker `linearizable`: can one order of the operations explain every result that the clients saw?

Each operation takes effect at one moment between its invocation and its completion. If its outcome is unknown, it takes
effect at any later moment, or never. A single copy of the state machine that executes the operations in the order of these
moments must return the results in the history. Keys are checked separately: a history is linearizable exactly if the
history of each key is (Herlihy and Wing 1990).

    checker          the checker: history in, result out
    scheduler        which key is checked when, in which process, with how much time and memory
    processes        the pool of processes that check keys
    decide           one key: a fast algorithm of the model if one applies, else a search; `decision` is what they return
    algorithms       the steps that a model can override, in `models/<name>/algorithms.py`
    search           any model, any values: exponential in the number of concurrent operations
    abstraction      how a model lets the search merge states
    linearization    the order that explains a valid history, and its verification
    explain/         the first violations, a minimal proof of each, and a sentence about it
"""

from __future__ import annotations

from rashomon.harness.checkers.linearizable.checker import Linearizable

__all__ = ["Linearizable"]
