"""Writes JUnit files, in which a CI server shows each case as a test case.

- A case that is as expected passes.
- Any other case is an error if its verdict is `unknown`, or if it was interrupted or has no run.
- The remaining cases are failures. Their text lists the findings.

In a search, each finding is a test case too. It passes if it is expected or accepted.

Several campaign files may have the same name, and then share a JUnit file. Each entry therefore names its campaign file, and a
command changes only the entries of its own file (see `entries_of`).
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree
from xml.etree.ElementTree import Element, SubElement

from rashomon.checking.checkers.result import distinct_findings
from rashomon.checking.checkers.text.finding_lines import split_finding
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.common.files import locked, write_atomically
from rashomon.harness.outcome import Tally
from rashomon.harness.report.job_summary import SummarySection
from rashomon.harness.report.summary import flow_notes, for_display, limits_sentence, seed_text, silent_sentence
from rashomon.harness.report.text import name_with_options, plain_text
from rashomon.harness.run_result import RunResult, describe_unexpected

JUNIT_FILE = "junit.xml"
_LOCK_SECONDS = 10.0
_PART_OF = "finding_of"
_SOURCE = "campaign_file"
_campaign_file: ContextVar[Path | None] = ContextVar("campaign_file", default=None)
# Characters that XML 1.0 (section 2.2) doesn't allow.
_ILLEGAL = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


@contextmanager
def entries_of(campaign_file: Path) -> Iterator[None]:
    """Attribute the entries that the block adds to a campaign file, if that is a regular file."""
    token = _campaign_file.set(campaign_file.resolve() if os.path.isfile(campaign_file) else None)  # noqa: PTH113
    try:
        yield
    finally:
        _campaign_file.reset(token)


def write_junit_file(directory: Path, name: str, cases: Sequence[Element]) -> Path:
    """Write the test cases into the JUnit file of a directory, and return its path."""
    suites = Element("testsuites")
    suite = SubElement(suites, "testsuite", name=valid_xml(name), tests=str(len(cases)))
    suite.extend(cases)
    suite.attrib |= {
        "failures": str(len(suite.findall("testcase/failure"))),
        "errors": str(len(suite.findall("testcase/error"))),
        "skipped": "0",
        "time": f"{sum(float(case.get('time', 0)) for case in cases):.3f}",
    }
    if started := min(filter(None, (_property(case, "started") for case in cases)), default=""):
        suite.set("timestamp", started)

    ElementTree.indent(suites)
    text = ElementTree.tostring(suites, encoding="unicode")
    return write_atomically(directory / JUNIT_FILE, f'<?xml version="1.0" encoding="UTF-8"?>\n{text}\n')


def update_junit_file(campaign: Path, cases: Iterable[Element], removed: Iterable[Element] = ()) -> Path:
    """Add test cases to the JUnit file in a campaign's directory, remove the entries for `removed`, and return the path.

    A test case replaces the entry for the same case on the same kind of cluster, and the entries for its findings. Other
    entries are kept, because several commands may each run a part of the campaign.
    """
    with locked(campaign, _LOCK_SECONDS):
        cases = list(cases)
        replaced = set(map(_identity, cases))
        own, others = _earlier_cases(campaign)
        earlier = (case for case in own if (_property(case, _PART_OF), _identity(case)[1]) not in replaced)
        newest = {_identity(case): case for case in (*earlier, *cases)}
        for case in removed:
            newest.pop(_identity(case), None)
        return _write_shared_file(campaign, [*newest.values()], others)


def replace_own_cases(campaign: Path, case: Element) -> None:
    """Replace all entries of the current campaign file by one test case."""
    with locked(campaign, _LOCK_SECONDS):
        _write_shared_file(campaign, [case], _earlier_cases(campaign).others)


def _write_shared_file(campaign: Path, own: Sequence[Element], others: Sequence[Element]) -> Path:
    if file := _campaign_file.get():
        source = valid_xml(os.path.relpath(file, _project_of(campaign)))
        for case in own:
            for properties in case.findall("properties"):
                properties[:] = [entry for entry in properties if entry.get("name") != _SOURCE]
                SubElement(properties, "property", name=_SOURCE, value=source)
    if others:  # a CI server shows only one of the test cases with the same class and name
        for case in (*others, *own):
            case.set("classname", _property(case, _SOURCE) or campaign.name)
    return write_junit_file(campaign, campaign.name, [*others, *own])


def _project_of(campaign: Path) -> Path:
    """Return the directory that contains the results. The paths of campaign files are relative to it."""
    return campaign.resolve().parent.parent


def remove_other_cases(campaign: Path, cluster: str, is_current: Callable[[str], bool], spared: str = "") -> None:
    """Remove the entries for one kind of cluster whose names the campaign no longer has, with those of their findings.

    An entry remains if its directory has the file `spared`.
    """
    cases = [
        case
        for case in _earlier_cases(campaign).own
        if _property(case, "cluster") == cluster and not (campaign / _property(case, "folder") / spared).is_file()
    ]
    if removed := [case for case in cases if not is_current(_property(case, _PART_OF) or case.get("name", ""))]:
        update_junit_file(campaign, [], removed)


class _EarlierCases(NamedTuple):
    own: list[Element]
    """The entries of the current campaign file, and those whose file is unknown or no longer exists."""
    others: list[Element]


def _earlier_cases(campaign: Path) -> _EarlierCases:
    """Return the entries of a campaign's JUnit file, except those of deleted runs and the own error from loading."""
    try:
        cases = ElementTree.parse(campaign / JUNIT_FILE).findall("testsuite/testcase")
    except (OSError, ValueError, LookupError, ElementTree.ParseError):
        cases = []
    earlier = _EarlierCases([], [])
    project = _project_of(campaign)
    for case in cases:
        is_usable = (
            (campaign / _property(case, "folder")).is_dir()
            and re.fullmatch(r"\d+\.\d+", case.get("time", ""))
            and case.find("*/*/*") is None  # deep nesting is not ours, and could not be written again
        )
        file = Path(os.path.normpath(project / _property(case, _SOURCE)))
        if is_usable and file != _campaign_file.get() and os.path.isfile(file):  # noqa: PTH113 (a name may be too long)
            earlier.others.append(case)
        elif is_usable and _property(case, "cluster"):
            earlier.own.append(case)
    return earlier


def _identity(case: Element) -> tuple[str | None, str]:
    return case.get("name"), _property(case, "cluster")


def _property(case: Element, name: str) -> str:
    return next((entry.get("value", "") for entry in case.iter("property") if entry.get("name") == name), "")


def valid_xml(text: str) -> str:
    """Remove the characters that XML does not allow."""
    return _ILLEGAL.sub("", text)


def case_without_run(campaign: str, name: str, cluster: str, reason: str) -> Element:
    """Return the test case for a case that has no run. `cluster` is empty if the campaign could not be loaded."""
    case = _test_case(plain_text(campaign, 2000), plain_text(name, 2000), 0.0, {"cluster": cluster})
    text = valid_xml(plain_text(reason, 2000))
    SubElement(case, "error", message=first_line(text), type="unknown").text = text
    return case


def case_of_run(result: RunResult) -> Element:
    """Return the test case for a run."""
    run = for_display(result)
    properties = {
        "seed": seed_text(run),
        "cluster": run.cluster,
        "system": name_with_options(run.system.name, run.system.options, run.system.bugs),
        "workload": name_with_options(run.workload.name, run.workload.options),
        "nemesis": run.nemesis,
        "verdict": run.verdict,
        "expect": run.expect,
        "folder": run.directory.name,
        "started": run.started,
        "expected_anomalies": ", ".join(run.expected_anomalies),
        "failover_seconds": "" if run.failover_seconds is None else f"{run.failover_seconds:.3f}",
    }
    case = _test_case(run.campaign, run.case, run.seconds.total or 0.0, properties)
    repeat = f"To repeat {'the check' if run.interactive else 'it'}: {run.replay}"
    caveats = [f"Not replayable: {run.divergence}"] if run.divergence else []
    details = "\n".join([*_explanation(run), repeat, *caveats])
    message = f"{run.verdict} ({run.mismatch or describe_unexpected(run)}): {first_line(run.reason)}"
    return _with_outcome(case, Tally.from_result(result), message, details)


def case_of_tally(campaign: str, tally: Tally, command: str, directory: Path, details: Iterable[str]) -> Element:
    """Return the test case for the runs of a case in a command other than `run`, such as `explore`."""
    properties = {"cluster": command, "verdict": tally.verdict, "expect": tally.expectation.verdict}
    case = _test_case(campaign, f"{command}: {tally.name}", 0.0, {**properties, "folder": directory.name})
    message = f"{tally.verdict} (expected: {tally.expectation}): {tally.reason}"
    return _with_outcome(case, tally, message, "\n".join([tally.reason, *details]))


def case_of_finding(whole: Element, finding: SummarySection) -> Element:
    """Return the test case for one finding of the case `whole`."""
    name = whole.get("name", "")
    properties = {key: _property(whole, key) for key in ("cluster", "folder")} | {_PART_OF: name}
    case = _test_case(whole.get("classname", ""), f"{name}: {finding.title}", 0.0, properties)
    attributes = {} if finding.as_expected else {"message": valid_xml(finding.title), "type": "violation"}
    SubElement(case, "failure" if attributes else "system-out", attributes).text = valid_xml("\n".join(finding.lines))
    return case


def _with_outcome(case: Element, tally: Tally, message: str, details: str) -> Element:
    if tally.as_expected:
        SubElement(case, "system-out").text = valid_xml(details)
    else:
        is_incomplete = tally.verdict in ("unknown", tally.expectation.verdict) and not tally.mismatch
        kind = "error" if is_incomplete else "failure"
        SubElement(case, kind, message=valid_xml(message), type=tally.verdict).text = valid_xml(details)
    return case


def _test_case(campaign: str, name: str, seconds: float, properties: dict[str, str]) -> Element:
    case = Element("testcase", classname=valid_xml(campaign), name=valid_xml(name), time=f"{seconds:.3f}")
    listed = SubElement(case, "properties")
    for key, value in properties.items():
        if value:
            SubElement(listed, "property", name=key, value=valid_xml(value))
    return case


def _explanation(run: RunResult) -> list[str]:
    findings = list(map(run.findings.__getitem__, distinct_findings(run.checks)))
    sentences = [plain_text(finding.sentence, 2000) for finding in findings]
    is_first_finding = sentences[:1] == [run.reason]  # the reason is then listed below, with the other findings
    reason = "" if is_first_finding or (run.error and run.error in run.reason and not run.findings) else run.reason
    limits = plain_text(limits_sentence(run), 2000)
    lines = [line for line in (run.error, reason, run.gone, silent_sentence(run), limits) if line]
    for finding, sentence in zip(findings, sentences, strict=True):
        text = split_finding(finding.checker, plain_text(finding.anomaly), sentence)
        lines += [f"- {text.headline}", *(f"  {detail}" for detail in text.details)]
        if finding.cause:
            lines.append(f"  Cause: {plain_text(finding.cause)}.")
        if finding.explanation:
            lines += [f"  {plain_text(line)}" for line in finding.explanation.sentences]
    return [*lines, *(f"note: {note}" for note in flow_notes(run))]
