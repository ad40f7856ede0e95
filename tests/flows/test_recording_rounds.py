"""The order in which the pairs of a recording get their trials, and how a later run continues."""

from __future__ import annotations

from contextlib import suppress
from types import SimpleNamespace

import pytest

from rashomon.checking.history.flow_trials import FlowEnd
from rashomon.flows.checkers.harm import Harm
from rashomon.flows.recordings import rounds
from rashomon.flows.recordings.pairs import rank_pairs
from rashomon.flows.trials import OutOfTime
from tests.flows.test_recorded_pairs import Replay, insert


class ScriptedFlow(rounds.PairFlow):
    """Takes a second for each turn and confirmation. Its first turn shows an anomaly if `harm` is given."""

    unexamined_harm = float("inf")
    is_settled = property(lambda self: not self.lacks_trials)

    def __init__(self, pair, source, harm):
        super().__init__(pair, self, SimpleNamespace())
        self.has_required_trials = False
        self.source = source
        self.turns = iter(["best", "required", "rest"])
        if harm is not None:
            self.unexamined_harm = harm

    def advance(self, seconds, show_steps):
        if seconds <= 0:
            return FlowEnd("", is_cut_short=True)
        turn = next(self.turns)
        self.source.log.append(f"{turn} {self.pair.first.name}")
        self.has_required_trials = turn != "best"
        return FlowEnd("") if turn == "rest" else None

    def confirm(self):
        postponed = self.examiner.postponed_harm
        if postponed is None or self.unexamined_harm < postponed:
            self.source.log.append(f"confirm {self.pair.first.name}")
            del self.unexamined_harm


@pytest.fixture
def search(monkeypatch):
    def run(deadline=100, earlier=None, **harm_by_name):
        source = SimpleNamespace(deadline=deadline, log=[], spare_seconds=lambda: 0)
        source.show = source.record_turn = lambda *arguments: None
        source.open_flows = lambda pair: [ScriptedFlow(pair, source, harm_by_name.get(pair.first.name))]
        monkeypatch.setattr(rounds, "time", SimpleNamespace(monotonic=lambda: len(source.log)))
        replay = Replay()
        for name in "abc":
            replay.add(name, insert(name, 1))
        result = rounds.Rounds(source, rank_pairs(replay), earlier or {})
        with suppress(OutOfTime):
            result.run()
        return ", ".join(source.log), result

    return run


def test_every_pair_gets_its_best_schedule_first_and_mild_anomalies_are_confirmed_last(search):
    log, _ = search(a=Harm.TRIVIAL, c=Harm.REPEATED_DATA)
    assert log == "best a, best b, best c, required c, confirm c, required a, required b, confirm a"


def test_wrong_data_is_confirmed_early_within_a_share_of_the_time(search):
    log, _ = search(a=Harm.WRONG_DATA, b=Harm.WRONG_DATA)
    assert log == "best a, confirm a, best b, best c, confirm b, required a, required b, required c"


@pytest.mark.parametrize(
    ("deadline", "rest", "seconds"),
    [
        (2, "best c, best a, required a, best b, required b, required c", 6),
        (4, "best b, required b, best c, required c", 4),
    ],
)
def test_a_later_run_continues_with_what_is_left(search, deadline, rest, seconds):
    _, first = search(deadline)
    log, second = search(earlier=first.progress_by_pair())
    assert (log, first.seconds_left(), second.unfinished_pairs()) == (rest, seconds, [])


def test_a_pair_that_has_used_up_a_whole_run_is_continued_last(search):
    _, first = search(deadline=3)
    _, second = search(deadline=1, earlier=first.progress_by_pair())
    log, _ = search(earlier=second.progress_by_pair())
    assert log == "best b, required b, best c, required c, best a, required a"
