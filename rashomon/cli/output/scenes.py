"""Prints and saves what the generated scenes of `rashomon isolation` have shown."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from rich.console import Console
from rich.markup import escape

from rashomon.checking.history.scenes import SceneProof, SceneReport
from rashomon.cli.output.terminal import print_indented, print_line
from rashomon.common.errors import RunFailed
from rashomon.common.files import write_atomically
from rashomon.common.text import visible
from rashomon.harness.runs.directories import make_results_directory


def print_reports(out: Console, reports: Sequence[SceneReport], seed: int) -> None:
    for report in reports:
        out.print()
        print_indented(out, escape(report.sentence), "")
        for proof in report.proofs:
            print_indented(out, f"\n[bold red]{escape(proof.headline)}[/]\n", "")
            print_scene(out, proof, "  ")
            out.print()
            for sentence in (*proof.reasons, proof.recurrence):
                print_line(out, sentence, indent="  ")
    if reports:
        out.print(f"\nThe interleavings were generated with --seed {seed}.")


def print_scene(out: Console, proof: SceneProof | None, indent: str) -> None:
    for line in proof.as_columns(out.width - len(indent)) if proof else ():
        out.print(f"{indent}{visible(line)}".rstrip(), markup=False, highlight=False, soft_wrap=True)


def save_findings(results: Path, name: str, reports: Sequence[SceneReport]) -> list[Path]:
    """Write a script for each finding and a page with all of them into a new directory, and return the files."""
    script_by_file = {proof.file_name: proof.script for report in reports for proof in report.proofs}
    if not script_by_file:
        return []
    from rashomon.harness.report.render import policy, render, style  # slow to import

    directory = make_results_directory(results, "isolation", "scenes")
    styles = style("base.css", "report.css", "proof.css")
    page = render("scenes.html", name=name, reports=reports, policy=policy(), style=styles)
    try:
        return [
            write_atomically(directory / file, text) for file, text in {**script_by_file, "scenes.html": page}.items()
        ]
    except OSError as error:
        raise RunFailed(f"cannot write in {directory} ({error.strerror}): choose another with --results") from error
