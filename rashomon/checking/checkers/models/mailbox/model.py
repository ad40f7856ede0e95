"""The `mailbox` model."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.models.shared.signatures import ModelWithSignatures, is_boolean
from rashomon.checking.checkers.models.traits import ModelTraits
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical, is_array


def _is_listing(result: object) -> bool:
    return is_array(result) and all(
        is_array(entry) and len(entry) == 2 and isinstance(entry[1], bool) for entry in result
    )


class Mailbox(ModelWithSignatures):
    """A mailbox that keeps messages in the order in which they were sent.

    `send` adds a message to the mailbox, unless it is already there. `list` returns an array of `[message, is marked]`
    pairs. `mark` marks a message as read, and returns whether the message exists. Marks may be delayed or lost, so this
    model ignores them. The `mailbox` checker examines them.
    """

    name = "mailbox"
    functions = {
        "send": "adds the message named by the value to the mailbox",
        "mark": "marks the message named by the value as read; returns whether the message exists",
        "list": "returns an array of [message, whether it is marked], in the order of sending",
    }
    changes = ("send",)
    observations = ("list",)
    takes_no_value = ("list",)
    result_types = {
        "list": (_is_listing, "list returns an array of [message, whether it is marked]"),
        "mark": (is_boolean, "mark returns true or false"),
    }
    traits = ModelTraits(
        algorithms="rashomon.checking.checkers.models.mailbox.fast:MailboxAlgorithms",
        explainer="rashomon.checking.checkers.models.mailbox.explain:MailboxExplainer",
    )

    def initial(self) -> State:
        return ()

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        assert isinstance(state, tuple)
        is_acknowledged = operation.type == "ok"
        if operation.f == "list":
            if is_acknowledged and tuple(canonical(entry[0]) for entry in operation.result) != state:
                return "the mailbox held different messages, or held them in a different order"
            return [state]
        message = canonical(operation.value)
        exists = message in state
        if operation.f == "mark":
            if is_acknowledged and operation.result is not exists:
                return "the message existed" if exists else "the message did not exist"
            return [state]
        return [state if exists else (*state, message)]

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f in ("list", "mark")
