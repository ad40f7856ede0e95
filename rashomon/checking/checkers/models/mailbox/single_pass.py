"""The `mailbox` checker."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from typing import NamedTuple

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.linearizable.explain.sentences.missing_value import Disagreement
from rashomon.checking.checkers.models.shared.wording import action, format_finding
from rashomon.checking.checkers.single_pass import KeyHistory, SinglePassChecker
from rashomon.checking.history.operations import HistoryOperation, end_of, precedes, successes_of
from rashomon.checking.history.values import canonical, show


class _Listing(NamedTuple):
    """A `list` operation, with a mapping from each message that it returned to whether that message was marked."""

    operation: HistoryOperation
    messages: dict[Hashable, bool]


class MailboxChecker(SinglePassChecker):
    """Checks that no sent message is missing from a mailbox, and that only marked messages appear as read.

    The anomalies are:

    - **lost mail**: an acknowledged message is missing from a later listing, and never appears again.
    - **stale read**: an acknowledged message is missing from a later listing, but appears afterward.
    - **mark from nowhere**: a message appears as read before any client marked it.

    Marks may be delayed or lost. The checker measures this, but does not report it as a violation.

    The statistics are `sent`, `marked`, `lost_mail`, `late_mail`, `from_nowhere`, `lagging` (listings that showed a
    marked message as unread), `marks_lost` (marks that no later listing showed) and `lag_seconds`. `lag_seconds` gives
    the median and the maximum delay of the marks that eventually appeared. A delay starts when the `mark` operation
    returns. It ends at the start of the last listing that still showed the message as unread.
    """

    name = "mailbox"
    question = (
        "Are all messages that were sent still there, and did messages appear as read only after a client marked them?"
    )
    counters = ("sent", "marked", "lost_mail", "late_mail", "from_nowhere", "lagging", "marks_lost")

    def summary(self) -> str:
        problems = self.describe_counts(
            " and ", lost_mail="lost", late_mail="shown too late", from_nowhere="shown as read without a mark"
        )
        lost = self.statistics["marks_lost"]
        marks = f"of {self.statistics['marked']} marks, {lost or 'none'} {'was' if lost < 2 else 'were'} lost"
        lag = f", and others lagged by up to {self.summarize_delays('lag_seconds')}" if self.delays else ""
        return f"of {self.statistics['sent']} messages sent, {problems or 'none was lost'}; {marks}{lag}"

    def check_key(self, history: KeyHistory) -> None:
        listings = [
            _Listing(listing, {canonical(message): marked for message, marked in listing.result})
            for listing in history.ok("list")
        ]
        sends = history.ok("send")
        marks = history.possible("mark")
        successful = [mark for mark in successes_of(marks) if mark.result is True]
        self.count("sent", len(sends))
        self.count("marked", len(successful))
        self._find_missing_mail(sends, listings)
        self._find_false_marks(marks, listings)
        for mark in successful:
            self._measure_lag(mark, listings)

    def _find_missing_mail(self, sends: Sequence[HistoryOperation], listings: Sequence[_Listing]) -> None:
        for send in sends:
            message = canonical(send.value)
            without = (listing for listing, messages in listings if precedes(send, listing) and message not in messages)
            missing = next(without, None)
            if missing is None:
                continue
            shown_later = any(message in messages and end_of(listing) > missing.began for listing, messages in listings)
            self.count("late_mail" if shown_later else "lost_mail")
            anomaly: Anomaly = "stale read" if shown_later else "lost mail"
            self.add_miss(anomaly, "A message was missing from the mailbox.", Disagreement(send, missing, send.value))

    def _find_false_marks(self, marks: Sequence[HistoryOperation], listings: Sequence[_Listing]) -> None:
        first_mark = {canonical(mark.value): mark.began for mark in reversed(marks)}
        reported: set[Hashable] = set()
        for listing, _ in listings:
            for message, marked in listing.result:
                name = canonical(message)
                too_early = marked and first_mark.get(name, float("inf")) > end_of(listing)
                if too_early and name not in reported:
                    reported.add(name)
                    self.count("from_nowhere")
                    sentence = format_finding(
                        "A message appeared as read before any client had marked it.",
                        action(listing, f"saw {show(message)} marked as read"),
                    )
                    self.add_finding("mark from nowhere", sentence, [listing])

    def _measure_lag(self, mark: HistoryOperation, listings: Sequence[_Listing]) -> None:
        """Measure how long a message still appeared as unread after it was marked."""
        name = canonical(mark.value)
        later = [
            (listing, messages[name]) for listing, messages in listings if precedes(mark, listing) and name in messages
        ]
        unread = [listing for listing, marked in later if not marked]
        if not unread:
            return
        self.count("lagging", len(unread))
        if not any(marked for _, marked in later):
            self.count("marks_lost")
            return
        self.delays.append((max(listing.call_ns for listing in unread) - (mark.return_ns or 0)) / 1e9)
