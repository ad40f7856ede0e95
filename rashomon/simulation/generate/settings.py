"""Chooses the settings that the runs of protocols and of programs have in common: the cluster's size and the workload."""

from __future__ import annotations

from collections.abc import Sequence

from pydantic import BaseModel

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckerTraits
from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.campaign.defaults import OWN_KEY_OPTIONS, OWN_KEY_WEIGHT, options_for_search
from rashomon.harness.spec.run import ExploreSpec, Named, RunSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import WorkloadTraits
from rashomon.node.registry import declared_traits
from rashomon.simulation.generate.option_values import randomize_options, run_rng

MIN_SECONDS = 5.0
MIN_REPLICAS = 3
_SHARE_WITH_DELETES = 0.25

# In a small cluster each replica is hit more often. Even sizes expose errors in computing majorities.
CLUSTER_SIZES = (2, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7)


def choose_replicas(case: RunSpec, allowed: ExploreSpec, usual_sizes: Sequence[int], seed: int) -> int:
    """Choose the number of replicas among the sizes that the campaign lists, or else among the `usual_sizes`."""
    rng = run_rng(seed, "replicas")
    sizes = allowed.replicas or [size for size in usual_sizes if size <= case.replicas]
    # Keep all initial members, so that no group is missing, and at least one spare, so that a replica can join.
    if case.parts:
        sizes = [size for size in sizes if len(case.initial_members) < size < case.replicas] + [case.replicas]
    return rng.choice([size for size in sizes if size >= case.clients.min_replicas] or [case.replicas])


def randomize_workload(case: RunSpec, has_bursts: bool, seed: int) -> Named:
    workload = case.workload
    model: type[BaseModel] = WORKLOADS[workload.name].Options
    traits = declared_traits(WORKLOADS[workload.name], WorkloadTraits)
    randomized = randomize_options(workload, model, traits.option_values, run_rng(seed, "workload"))
    randomized = randomize_options(randomized, model, traits.more_option_values, run_rng(seed, "near values"))
    # Bursts leave many unknown outcomes, and checking them can take too long if written values repeat. Some checkers
    # also skip keys with repeated values.
    checkers = [declared_traits(CHECKERS.trusted(name), CheckerTraits) for name in checker_names(case)]
    needs_distinct_values = has_bursts or any(checker.needs_distinct_values for checker in checkers)
    if needs_distinct_values and "near_values" not in workload.options:
        randomized.options.pop("near_values", None)
    for name in OWN_KEY_OPTIONS:  # most runs have none of these operations, and the others have many
        if name not in workload.stated and 0 < workload.options.get(name, 0) <= OWN_KEY_WEIGHT:
            del randomized.options[name]
    if run_rng(seed, "deletes").random() < _SHARE_WITH_DELETES:
        randomized.options.update(options_for_search(case))
    return randomized
