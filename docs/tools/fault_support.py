"""Formats the table of which faults work in which kind of cluster, by validating each fault as a campaign would."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from rashomon.common.fault_catalog import FAULTS, fault_traits, make_fault
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.campaign.validate import fault_context
from rashomon.harness.clusters.capabilities import assuming_namespaces
from rashomon.harness.report.markdown import markdown_table
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system

_CLIENT = {
    "http": {
        "port": 80,
        "operations": {"read": {"request": "GET /{key}", "result": ""}, "write": {"request": "PUT /{key}/{value}"}},
    },
}
_FILES = {
    "run.yaml": {"run": "server", "promote": "promote", "options": {"version": "1"}, **_CLIENT},
    "compose.yaml": {
        "compose": "services.yml",
        "replicas": ["api"],
        "promote": "promote",
        "options": {"version": "1"},
        **_CLIENT,
    },
    "services.yml": {"services": {"api": {"image": "api", "scale": 3}}},
    "addresses.yaml": {"addresses": ["a", "b", "c"], **_CLIENT},
}
_CAMPAIGNS: dict[str, dict[str, Any]] = {
    "Built-in, `local`": {"systems": "raft"},
    "Built-in, `docker`": {"systems": "raft", "cluster": "docker"},
    "Built-in, `simulated`": {"systems": "raft", "cluster": "simulated"},
    "`run`, `local`": {"systems": "run.yaml"},
    "`run`, `simulated`": {"systems": "run.yaml", "cluster": "simulated"},
    "`compose`": {"systems": "compose.yaml"},
    "`addresses`": {"systems": "addresses.yaml"},
    "Maelstrom": {"systems": {"maelstrom": {"bin": "true", "clock": "virtual"}}, "workloads": "lin-kv"},
}
_OPTIONS: dict[str, dict[str, Any]] = {
    "upgrade": {"to": {"version": "2"}},
    "script": {"inject": "true", "verify": "true"},
}
_ONLY_CLIENT_LINKS = ({"links": "clients"}, {"shape": "clients"})


def table() -> str:
    """Return the table. Faults that work in the same kinds of cluster share a row."""
    faults = {f"[`{name}`](#{name})": (name, _OPTIONS.get(name, {})) for name in FAULTS.paths}
    faults["`kill` with `power`"] = "kill", {"power": True}
    labels_by_row: dict[tuple[str, ...], list[str]] = {}
    with tempfile.TemporaryDirectory() as directory, assuming_namespaces():
        for name, content in _FILES.items():
            Path(directory, name).write_text(json.dumps(content), "utf-8")
        common = {"faults": "none", "workloads": {"register": {"cas": 0}}}
        cases = [parse_campaign(common | keys, Path(directory, "faults.yaml"))[0] for keys in _CAMPAIGNS.values()]
        for label, (name, options) in faults.items():
            labels_by_row.setdefault(tuple(_cell(case, name, options) for case in cases), []).append(label)
    return markdown_table(("Fault", *_CAMPAIGNS), [(", ".join(labels), *row) for row, labels in labels_by_row.items()])


def _cell(case: RunSpec, name: str, options: Mapping[str, Any]) -> str:
    fields = FAULTS[name].Options.model_fields
    variants = [variant for variant in _ONLY_CLIENT_LINKS if variant.keys() <= fields.keys()]
    if variants and make_system(case.system.name).traits.is_attached:
        return "client links" if any(_is_supported(case, name, variant) for variant in variants) else "no"
    return "yes" if _is_supported(case, name, options) else "no"


def _is_supported(case: RunSpec, name: str, options: Mapping[str, Any]) -> bool:
    """Return whether a fault works on a machine that allows everything, with a suitable system and workload."""
    system = make_system(case.system.name, case.system.options)
    context = fault_context(case, system)
    context = replace(context, has_lock_holders=not case.cluster_kind.runs_programs)
    context = replace(context, why_no_clock_shifts=lambda: None, why_no_disk_errors=lambda: None)
    if system.changes_members or case.system.name.endswith("run.yaml"):  # its client would need three more methods
        context = replace(context, changes_members=True, parts={context.replicas[-1]: "spare"})
    problem = system.problem_of_fault(case, name, fault_traits(name), options)
    return not (problem or make_fault(name, options).unsupported_reason(context))
