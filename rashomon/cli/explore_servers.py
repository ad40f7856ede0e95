"""Prepares the exploration of a system description in virtual time, and offers it after a finding in real time."""

from __future__ import annotations

import shlex
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

from rich.console import Console

from rashomon.cli.check_client import check_new_clients
from rashomon.cli.options import select_cases
from rashomon.cli.output.ci import campaign_name, publish_blocked
from rashomon.cli.output.json_document import JsonFields
from rashomon.cli.output.terminal import console, print_plain
from rashomon.common.errors import BadInput, RashomonError
from rashomon.harness.campaign.requirements import check_requirements
from rashomon.harness.mappings import without_keys
from rashomon.harness.runs.directories import campaign_directory
from rashomon.harness.spec.run import RunSpec
from rashomon.search.real.subject import Entry, load_entry
from rashomon.simulation.generate.servers import ExploredServers, explored_cases, server_entries
from rashomon.simulation.simulator.programs.clock_choice import why_no_virtual_time


def load_server_cases(campaign: Path, only: str | None) -> list[ExploredServers]:
    """Return the cases to explore in virtual time. Raises `BadInput` if a selected case cannot be explored there."""
    entries = server_entries(campaign)
    if only is not None:  # the other entries may need real time
        chosen = select_cases([case for entry in entries for case in _in_real_time(entry)], only)
        entries = [entry for entry in entries if any(case in chosen for case in _in_real_time(entry))]
    try:
        cases = select_cases([case for entry in entries for case in load_entry(entry)], only)
    except BadInput as error:
        raise BadInput(f"{campaign}: {error}") from error
    if not cases or not all(case.cluster_kind.runs_servers for case in cases):
        raise BadInput(
            f"{campaign}: to explore servers in virtual time, every case must name a system description and have no "
            "scenario: select such cases with --only"
        )
    return [case for entry in entries for case in explored_cases(entry, cases)]


def _in_real_time(entry: Entry) -> list[RunSpec]:
    return load_entry(without_keys(entry, ["cluster"]))


def check_servers(
    cases: Sequence[RunSpec], results: Path, interrupt: threading.Event, fields: JsonFields
) -> tuple[int, Mapping[str, str]]:
    """Check this machine and the systems' clients before an exploration. Returns an exit code, which is 0 if the
    exploration can start, and the bugs of the clients by system.
    """
    check_requirements(cases)
    code, client_bugs = check_new_clients(console(), cases, results, interrupt)
    if code:
        name = cases[0].campaign
        publish_blocked(f"rashomon explore {name}", code, campaign_directory(results, name), fields)
    elif client_bugs:
        console().print("[yellow]Check the client[/] before you trust a finding: it failed `rashomon check-client`.")
    return code, client_bugs


def offer_virtual_time(out: Console, campaign: Path, only: str | None) -> None:
    """After a finding in real time, print the command that searches for it in virtual time, if that command can work."""
    try:
        load_server_cases(campaign, only)
    except RashomonError:
        return
    if why_no_virtual_time() is None:
        words = ["rashomon", "explore", campaign_name(campaign), *(("--only", only) if only else ())]
        out.print("To find this in virtual time, where a run can be replayed exactly and shrunk:")
        print_plain(out, f"  {shlex.join([*words, '--cluster', 'simulated'])}")
