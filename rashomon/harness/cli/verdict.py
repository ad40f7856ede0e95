"""Prints the verdict of a run, with its reason and its first findings."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.markup import escape

from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.checkers.fault_evidence import FaultsChecker
from rashomon.harness.cli.terminal import VERDICT_STYLE, counted, print_indented
from rashomon.harness.engine.nemesis import TOOK_EFFECT
from rashomon.harness.report.log_summary import warning_sentences
from rashomon.harness.report.page import notes_on_client
from rashomon.harness.report.summary import allowed_anomalies, silent_sentence, statistics


def print_verdict(out: Console, result: Mapping[str, Any], folder: Path) -> None:
    """Print the verdict of a run with its reason, the first findings, and the commands to go on with."""
    verdict = result["verdict"]
    findings = [finding for check in result["checks"] for finding in check["findings"]]
    expected = "as expected" if result["as_expected"] else f"NOT as expected ({escape(expected_outcome(result))})"
    # The reason of a violation is its first finding, which is printed below.
    is_proven = findings and verdict == "violation"
    count = counted(result["findings_total"], "finding")
    headline = f"{result['headline']} ({count})" if result.get("headline") else count
    reason = headline if is_proven else result["reason"]
    out.print(f"  [{VERDICT_STYLE[verdict]}]{verdict}[/], {expected}: {escape(reason)}")
    if result.get("mismatch"):
        is_shown = not set(result["anomalies"]).isdisjoint(result["expected_anomalies"])
        hint = "; if the same bug causes them, list them in `expect` under `tolerate`" if is_shown else ""
        print_indented(out, f"    [bold red]{escape(result['mismatch'])}[/]{hint}", "      ")
    if result.get("gone"):
        print_indented(out, f"    [red]{escape(result['gone'])}[/]", "      ")
    if result.get("rests_on"):
        out.print(f"    rests on {escape(result['rests_on'])}")
    if silent := silent_sentence(result):
        print_indented(out, f"    [yellow]{escape(silent)}[/]", "      ")
    if allowed := dict.fromkeys(anomaly["anomaly"] for anomaly in allowed_anomalies(dict(result))):
        print_indented(
            out, f"    allowed anomalies (no violations at this level): {escape(', '.join(allowed))}", "      "
        )
    for caveat in result.get("caveats", ()):
        print_indented(out, f"    [yellow]{escape(caveat)}[/]", "      ")
    if result.get("kept"):
        print_indented(out, f"    {escape(result['kept']['sentence'])}", "      ")
    for finding in findings[:3]:
        print_indented(out, f"    [red]{escape(finding['anomaly'])}[/]: {escape(finding['sentence'])}", "      ")
    if (more := result["findings_total"] - min(3, len(findings))) > 0:
        out.print(f"    and {more} more in the report")
    if (demand := statistics(dict(result), "isolation").get("demand")) and demand not in reason:
        print_indented(out, f"    [dim]{escape(demand)}[/]", "      ")
    for fault in _counted_faults(result)[:3]:
        print_indented(
            out, f"    {escape(fault['fault'])} {escape(fault['description'])}: {escape(fault['packets'])}", "      "
        )
    for fault in [fault for fault in _injections(result) if _has_figures(fault)][:3]:
        print_indented(
            out, f"    {escape(fault['fault'])} {escape(fault['description'])}: {escape(fault['detail'])}", "      "
        )
    _print_errors(out, result)
    for sentence in warning_sentences(dict(result))[:3]:
        print_indented(out, f"    [dim]{escape(sentence)}[/]", "      ")
    if question := result.get("question"):
        print_indented(out, f"    [yellow]{escape(question)}[/]", "      ")
    for note in notes_on_client(dict(result)):
        print_indented(out, f"    note: {escape(note)}", "      ")
    for note in [note for note in result["notes"] if str(note) not in reason][:5]:
        out.print(f"    note: {escape(str(note))}")
    report = folder / "report.html"
    if report.exists():  # else a note says why not
        out.print(f"    report: {report}", markup=False, soft_wrap=True)
    if findings:
        place = shlex.quote(str(folder))
        out.print(f"    repeat: rashomon replay {place}", markup=False, soft_wrap=True)
        if CLUSTER_KINDS[result["cluster"]].is_deterministic and not result["case"].endswith(" shrunk"):
            out.print(f"    shrink: rashomon shrink {place}", markup=False, soft_wrap=True)


def expected_outcome(result: Mapping[str, Any]) -> str:
    """Return the expected anomalies of a run, or else its expected verdict."""
    return " or ".join(result.get("expected_anomalies", ())) or str(result["expect"])


def _print_errors(out: Console, result: Mapping[str, Any]) -> None:
    """Print the first mistakes of the client, and the most frequent other errors, each with its text."""
    kinds: Counter[tuple[str, str, bool]] = Counter()
    texts: dict[tuple[str, str, bool], str] = {}
    mistakes = []
    for error in result.get("client_errors", ()):
        if not error["is_mistake"]:
            kind = error["error"], error["place"], bool(error.get("while_connecting"))
            kinds[kind] += error["count"]
            texts.setdefault(kind, error["text"])
        elif error["place"] not in result["reason"]:
            operations = counted(error["count"], f"{error['f']} operation")
            mistakes.append(f"{operations} ended with {error['text']}")
    for mistake in mistakes[:3]:
        print_indented(out, f"    [yellow]mistake of the client[/]: {escape(mistake)}", "      ")
    if kinds:
        named = "; ".join(f"{count:,} {texts[kind]}" for kind, count in kinds.most_common(4))
        more = f"; and {counted(len(kinds) - 4, 'more kind')}" if len(kinds) > 4 else ""
        print_indented(out, f"    [dim]operations ended with errors: {escape(named)}{more}[/]", "      ")


def _has_figures(fault: Mapping[str, Any]) -> bool:
    """Whether the evidence says how soon a triggered fault came, or what a loss of power took."""
    return TOOK_EFFECT in fault["detail"] or "not synced" in fault["detail"]


def _injections(result: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    checks = [check for check in result["checks"] if check["checker"] == FaultsChecker.name]
    return [fault for check in checks for fault in check["statistics"].get("injections", ())]


def _counted_faults(result: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the faults of which the network has counted the packets that they hit; first those that hit none."""
    faults = [fault for fault in _injections(result) if fault["packets"]]
    return sorted(faults, key=lambda fault: fault["proof"] != "ineffective")
