"""The defaults and the requirements of cases that simulate programs or servers."""

from __future__ import annotations

import sys

from rashomon.common.errors import MissingAbility
from rashomon.harness.campaign.extension_rules import ClusterRules
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.simulator.programs import clock_choice


class ProgramRules(ClusterRules):
    def resolve_options(self, case: RunSpec) -> RunSpec:
        return clock_choice.resolve_clock(case)


class ServerRules(ClusterRules):
    def check_requirements(self) -> None:
        if reason := clock_choice.why_no_virtual_time():
            where = "" if sys.platform == "linux" else " on a Linux machine"
            raise MissingAbility(f"virtual time can't be used, because {reason}: use `--cluster local`{where}")
