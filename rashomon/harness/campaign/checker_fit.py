"""Finds the checkers of a campaign that cannot read its workload, and so could only answer `unknown`."""

from __future__ import annotations

from rashomon.harness.campaign.checks import checkers_of_values
from rashomon.harness.campaign.defaults import called_functions, functions_of
from rashomon.harness.campaign.ignored_settings import IgnoredSetting
from rashomon.harness.checkers import CHECKERS
from rashomon.harness.checkers.checker import CheckerTraits
from rashomon.harness.checkers.models import MODELS
from rashomon.harness.checkers.models.rule_model import RuleModel
from rashomon.harness.checkers.rule_checker import RuleChecker
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.text import join_names
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.yaml_document import validation_error
from rashomon.node.registry import declared_traits


def check_checker_fit(case: RunSpec) -> list[IgnoredSetting]:
    """Reject a case if none of the checkers that it lists for the values can read its workload.

    If another checker can still find a violation, the result has a warning for each unsuitable checker instead. Scenarios and
    users' workloads are not examined, because their operations can be anything.
    """
    name = case.workload.name
    if case.scenario is not None or name not in WORKLOADS.paths or case.expect == "unknown":
        return []
    checkers = checkers_of_values(case.checks.checkers)
    unsuitable = [checker for checker in checkers if not _can_read(checker, case)]
    if unsuitable and unsuitable == checkers:
        sentence = f"the checker {unsuitable[0]!r} cannot read the workload {name!r}: {_describe_alternatives(case)}"
        raise validation_error(sentence, "checks", "checkers")
    reason = f"because it cannot read the workload {name!r}, so no run can be valid: remove it"
    return [IgnoredSetting("checks", checker, reason, ("checks", "checkers")) for checker in unsuitable]


def _can_read(checker_name: str, case: RunSpec) -> bool:
    name, options = case.workload.name, case.workload.options
    workload, checker = WORKLOADS[name], CHECKERS[checker_name]
    traits = declared_traits(checker, CheckerTraits)
    if checker_name not in CHECKERS.paths or checker_name in workload.checkers_for(options):
        return True
    if not (model := workload.model_for(options)) or name in traits.unreadable_workloads:
        return False
    if issubclass(checker, RuleChecker):
        return all(function in checker.model.functions for function, _ in called_functions(name, options))
    if traits.needs_sequential_model:
        return not issubclass(MODELS[model], RuleModel)
    return not traits.needs_one_of or any(function in traits.needs_one_of for function in functions_of(name))


def _describe_alternatives(case: RunSpec) -> str:
    workload = WORKLOADS[case.workload.name]
    defaults = checkers_of_values(workload.checkers_for(case.workload.options))
    advice = f"use {join_names([repr(name) for name in defaults])}"
    if workload.eventual_checker:
        return f"{advice}, or {workload.eventual_checker!r} for eventual consistency"
    if workload.eventual_workload:
        return f"{advice}, or the workload {workload.eventual_workload!r} for eventual consistency"
    return advice
