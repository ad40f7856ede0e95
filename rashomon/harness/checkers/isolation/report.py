"""What is said of a history: the strongest models that it fits, and why it fits no stronger ones."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from rashomon.harness.checkers.checker import Limits
from rashomon.harness.checkers.isolation.findings import NAME, OUTCOME_NAMES, finding_from_proof
from rashomon.harness.checkers.isolation.judge import Judge, judge_all
from rashomon.harness.checkers.isolation.models import LEVELS, MODEL_OF, MODELS, Model, strongest, weakest
from rashomon.harness.checkers.isolation.transactions import Transactions
from rashomon.harness.checkers.limits import Budget, Stopped
from rashomon.harness.checkers.result import CheckResult, Finding, Verdict
from rashomon.harness.errors import BadInput
from rashomon.harness.history.events import BadHistory


def check_transactions(history: Transactions, level: str, limits: Limits, initial: Any = None) -> CheckResult:
    """Return whether a history fits the wanted model, or if there is none, which ones it fits.

    `initial` is what registers hold at first. Raises `BadInput` if the history can't be judged.
    """
    wanted = MODEL_OF.get(level)
    counts = {name: int((history.outcome == code).sum()) for code, name in OUTCOME_NAMES.items()}
    statistics: dict[str, Any] = {
        "operations": len(history),
        "ok": counts["ok"],
        "crashed": counts["info"],
        "failed": counts["fail"],
        "model": NAME if wanted is None else wanted.name,
    }
    if wanted is not None and wanted.order == 2 and not history.has_times:
        raise BadInput(
            f"{wanted.name} can't be judged, since nothing tells which transactions overlapped: add the times of calls and "
            "returns, or demand a model without `strict` or `strong`"
        )
    budget = Budget(limits)
    try:
        history.set_initial(initial)
        judge = Judge(history, budget)
    except BadHistory as error:
        raise BadInput(f"not a history that can be judged: {error}") from error
    except Stopped as stopped:
        return CheckResult(NAME, "unknown", f"{stopped.sentence}: {stopped.remedy}", statistics=statistics)
    if wanted is not None:
        return _check_one(judge, wanted, statistics)
    return _find_strongest(judge, statistics)


def _check_one(judge: Judge, model: Model, statistics: dict[str, Any]) -> CheckResult:
    try:
        if judge.fits(model):
            return CheckResult(NAME, "valid", f"{_count(statistics)} {model.name}", statistics=statistics)
        finding = finding_from_proof(judge, judge.prove(model))
        return CheckResult(NAME, "violation", f"the transactions don't fit {model.name}", [finding], statistics)
    except Stopped as stopped:
        sentence = f"{model.name} is undecided: {stopped.sentence}: {stopped.remedy}"
        return CheckResult(NAME, "unknown", sentence, statistics=statistics)


def _find_strongest(judge: Judge, statistics: dict[str, Any]) -> CheckResult:
    models = [model for model in MODELS if judge.history.has_times or model.order < 2]
    verdicts = judge_all(judge, models)
    fitting = strongest(model for model, fits in verdicts.items() if fits)
    broken = weakest(model for model, fits in verdicts.items() if fits is False)
    undecided = weakest(model for model, fits in verdicts.items() if fits is None)
    statistics["strongest"] = [model.name for model in fitting]
    statistics["broken"] = [model.name for model in broken]
    statistics["undecided"] = [model.name for model in undecided]
    findings: dict[str, Finding] = {}
    for model in broken:
        try:
            finding = finding_from_proof(judge, judge.prove(model))
        except Stopped:
            continue
        findings.setdefault(finding.sentence, finding)
    names = _join(fitting) or "no isolation level at all"
    also = " and ".join(filter(None, (LEVELS[model.level].also for model in fitting)))
    parts = [f"{_count(statistics)} {names}{f' ({also})' if also else ''}"]
    parts += [f"not {_join(broken, 'or')}"] if broken else []
    if undecided and (stopped := judge.stopped) is not None:
        parts.append(f"{_join(undecided)} undecided, since {stopped.sentence}: {stopped.remedy}")
    verdict: Verdict = "unknown" if undecided else "valid" if fitting else "violation"
    return CheckResult(NAME, verdict, ", ".join(parts), list(findings.values()), statistics)


def _join(models: Sequence[Model], word: str = "and") -> str:
    return f" {word} ".join(model.name for model in models)


def _count(statistics: dict[str, Any]) -> str:
    count = statistics["ok"] + statistics["crashed"]
    return f"all {count:,} transactions fit" if count > 1 else "the one transaction fits"
