"""Passes what a system promises, such as the length of its leases, from its options to those of the workload."""

from __future__ import annotations

from pydantic import ValidationError

from rashomon.harness.sources import short_name
from rashomon.harness.spec.run import Named, RunSpec
from rashomon.harness.systems.system import System
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.yaml_document import explain, validation_error


def with_system_promises(case: RunSpec, system: System) -> Named:
    """Return the case's workload with its `options_from_system` filled in. The system's options must be complete.

    The campaign may not set an option in both places, because the checker would then expect more than the client asks for.
    """
    workload, workload_class, name = case.workload, WORKLOADS[case.workload.name], short_name(case.system.name)
    options = dict(workload.options)
    if system.workload_defaults.get("single_queue") and not options.get("single_queue", True):
        raise validation_error(f"the requests of {name} have no {{key}}: remove `single_queue`", "workloads")
    client = system.client_interface
    if options.get("sql_levels") and not (client and "sql_levels" in client.workload_defaults(case.system.options)):
        raise validation_error(f"{name} has no `sql` section: remove `sql_levels`", "workloads")
    for option in workload_class.options_from_system:
        if system.needs_state_machine:
            if options.get(option):
                sentence = (
                    f"`{option}` describes an external system, but {name} runs a built-in state machine: remove it"
                )
                raise validation_error(sentence, "workloads")
        elif option in case.system.options:
            if option in options:
                sentence = f"`{option}` is an option of {name}, which the workload follows: set it under `systems`"
                raise validation_error(sentence, "workloads")
            options[option] = case.system.options[option]
    try:
        workload_class.Options.model_validate(options)
    except ValidationError as error:
        raise validation_error(f"system {name!r}, {explain(error, workload_class.Options)[0]}", "systems") from error
    return workload.model_copy(update={"options": options})
