"""Chooses the trials that search a flow for half-done requests.

    each action alone    learn its messages and those of its workers, its effect, and which fields are noise
    commits              lose each request and each response -- kill the sender -- kill each service after the acknowledgment
    other writes         the same
    reads                the same, if nothing was found

A write outside a transaction counts as a commit. After each fault, an undisturbed trial must show that the application works
again, so that no wrong state is blamed on the next fault.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from enum import IntEnum
from itertools import chain, count

from msgspec.structs import replace

from rashomon.faults.cluster import CLIENT, Link
from rashomon.harness.checkers.flows.evidence import describe_response, problems_of_serial_trials
from rashomon.harness.checkers.flows.fields import name_of_field
from rashomon.harness.checkers.flows.serial import Order, is_success
from rashomon.harness.engine.exchanges import ends_of
from rashomon.harness.engine.flows.races import IN_LOOP, MAX_OCCURRENCES, RaceFinder, common_messages
from rashomon.harness.engine.flows.steps import StepFailed
from rashomon.harness.engine.flows.trials import OutOfTime
from rashomon.harness.fault_catalog import fault_traits
from rashomon.harness.history.flow_trials import FlowEnd, FlowTrial, HoldPoint, Schedule, StepFault, TrialMessage

_RETRY_SECONDS = 0.1
_MIN_RETRIES = 3
"""Each connection in a pool may fail once after a fault."""
_MAX_COMMITS = 12
"""More commits with the same text are taken for a loop, of which only the first rounds and the last one are tried."""
_NO_TIME = "the time was up, and the message changes no data"


class _Rank(IntEnum):
    COMMIT = 0
    WRITE = 1
    READ = 2


class HalfDoneFinder(RaceFinder):
    """Runs the trials of one flow in a case with faults. A wrong state is confirmed in the same way as a race."""

    def run(self) -> FlowEnd:
        plan, problem = self._model.plan, ""
        orders = [self._requests(pair) for pair in plan.pairs]
        ranks: dict[Schedule, tuple[_Rank, bool]] = {}
        try:
            for order in orders:
                self._try(Schedule("warm-up", order))
            self._learn([(), *orders])
            if not any(problems_of_serial_trials(self._model)):
                ranks = dict(sorted(chain.from_iterable(map(self._steps, orders)), key=lambda step: step[1]))
            named = [schedule for schedule in ranks if schedule.hold_name == self._options.hold]
            for schedule in dict.fromkeys([*named, *ranks]):
                if self._has_finding() and (named or ranks[schedule][0] == _Rank.READ):
                    break
                self._try_holds([schedule])
                self._confirm()
                del ranks[schedule]
        except StepFailed as error:
            problem = str(error)
        except OutOfTime as error:
            if str(error) or not ranks or min(ranks.values())[0] < _Rank.READ:
                untested = str(error) or "every write"
                problem = f"the time was up before {untested} had been tested: allow more time"
            else:
                self._left_out[_NO_TIME] = [schedule.hold_name for schedule in ranks]
        return FlowEnd(plan.flow, problem, self._left_out)

    def _steps(self, order: Order) -> Iterator[tuple[Schedule, tuple[_Rank, bool]]]:
        """Yield each schedule that the campaign's faults allow, with the rank of its step and whether it needs a restart."""
        interrupter = self._runner.context.interrupter
        messages = common_messages(_renumbered(trial.result.messages) for trial in self._model.serial[order])
        totals = Counter(replace(message.point, occurrence=1) for message in messages)
        services = [end for message in messages for end in (message.point.target, message.point.source)]
        services.append(server := ends_of(interrupter.traffic.services, Link(CLIENT, order[0].replica))[1])
        workers = set(services) - {server, *(message.point.target for message in messages)}

        def is_background(message: TrialMessage) -> bool:
            return message.request is None or message.point.source in workers

        kinds = ((choice.fault, bool(choice.options.get("power"))) for choice in interrupter.choices)
        for name, power in dict.fromkeys(kinds):
            lost = fault_traits(name).loses_step
            steps: list[tuple[StepFault, HoldPoint | None, _Rank]] = [
                (StepFault(name, step, message.point.source, is_background(message), power), message.point, rank)
                for message, rank in _ranked(messages)
                for step in ("response", "request")
                if step == lost or (not lost and (step == "response" or rank == _Rank.COMMIT))
            ]
            if lost == "response" and (sent := self._runner.client_requests.get(order[0].action)):
                steps.append((StepFault(name, "response", sent.source), sent, _Rank.COMMIT))
            for service in () if lost else dict.fromkeys(services):
                steps.append((StepFault(name, "acknowledgment", service, power=power), None, _Rank.COMMIT))
            for fault, point, rank in steps:
                schedule = Schedule("fault", order, point, fault)
                if interrupter.choice_for(fault, point) is None:
                    continue
                limit = _MAX_COMMITS if rank == _Rank.COMMIT else MAX_OCCURRENCES
                if point and point.text and limit < point.occurrence < totals[replace(point, occurrence=1)]:
                    self._left_out.setdefault(IN_LOOP, []).append(schedule.hold_name)
                else:
                    yield schedule, (rank, not lost)

    def _try(self, schedule: Schedule, patience_seconds: float = 0.0) -> FlowTrial:
        trial = super()._try(schedule, patience_seconds)
        if schedule.fault and trial.result.overlap != "missed":
            self._wait_until_working(schedule)
        return trial

    def _wait_until_working(self, after: Schedule) -> None:
        """Repeat an undisturbed trial until it ends as usual. That also refills the application's connection pools."""
        context, problem = self._runner.context, ""
        deadline = context.history.now() + context.recovery_seconds * 1e9
        for attempt in count():
            try:
                trial = self._try(Schedule("warm-up", after.requests))
                found, response = self._model.compare(trial), trial.result.responses[0]
                if is_success(response.status) and not (found and found.anomaly):
                    return
                problem = f"{after.actions[0]} got {describe_response(response.status, response.body)}"
                problem += f", and left an unusual {name_of_field(found.fields[0])}" if found and found.fields else ""
            except (StepFailed, OutOfTime) as error:  # the pause names the recovery that the deadline has cut short
                problem = str(error) or problem
            if attempt >= _MIN_RETRIES and context.history.now() >= deadline:
                break
            self._runner.pause(_RETRY_SECONDS * attempt, f"the recovery from `{after.hold_name}`")
        raise StepFailed(
            f"the application did not work again within {context.recovery_seconds:g} s after the fault "
            f"`{after.hold_name}` ({problem}): make it reconnect, or raise `recovery_seconds`"
        )


def _renumbered(messages: Sequence[TrialMessage]) -> Iterator[TrialMessage]:
    """Number the messages of a request and of its workers together."""
    counts = Counter[HoldPoint]()
    for message in messages:
        counts[first := replace(message.point, occurrence=1)] += 1
        yield replace(message, point=replace(first, occurrence=counts[first]))


def _ranked(messages: Sequence[TrialMessage]) -> Iterator[tuple[TrialMessage, _Rank]]:
    """Rank each message. A transaction is recognized by its end, because its `BEGIN` may be implicit or look like a poll."""
    ranks = [_Rank.COMMIT if message.writes else _Rank.READ for message in messages]
    open_writes = defaultdict[tuple[str, str], list[int]](list)
    for index, message in enumerate(messages):
        writes, text = open_writes[message.point.source, message.point.target], message.point.text
        if text in ("COMMIT", "ROLLBACK", "EXEC"):
            ranks[index] = _Rank.COMMIT if writes else _Rank.READ
            for write in writes:
                ranks[write] = _Rank.WRITE
        if text in ("BEGIN", "START TRANSACTION", "MULTI", "COMMIT", "ROLLBACK", "EXEC"):
            writes.clear()
        elif message.writes:
            writes.append(index)
    return zip(messages, ranks, strict=True)
