"""Writes JUnit files, in which a CI server shows each run as a test case.

- A run with the expected verdict passes.
- A run that failed, or whose verdict is unexpectedly `unknown`, is an error.
- A run with any other verdict, or with an unexpected anomaly, is a failure. Its text lists the findings.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path
from xml.etree import ElementTree

from rashomon.harness.checkers.finding_lines import split_finding
from rashomon.harness.checkers.finding_text import first_line
from rashomon.harness.files import write_atomically
from rashomon.harness.report.summary import Summary
from rashomon.harness.report.text import plain_text

# Characters that XML 1.0 (section 2.2) doesn't allow.
_ILLEGAL = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


def write_junit_file(path: Path, name: str, runs: Iterable[Summary]) -> Path:
    """Write a JUnit file with one test case for each run."""
    runs = list(runs)
    suite = ElementTree.Element("testsuite", name=valid_xml(name), tests=str(len(runs)))
    problems = [_case(suite, run) for run in runs]
    suite.set("failures", str(problems.count("failure")))
    suite.set("errors", str(problems.count("error")))
    suite.set("skipped", "0")
    suite.set("time", f"{sum(run.seconds.total or 0.0 for run in runs):.3f}")
    if started := min((run.started for run in runs if run.started), default=""):
        suite.set("timestamp", valid_xml(started))
    suites = ElementTree.Element("testsuites")
    suites.append(suite)
    ElementTree.indent(suites)
    text = ElementTree.tostring(suites, encoding="unicode")
    return write_atomically(path, f'<?xml version="1.0" encoding="UTF-8"?>\n{text}\n')


def read_directory_names(path: Path) -> list[str]:
    """Return the names of the run directories in a file from `write_junit_file`. Empty if the file is missing or damaged."""
    try:
        properties = ElementTree.parse(path).iter("property")
        names = [str(entry.get("value")) for entry in properties if entry.get("name") == "folder"]
    except (OSError, ElementTree.ParseError):
        return []
    return [name for name in names if name == Path(name).name]


def valid_xml(text: str) -> str:
    """Remove the characters that XML does not allow."""
    return _ILLEGAL.sub("", text)


def _case(suite: ElementTree.Element, run: Summary) -> str | None:
    """Add the run as a test case. Return `failure`, `error`, or None if it passed."""
    case = ElementTree.SubElement(
        suite,
        "testcase",
        classname=valid_xml(run.campaign),
        name=valid_xml(run.case),
        time=f"{run.seconds.total or 0.0:.3f}",
    )
    properties = ElementTree.SubElement(case, "properties")
    for name in ("seed", "cluster", "system", "workload", "nemesis", "verdict", "expect", "folder"):
        ElementTree.SubElement(properties, "property", name=name, value=valid_xml(str(getattr(run, name))))
    if run.expected_anomalies:
        anomalies = valid_xml(", ".join(run.expected_anomalies))
        ElementTree.SubElement(properties, "property", name="expected_anomalies", value=anomalies)
    if run.failover_seconds is not None:
        ElementTree.SubElement(properties, "property", name="failover_seconds", value=f"{run.failover_seconds:.3f}")
    kind = _problem(run)
    repeat = f"To repeat {'the check' if run.interactive else 'it'}: {run.replay}"
    caveats = [f"Not replayable: {run.divergence}"] if run.divergence else []
    details = valid_xml("\n".join([*_explanation(run), repeat, *caveats]))
    if kind is None:
        ElementTree.SubElement(case, "system-out").text = details
    else:
        message = valid_xml(f"{run.verdict} ({run.mismatch or f'expected: {run.expected}'}): {first_line(run.reason)}")
        problem = ElementTree.SubElement(case, kind, message=message, type=run.verdict)
        problem.text = details
    return kind


def _problem(run: Summary) -> str | None:
    if run.as_expected and not run.error:
        return None
    return "error" if run.error or run.verdict == "unknown" else "failure"


def _explanation(run: Summary) -> list[str]:
    is_first_finding = run.sentences[:1] == [run.reason]  # the reason is then listed below, with the other findings
    reason = "" if is_first_finding or (run.error and run.error in run.reason and not run.findings) else run.reason
    lines = [line for line in (run.error, reason, run.gone, run.silent, run.limits) if line]
    for finding, sentence in zip(run.findings, run.sentences, strict=True):
        text = split_finding(finding.checker, plain_text(finding.anomaly), sentence)
        lines += [f"- {text.headline}", *(f"  {detail}" for detail in text.details)]
        if finding.explanation and finding.explanation.summary:
            lines.append(f"  {plain_text(finding.explanation.summary)}")
    if run.findings_total > len(run.findings):
        lines.append(f"- and {run.findings_total - len(run.findings)} more findings")
    return lines
