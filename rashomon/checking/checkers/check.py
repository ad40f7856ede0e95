"""The function `check`, which checks a history of operations or transactions. The command `rashomon check` calls it.

Example:

    from rashomon import check

    history = [
        {"process": 0, "f": "write", "value": 1, "call": 0, "return": 10},
        {"process": 1, "f": "write", "value": 2, "call": 20, "return": 30},
        {"process": 0, "f": "read", "result": 1, "call": 40, "return": 50},
    ]
    result = check(history, "register")
    print(result.verdict)  # violation
    for finding in result.findings:
        print(finding.anomaly, finding.sentence)
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from os import PathLike
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rashomon.checking.checkers import other_readings
from rashomon.checking.checkers.checker import CheckProgress, Limits, crashed
from rashomon.checking.checkers.isolation import MODEL_NAMES as ISOLATION_LEVELS
from rashomon.checking.checkers.isolation import STRONGEST, check_file, check_list
from rashomon.checking.checkers.isolation.models import MODEL_OF, ORDER_KINDS, TIME
from rashomon.checking.checkers.limits import SECONDS_PER_REPORT, Stopped, out_of_time, starting_now, with_extra_time
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.model_choice import (
    Locate,
    detect_model,
    eventual_variants,
    model_of_workload,
    suggest_eventual_model,
    variant_of,
)
from rashomon.checking.checkers.models import MODELS, traits_by_name
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.rule_model import RuleModel, describe_missing_specification
from rashomon.checking.checkers.models.shared.convergence import has_final_marks
from rashomon.checking.checkers.models.traits import load_part, traits_of
from rashomon.checking.checkers.models.user_model import (
    AT_LEAST_ONCE_LIMIT,
    guard_model,
    model_by_name,
    model_from_class,
)
from rashomon.checking.checkers.result import NEEDS_WHOLE_HISTORY, CheckResult, Finding
from rashomon.checking.checkers.rule_checker import check_by_rules
from rashomon.checking.checkers.run.conditions import require_operations
from rashomon.checking.checkers.run.operation_evidence import collect_evidence, operations_of_record
from rashomon.checking.checkers.run.stored_outcome import with_stored_conditions, without_presumed_violation
from rashomon.checking.checkers.text.maelstrom_remarks import add_maelstrom_remarks
from rashomon.checking.checkers.text.other_keys import with_other_keys
from rashomon.checking.checkers.text.reading_notes import add_reading_notes, name_positions
from rashomon.checking.checkers.unrecorded import check_what_was_recorded, undecided
from rashomon.checking.history.formats import open_history
from rashomon.checking.history.formats.directories import is_history_of_maelstrom, is_history_of_run, read_run_settings
from rashomon.checking.history.formats.jepsen import JEPSEN_FORMATS, is_read_of_nil
from rashomon.checking.history.formats.python import record_from
from rashomon.checking.history.formats.reader import HistoryReader
from rashomon.checking.history.formats.results import interpret_empty_queues, interpret_results
from rashomon.checking.history.formats.transactions import look_for_transactions
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, describe_missing_processes
from rashomon.common.errors import BadInput
from rashomon.common.text import counted
from rashomon.node.registry import unknown_name

if TYPE_CHECKING:
    from rashomon.checking.checkers.consistency import Consistency

__all__ = ["AUTO", "Finding", "History", "Result", "check"]

AUTO = "auto"
Result = CheckResult
History = str | PathLike[str] | HistoryReader | PairedOperations | Iterable[Mapping[str, Any] | HistoryOperation]
_ELLE_WORKLOADS = ("list-append", "rw-register", "txn-list-append", "txn-rw-register")
"""The names of the transactional workloads of Elle and Maelstrom. Each is accepted as an alias of the model `isolation`."""
_CONSISTENCY_MODELS = ("linearizable", "sequential", "causal")
_EXPLAINED_BY_MISSING_ROWS = ("value from nowhere", "aborted read", "lost write")
"""The transaction anomalies that could be caused by a write or read that is missing from the file.

Dependency cycles are not listed, because adding transactions never removes a cycle.
"""
_LEVEL_STATISTICS = ("strongest", "broken", "undecided")


def check(
    history: History,
    model: Model | type[Model] | str = AUTO,
    *,
    format: str = AUTO,
    initial: Any = None,
    limits: Limits | None = None,
    jobs: int | None = None,
    progress: Callable[[CheckProgress], object] | None = None,
    linearization: bool = False,
    nil_is_unknown: bool = False,
    verdict_only: bool = False,
    consistency: str | None = None,
    means: other_readings.Meanings | None = None,
    literal: bool = False,
) -> Result:
    """Check a history for linearizability, another consistency model or an isolation level, and return the result.

    - `history`: a list of operations or events, or any path that `rashomon check` accepts.
    - `model`: a model class, a model object, or a value of `--model`, such as "register" or "serializable". The
      default, "auto", selects the built-in model that supports all operations in the history.
    - `format`, `jobs`, `nil_is_unknown`, `verdict_only`, `literal`: the same as the options of `rashomon check` with
      these names.
    - `initial`: the initial value of a register or of every key, or the first revision of a store. Not allowed if
      `model` is an object.
    - `limits`: the time and memory limits. The time includes reading a file, but not waiting for a pipe.
    - `progress`: a function that is called with a progress record at most ten times per second. It can cancel the check
      by returning False.
    - `linearization`: if true, the result for a valid history includes a linearization, as `result.linearization`.
    - `consistency`: "linearizable", "sequential" or "causal". The verdict then refers to this consistency model, and
      `statistics["strongest"]` names the strongest of the three that holds. Not available for transactions.
    - `means`: what results and errors stand for, as in `{"NOT_FOUND": "null", "READONLY": "fail"}`. `*` matches any text.

    Raises `BadInput` if the history is unreadable or malformed, or if the model is faulty or does not match the
    history.
    """
    limits = limits or Limits()
    limits = replace(limits, jobs=jobs or limits.jobs, progress=progress or limits.progress)
    checker: Linearizable | Consistency = Linearizable(linearization, verdict_only)
    if consistency in ISOLATION_LEVELS and consistency not in _CONSISTENCY_MODELS:
        raise BadInput(
            f"--consistency: {consistency} is an isolation level for transactions: use --model {consistency}"
        )
    if consistency is not None:
        from rashomon.checking.checkers import consistency as strongest  # slow to import

        checker = strongest.Consistency(consistency)

    history_check = _HistoryCheck(
        model=model,
        initial=initial,
        limits=limits,
        checker=checker,
        consistency=consistency,
        wants_order=consistency is not None or linearization,
        nil_is_unknown=nil_is_unknown,
        verdict_only=verdict_only,
        meanings=means or {},
        is_literal=literal,
    )
    if isinstance(history, str | PathLike | HistoryReader):
        result = history_check.of_file(history, format)
    else:
        result = history_check.of_list(history)
    return other_readings.doubt_rounded_times(result) if _needs_times(model, consistency) and not literal else result


@dataclass(frozen=True)
class _HistoryCheck:
    """Checks each kind of history with the options of one call of `check`."""

    model: Model | type[Model] | str
    initial: Any
    limits: Limits
    checker: Linearizable | Consistency
    consistency: str | None
    wants_order: bool
    """Whether the options ask about an order of the operations, which a `RuleModel` does not define."""
    nil_is_unknown: bool
    verdict_only: bool
    meanings: other_readings.Meanings
    is_literal: bool

    def _level(self, has_transactions: Callable[[], bool]) -> str | None:
        level = _isolation_level(self.model, self.consistency, has_transactions)
        used = {"--means": self.meanings, "--nil-is-unknown": self.nil_is_unknown, "--linearization": self.wants_order}
        if level and (flag := next(filter(used.get, used), None)):
            raise BadInput(f"{flag} does not apply to transactions: remove it")
        return level

    def of_list(self, history: PairedOperations | Iterable[Mapping[str, Any] | HistoryOperation]) -> Result:
        if isinstance(history, PairedOperations):
            has_transactions, _ = look_for_transactions(history.operations or history.failed)
        elif isinstance(history, Iterable):
            has_transactions, history = look_for_transactions(history)
        else:
            raise BadInput(f"the history must be a path or a list of operations or events, not {history!r:.80}")
        if level := self._level(lambda: has_transactions):
            is_run = isinstance(history, PairedOperations) and history.is_from_run
            return check_list(history, level, self.limits, self.initial, starts_empty=self.is_literal or is_run)
        record = history if isinstance(history, PairedOperations) else record_from(history)
        result = replace(self, limits=starting_now(self.limits))._of_record(record, "the history", _locate_event)
        return result if record.has_times else name_positions(result)

    def of_file(self, file: str | PathLike[str] | HistoryReader, format: str) -> Result:
        path = file.path if isinstance(file, HistoryReader) else file
        progress = _ReadingProgress(self.limits)
        try:
            reader = (
                file
                if isinstance(file, HistoryReader)
                else open_history(Path(path), format, lambda _: progress.report(0))
            )
            return replace(self, limits=starting_now(self.limits))._of_reader(reader)
        except _Canceled:
            return Result(Linearizable.name, "unknown", f"the check was canceled while {path} was being read")
        except Stopped as stopped:
            sentence = f"{stopped.sentence} while {path} was being read: {stopped.hint}"
            return Result(Linearizable.name, "unknown", sentence)

    def _of_reader(self, reader: HistoryReader) -> Result:
        progress = _ReadingProgress(self.limits)
        if level := self._level(lambda: reader.has_transactions):
            return self._of_transaction_file(reader, level, progress)
        if self.nil_is_unknown and reader.format not in JEPSEN_FORMATS:
            raise BadInput(
                f"{reader.path}: --nil-is-unknown applies only to Jepsen's formats, but this file is {reader.format}"
            )
        result = check_truncated_file(reader, partial(self._read_and_check_operations, reader, progress))
        if is_history_of_run(reader.path):
            return with_stored_conditions(result, reader.path.parent)
        return without_presumed_violation(result, reader.path)

    def _of_transaction_file(self, reader: HistoryReader, level: str, progress: _ReadingProgress) -> Result:
        settings = read_run_settings(reader.path)
        if settings.sql_options and self.initial is None:
            from rashomon.checking.checkers.isolation.of_runs import check_stored_sql_run  # slow to import

            result = check_stored_sql_run(reader.path, settings.sql_options, level, self.limits)
            return with_stored_conditions(result, reader.path.parent)
        required = settings.consistency_models if self.model == AUTO else ()
        if len(required) == 1 and required[0] in ISOLATION_LEVELS:
            level = required[0]
        starts_empty = self.is_literal or is_history_of_maelstrom(reader.path) or is_history_of_run(reader.path)
        read_and_check = partial(
            check_file, reader, level, self.limits, progress.report, self.initial, starts_empty=starts_empty
        )
        result = check_truncated_file(reader, read_and_check)
        if is_history_of_maelstrom(reader.path):
            return add_maelstrom_remarks(result)
        if is_history_of_run(reader.path):
            from rashomon.checking.checkers.isolation.of_runs import with_lost_writes_of_run  # slow to import

            return with_stored_conditions(with_lost_writes_of_run(result, reader.path), reader.path.parent)
        return result

    def _read_and_check_operations(self, reader: HistoryReader, progress: _ReadingProgress, whole: bool) -> Result:
        record = reader.read(progress.report, whole)
        nil_reads = sum(map(is_read_of_nil, record.operations)) if self.nil_is_unknown else 0
        if nil_reads:
            record = other_readings.without_nil_reads(record)
        result = self._of_record(record, str(reader.path), reader.locate, reader)
        if not record.has_times:
            result = name_positions(result, record.lines)
        if nil_reads:
            result = replace(result, sentence=f"{result.sentence}; {counted(nil_reads, 'read')} of nil ignored")
        return result

    def _of_record(
        self, record: PairedOperations, name: str, locate: Locate, reader: HistoryReader | None = None
    ) -> Result:
        is_run = record.is_from_run or (reader is not None and is_history_of_run(reader.path))
        is_builtin = _is_builtin(self.model)
        if is_builtin:
            _lowercase_function_names(record)
        record = other_readings.with_meanings(record, self.meanings)
        if is_builtin and record.is_from_rows:
            name_of_model = self.model if isinstance(self.model, str) else getattr(self.model, "name", "")
            interpret_results(record, self.initial, traits_by_name(name_of_model).write_may_be_rejected)
        elif is_builtin and not is_run:
            interpret_empty_queues(record)
        is_from_jepsen = reader is not None and reader.format in JEPSEN_FORMATS
        is_from_maelstrom = record.is_from_programs or (reader is not None and _is_from_maelstrom(reader, record))
        chosen = self._choose_model(record, locate, reader, is_from_maelstrom)
        if self.consistency not in (None, "linearizable") and not record.has_processes:
            raise BadInput(f"{name}: {describe_missing_processes(f'{self.consistency} consistency')}")
        run_checker = partial(_run_checker, locate=locate, model=chosen, checker=self.checker, limits=self.limits)
        # Runs record every response, but leave out most results of null.
        may_have_gaps = is_builtin and not is_run
        result = check_what_was_recorded(record, locate, run_checker) if may_have_gaps else run_checker(record)
        if result.verdict != "violation":
            result = require_operations(result, collect_evidence(operations_of_record(record), chosen))
        if self.verdict_only and isinstance(chosen, RuleModel):
            result = replace(result, findings=[])
        traits = traits_of(chosen)
        if traits.remark is not None and (remark := load_part(traits.remark)(record)):
            result = replace(result, sentence=f"{result.sentence}; {remark}")
        now = time.monotonic()
        limits = replace(self.limits, deadline=now + with_extra_time(self.limits.deadline - now, self.limits))
        if self.model == AUTO and result.verdict == "violation":
            if traits.doubt_guess is not None and (doubt := load_part(traits.doubt_guess)(record, limits)):
                return replace(result, verdict="unknown", sentence=doubt, findings=[])
            if not self.wants_order:
                result = suggest_eventual_model(result, record, chosen, limits, is_from_jepsen)
            if time.monotonic() > limits.deadline:
                sentence = f"{out_of_time(limits).sentence} while models other than {chosen.name} were tried"
                return undecided(result, f"{sentence}: raise the time limit, or choose the model with --model")
        if not is_run and not is_from_maelstrom:
            _suggest_redelivery(result)
            if not self.is_literal:
                try:
                    result = self._under_other_readings(result, record, locate, chosen, is_from_jepsen, limits)
                except Stopped as stopped:
                    sentence = f"{stopped.sentence} while a second reading of the history was checked"
                    result = undecided(result, f"{sentence}: {stopped.hint}, or add --literal")
        return add_maelstrom_remarks(result) if is_from_maelstrom else result

    def _under_other_readings(
        self,
        result: Result,
        record: PairedOperations,
        locate: Locate,
        model: Model,
        is_from_jepsen: bool,
        limits: Limits,
    ) -> Result:
        """Raises `Stopped` if the time limit leaves a reading undecided."""

        def run_checker(reading: PairedOperations, model: Model = model, verdict_only: bool = False) -> Result:
            checker = (
                Linearizable(verdict_only=verdict_only) if isinstance(self.checker, Linearizable) else self.checker
            )
            other = _run_checker(reading, locate, model, checker, limits)
            if other.verdict == "unknown" and time.monotonic() > limits.deadline:
                raise out_of_time(limits)
            return other

        with suppress(BadInput):  # the model's reads may be unable to return null
            if result.verdict == "valid":
                return other_readings.doubt_failures(result, record, run_checker, self.meanings)
            if result.verdict == "violation" and _is_builtin(self.model):
                result = other_readings.doubt_results(result, record, run_checker)
        may_ignore_nil = is_from_jepsen and traits_of(model).has_initial_value and "null" not in self.meanings.values()
        if result.verdict == "violation" and may_ignore_nil:
            result = other_readings.doubt_nil_reads(result, record, partial(run_checker, verdict_only=True))
        # A model object has its initial value from its constructor.
        takes_initial = traits_of(model).has_initial_value and not isinstance(self.model, Model)
        if result.verdict == "violation" and self.initial is None and takes_initial:
            result = other_readings.doubt_initial_value(
                result,
                record,
                lambda reading, value: run_checker(
                    reading, model if value is None else _make_model(type(model), value, None), verdict_only=True
                ),
            )
        return other_readings.doubt_final_reads(result)

    def _choose_model(
        self, record: PairedOperations, locate: Locate, reader: HistoryReader | None, is_from_maelstrom: bool
    ) -> Model:
        named = self.model
        if self.model == AUTO:
            likely_model = None if reader is None else model_of_workload(read_run_settings(reader.path).workload)
            promises_convergence = (
                is_from_maelstrom
                or likely_model in eventual_variants().values()
                or (not record.is_from_run and has_final_marks(record))
            )
            named = detect_model(record, locate, promises_convergence and not self.wants_order, likely_model)
        chosen = _make_model(named, self.initial, reader and reader.initial_value)
        chosen = variant_of(chosen, record) or chosen
        if isinstance(chosen, RuleModel) and self.wants_order:
            option = "--linearization" if self.consistency is None else "--consistency"
            raise BadInput(f"{describe_missing_specification(chosen)}: remove {option}")
        return chosen


def _isolation_level(
    model: Model | type[Model] | str, consistency: str | None, has_transactions: Callable[[], bool]
) -> str | None:
    """Return the isolation level to check, or None if the history should be checked against a model of single
    operations.

    Raises `BadInput` if `model` or `consistency` does not suit the history. The message names the correct option.
    """
    if not isinstance(model, str) or ":" in model or (model != AUTO and model in MODELS):
        return None
    if model in _CONSISTENCY_MODELS and model not in ISOLATION_LEVELS and not has_transactions():
        raise BadInput(f"--model: {model} is a consistency model: use --consistency {model}")
    if model not in ISOLATION_LEVELS and model not in _ELLE_WORKLOADS and not has_transactions():
        return None
    if consistency is not None:
        raise BadInput("--consistency does not apply to transactions: give an isolation level with --model instead")
    if model == AUTO or model in _ELLE_WORKLOADS:
        return STRONGEST
    if model == "linearizable":
        raise BadInput(
            "--model: linearizability of transactions is called strict serializability: use --model strict-serializable"
        )
    if model not in ISOLATION_LEVELS:
        raise BadInput(str(unknown_name("isolation level", model, ISOLATION_LEVELS)))
    return model


def _suggest_redelivery(result: Result) -> None:
    """Add a warning if a queue has delivered an element twice, which the service may allow."""
    if any(finding.anomaly == "dequeued twice" for finding in result.findings):
        result.statistics.setdefault("warning", f"the model `queue` allows no redelivery. {AT_LEAST_ONCE_LIMIT}")


def _needs_times(model: Model | type[Model] | str, consistency: str | None) -> bool:
    """Return whether the requested consistency model or isolation level depends on real time."""
    if isinstance(model, str) and model in MODEL_OF:
        return TIME in ORDER_KINDS[MODEL_OF[model].order]
    return consistency in (None, "linearizable")


def _run_checker(
    record: PairedOperations,
    locate: Locate,
    model: Model,
    checker: Linearizable | Consistency,
    limits: Limits,
) -> Result:
    """Check a history's operations against the model."""
    chosen = guard_model(model)
    for operation in record.operations:
        if (problem := chosen.problem(operation)) is not None:
            raise BadInput(f"{locate(operation)}: {problem}")
    began = time.monotonic()
    try:
        if isinstance(model, RuleModel):
            result = check_by_rules(record, model, limits)
        else:
            result = checker.check_validated_record(record, chosen, limits)
    except BadInput:
        raise
    except Exception as error:
        result = crashed(chosen.name if isinstance(model, RuleModel) else checker.name, error)
    result = with_other_keys(result, lambda: record.operations)
    add_reading_notes(result, record.notes, record.has_rounded_times)
    result.statistics.setdefault("model", chosen.name)
    result.statistics.setdefault("seconds", round(time.monotonic() - began, 3))
    return result


class _Canceled(Exception):
    """The check was canceled while the file was being read."""


class _ReadingProgress:
    """Reports the progress of reading a file, and raises `_Canceled` or, at the time limit, `Stopped`."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._next_report = 0.0

    def report(self, count: int) -> None:
        """`count` is the number of operations so far. It is 0 while input from a pipe is being copied."""
        if self._limits.cancelled():
            raise _Canceled
        if count and time.monotonic() > self._limits.deadline:
            raise out_of_time(self._limits)
        if self._limits.progress is not None and time.monotonic() > self._next_report:
            self._next_report = time.monotonic() + SECONDS_PER_REPORT
            if self._limits.progress(CheckProgress("reading", operations=count)) is False:
                raise _Canceled


def _locate_event(operation: HistoryOperation) -> str:
    return f"event {operation.index} of the history"


def _is_builtin(model: Model | type[Model] | str) -> bool:
    if isinstance(model, str):
        return model == AUTO or model in MODELS.paths
    return (model if isinstance(model, type) else type(model)).__module__.startswith(
        Model.__module__.rpartition(".")[0]
    )


def _lowercase_function_names(record: PairedOperations) -> None:
    """Convert the names of operations to the lowercase spelling of the built-in models, for example `READ` to `read`."""
    known = {f for name in MODELS.paths for f in MODELS[name].functions}
    operations = record.with_failed()
    changed = {f for operation in operations if (f := operation.f) not in known and f.lower() in known}
    for operation in operations if changed else ():
        if operation.f in changed:
            operation.f = operation.f.lower()


def _is_from_maelstrom(reader: HistoryReader, record: PairedOperations) -> bool:
    """Return whether Maelstrom wrote the file, according to the files next to it or to its function `broadcast`."""
    if reader.format not in JEPSEN_FORMATS:
        return False
    return is_history_of_maelstrom(reader.path) or any(operation.f == "broadcast" for operation in record.operations)


def _make_model(model: Model | type[Model] | str, initial: Any, initial_of_format: Any) -> Model:
    """Return the model object for a name, a class or an object.

    If `initial` is None and the model has an initial value, that value is `initial_of_format`, the default of the file
    format.
    """
    if isinstance(model, Model):
        if initial is not None:
            raise BadInput("`initial` has no effect on a model object: pass it to the model's constructor instead")
        return model
    if not isinstance(model, str | type):
        raise BadInput(f"the model must be a name, a model class or a model object, not {model!r:.80}")
    traits = traits_by_name(model) if isinstance(model, str) else traits_of(model)
    if initial is None and traits.has_initial_value:
        initial = initial_of_format
    if isinstance(model, str):
        return model_by_name(model, initial)
    return model_from_class(model, model.__qualname__, initial)


def check_truncated_file(reader: HistoryReader, check: Callable[[bool], CheckResult]) -> CheckResult:
    """Check a file that may be truncated. `check(True)` checks the whole file, and `check(False)` omits its last line.

    Unless the last line is recognizably complete, a violation counts only if it also occurs without that line.

    A file with one row per operation, such as a CSV file, can list its rows in any order, so truncation may have
    removed any operation. A violation in such a file counts only if no missing operation could explain it.
    """
    if not reader.may_be_truncated:
        return check(True)
    whole = None
    with suppress(BadInput):  # raised again below, unless the last line caused it
        whole = check(True)
    if whole is not None and (whole.verdict != "violation" or reader.is_complete):
        return whole
    rest = check(False)
    notice = f"the last line of {reader.path} has no line break, so the file may be truncated"
    is_proved = reader.has_all_rows or not reader.has_intervals or _survives_more_rows(rest)
    if rest.verdict == "violation" and is_proved and not rest.statistics.get(NEEDS_WHOLE_HISTORY):
        return rest
    if whole is None and rest.verdict != "violation":
        rest.statistics.setdefault("warning", f"{notice}: that line was ignored")
        return rest
    sentence = f"{notice}, and missing operations could explain the violation: add a line break if the file is complete"
    statistics = {name: value for name, value in rest.statistics.items() if name not in _LEVEL_STATISTICS}
    return CheckResult(rest.checker, "unknown", sentence, statistics=statistics)


def _survives_more_rows(result: CheckResult) -> bool:
    return result.checker == "isolation" and any(
        finding.anomaly not in _EXPLAINED_BY_MISSING_ROWS for finding in result.findings
    )
