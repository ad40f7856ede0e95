"""Guesses the built-in model of a history from its operations."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.rule_model import RuleModel
from rashomon.checking.checkers.models.shared.convergence import HAS_FINAL_PHASE
from rashomon.checking.checkers.models.shared.queue_or_stack import DRAIN_LIMIT
from rashomon.checking.checkers.models.traits import load_part, traits_of
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.rule_checker import check_by_rules
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, begin_of
from rashomon.common.errors import BadInput

Locate = Callable[[HistoryOperation], str]
"""A function that formats the location of an operation for error messages, such as `history.edn:7`."""


_MODEL_BY_WORKLOAD = {
    "broadcast": "eventual-set",
    "g-set": "eventual-set",
    "g-counter": "eventual-counter",
    "pn-counter": "eventual-counter",
    "lin-kv": "register",
    "causal": "register",
    "mutex": "lock",
}
"""The models of the workloads of Maelstrom, Jepsen and Rashomon that are not named after their model."""


def model_of_workload(workload: str) -> str | None:
    """Return the built-in model of a workload, or of the only workload in a test's name such as `etcd 3.5 set`, or None."""
    models = {name: name for name in MODELS.paths} | _MODEL_BY_WORKLOAD
    if workload in models:
        return models[workload]
    names = "|".join(sorted(models, key=len, reverse=True))
    found = {models[name] for name in re.findall(rf"(?<![a-z])({names})s?(?![a-z])", workload.lower())}
    return found.pop() if len(found) == 1 else None


def detect_model(
    record: PairedOperations, locate: Locate, prefers_eventual: bool = False, likely_model: str | None = None
) -> str:
    """Return the name of the built-in model that supports all operations in the history, or raise `BadInput` if unclear.

    If both a model and its eventually consistent variant support the operations, `prefers_eventual` decides.
    `likely_model` is the model of the workload that recorded the history. It or its variant is chosen if it fits.
    """
    models: dict[str, type[Model]] = {name: MODELS[name] for name in MODELS.paths}
    functions = {operation.f for operation in record.with_failed()}
    names = [name for name, kind in models.items() if functions <= kind.functions.keys()]
    if not names:
        variants = {name: variant_of(kind, record) for name, kind in models.items()}
        names = [name for name, variant in variants.items() if variant and functions <= variant.functions.keys()]
    family = next((pair for pair in eventual_variants().items() if likely_model in pair), (likely_model,))
    names = [name for name in names if name in family and accepts_all(models[name](), record)] or names
    for name in names:
        if traits_of(models[name]).is_preferred_guess:
            return name
    for strict, eventual in eventual_variants().items():
        if strict in names and eventual in names:
            names.remove(strict if prefers_eventual else eventual)
    fitting = [name for name in names if accepts_all(models[name](), record)]
    if len(fitting) == 1 or (fitting and not any(operation.type == "ok" for operation in record.operations)):
        return fitting[0]  # if no operation succeeded, all models give the same verdict
    if len(names) == 1:
        return names[0]  # validation against this model will report the malformed operation
    listed = ", ".join(sorted(functions))
    if fitting:
        raise BadInput(f"the operations {listed} match the models {' and '.join(fitting)}: choose one with --model")
    if names:
        raise BadInput(_describe_closest_rejection([models[name]() for name in names], record, locate))
    known = "; ".join(f"{name}: {', '.join(kind.functions)}" for name, kind in models.items())
    hint = f"({known}): provide your own model with --model package.module:Class"
    all_functions = {f for kind in models.values() for f in kind.functions}
    foreign = [operation for operation in record.with_failed() if operation.f not in all_functions]
    if foreign:
        first = min(foreign, key=begin_of)
        if first.f == "drain":
            raise BadInput(f"{locate(first)}: {DRAIN_LIMIT}")
        raise BadInput(f"{locate(first)}: no built-in model supports the operation {first.f} {hint}")
    raise BadInput(f"no built-in model supports all of the operations {listed} {hint}")


def _describe_closest_rejection(models: list[Model], record: PairedOperations, locate: Locate) -> str:
    """Return the error message for the first malformed operation, according to the model that accepts the longest prefix."""

    def first_rejected(model: Model) -> HistoryOperation:
        return next(operation for operation in record.operations if model.problem(operation) is not None)

    closest = max(models, key=lambda model: first_rejected(model).began)
    operation = first_rejected(closest)
    names = " and ".join(model.name for model in models)
    return f"{locate(operation)}: {closest.problem(operation)} (none of the models {names} accepts this history)"


def variant_of(model: Model | type[Model], record: PairedOperations) -> Model | None:
    """Return the variant of the model that the history asks for (see `ModelTraits.variant`), or None."""
    path = traits_of(model).variant
    return None if path is None else load_part(path)(record)


def eventual_variants() -> dict[str, str]:
    """Map the name of each built-in model that has an eventually consistent variant to the name of that variant."""
    models = (MODELS[name] for name in MODELS.paths)
    return {model.relaxes: model.name for model in models if issubclass(model, RuleModel) and model.relaxes}


def accepts_all(model: Model, record: PairedOperations) -> bool:
    """Return whether every operation that may have taken effect is well-formed for the model."""
    return all(model.problem(operation) is None for operation in record.operations)


def suggest_eventual_model(
    result: CheckResult, record: PairedOperations, model: Model, limits: Limits, is_from_jepsen: bool
) -> CheckResult:
    """Reconsider a violation of a guessed model, since the service may promise only eventual consistency.

    Maelstrom marks the final reads only in some of its files. For Jepsen's formats, the verdict therefore becomes `unknown` if
    the history ends with final reads that the eventually consistent model accepts. Other histories get a warning.
    """
    name = eventual_variants().get(model.name)
    variant = None if name is None else MODELS[name]()
    if variant is None or not accepts_all(variant, record):
        return result
    eventual = check_by_rules(record, variant, limits)
    if eventual.verdict == "violation":
        return result
    choice = f"--model {name} if stale reads are allowed"
    if is_from_jepsen and eventual.statistics.get(HAS_FINAL_PHASE):
        sentence = (
            "the history is not linearizable, but its last reads are correct for an eventually consistent service: choose "
            f"{choice}, or --model {model.name} if they are not"
        )
        return replace(result, verdict="unknown", sentence=sentence, findings=[], gone="")
    if eventual.verdict == "valid":
        result.statistics.setdefault("warning", f"the last reads are all correct: use {choice}")
    return result
