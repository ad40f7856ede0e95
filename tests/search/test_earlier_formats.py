"""Searches that were saved in earlier formats open whole, resume with their findings, and stay untrusted."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path

import pytest

from rashomon.checking.checkers.guarantees import READS_CURRENT
from rashomon.common.errors import SearchUnavailable
from rashomon.home.catalog import read_exploration
from rashomon.search.analysis.analysis import analyze_saved_search
from rashomon.search.real.earlier_formats import read_state
from rashomon.search.real.folding import RECENT_RUNS
from rashomon.search.real.resume import STATE, find_resumption, new_state
from rashomon.search.real.subject import WITHOUT_MODEL
from tests.support.search_runs import KILL_ALL, STORE, capable_machine, choice_of, subject_of  # noqa: F401

ENTRY = {
    "name": "store",
    "systems": "/elsewhere/store.yaml",
    "workloads": {"register": {"mixed_keys": True}},
    "replicas": 3,
    "duration_seconds": 11.5,
    "clients": {"concurrency": 10, "rate_per_second": 200, "dedicated_readers": True},
    "seeds": 7,
    "faults": {"all are restarted": [KILL_ALL]},
    "skip_idle_time": True,
}
RUN = {"subject": 0, "purpose": "shape", "case": "store, register", "verdict": "violation", "reason": "", "folder": "a"}


def finding(entry=ENTRY, **fields):
    best = {"entry": entry, "tried": 4, "showed": [8, 9]}
    return {"subject": 0, "anomalies": ["lost write"], "sentence": "It is gone.", "folder": "a", "best": best, **fields}


def saved(*findings, **fields):
    state = {"format": 1, "fingerprint": "", "seed": 1, "runs": [RUN], "findings": findings, **fields}
    return json.dumps(state).encode()


def resume(results, *findings, **fields):
    """Save a search of the store, and return its file and its resumption."""
    path = results / "store" / "20260101T000000-explore" / STATE
    path.parent.mkdir(parents=True)
    path.write_bytes(saved(*findings, **{"fingerprint": new_state([subject_of()], 1).fingerprint, **fields}))
    return path, find_resumption([subject_of()], results)


@pytest.mark.parametrize(
    "entry",
    [
        ENTRY,
        {**ENTRY, "maintenance": True, "simulation": {"jitter_ms": 5}},
        {**ENTRY, "faults": "none", "checks": WITHOUT_MODEL},
        {"name": "store", "systems": "store.yaml", "workloads": "flows", "replicas": 1, "seeds": 1, "faults": "none"},
    ],
)
def test_every_saved_run_yields_the_same_campaign(entry):
    event = {"subject": 0, "trigger": {"log": "ready"}, "count": 2, "seen_in": entry, "keeps_faults": True}
    reducing = finding(entry, smaller={"entry": entry})
    state = read_state(saved(reducing, moments=[event], earlier_findings=[{"finding": finding(entry), "number": 0}]))
    versions = [state.findings[0].best, state.findings[0].reduction.smaller, state.earlier_findings[0].finding.best]
    for choice in (version.choice for version in versions):
        assert subject_of().campaign(choice) == {**entry, "systems": str(STORE)}
    assert state.format == 4
    assert read_state(state.model_dump_json().encode()) == state


@pytest.mark.parametrize(
    ("fields", "stage", "tried"),
    [
        ({"isolation": {"stage": "steps", "tried": 2}}, "isolation", 2),
        ({"isolation": {"stage": "needs no fault", "tried": 0}}, "shown by control", 0),
        ({"isolation": {"stage": "finished", "tried": 1}}, "finished", 1),
        ({"points": {"suspects": [], "has_survived_timer": False, "misses": 1}}, "control", 1),
        ({"points": {"suspects": [], "has_survived_timer": True, "misses": 3}}, "isolation", 3),
    ],
)
def test_a_reduction_continues_where_it_was(fields, stage, tried):
    (found,) = read_state(saved(finding(changes=["3 clients"], refused=["half as long"], **fields))).findings
    assert (found.reduction.stage, found.reduction.tried) == (stage, tried)
    assert (found.changes, found.reduction.rejected, found.best.showed) == (["3 clients"], ["half as long"], [8, 9])


def test_a_search_is_listed_and_resumed_with_its_findings(tmp_path):
    path, resumption = resume(tmp_path, finding(anomalies=["stale read"]), shapes_with_findings=["0 all are restarted"])
    assert read_exploration(path, "").status == "violation"
    (listed,) = analyze_saved_search(resumption.state, path.parent).findings
    assert "It is gone." in (listed.headline, *listed.observed)
    assert resumption.directory == path.parent
    assert [trial.choice.seed for trial in resumption.regressions] == [7, 8]
    (damage,) = resumption.state.findings[0].sightings
    assert (damage.guarantee, damage.were_all_down) == (READS_CURRENT, True)
    assert resumption.state.shapes_with_findings == []


def test_a_finding_still_counts_after_a_change(tmp_path):
    _, resumption = resume(tmp_path, finding(), fingerprint="another")
    (earlier,) = resumption.state.earlier_findings
    assert earlier.is_pending and earlier.finding.sightings


@pytest.mark.slow
@pytest.mark.parametrize(
    "change",
    [
        {"systems": "foreign:Class"},
        {"systems": {"/elsewhere/store.yaml": {"size": "foreign"}}},
        {"workloads": "foreign:Class"},
        {"faults": {"name": [{"mix": [{"foreign:Class": {}}]}]}},
        {"checks": {"checkers": ["foreign:Class"]}, "cases": [{"systems": "foreign:Class"}]},
        {"replicas": {"n1": "foreign"}, "simulation": {"cpus": "foreign"}},
    ],
)
@pytest.mark.parametrize("fields", [{}, {"fingerprint": "of another campaign"}])
def test_a_saved_campaign_cannot_name_code(tmp_path, monkeypatch, change, fields):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    Path("foreign.py").write_text("open('imported', 'w').close()")
    with suppress(SearchUnavailable):
        _, resumption = resume(tmp_path, finding({**ENTRY, **change}), **fields)
        runs = [*resumption.regressions, *(found.best for found in resumption.state.findings)]
        assert "foreign" not in str([subject_of().campaign(run.choice) for run in runs])
    read_exploration(next(tmp_path.rglob(STATE)), "")
    assert not Path("imported").exists()


@pytest.mark.parametrize("damaged", [None, {}, finding([]), finding({**ENTRY, "clients": None}), finding(points=[1])])
def test_a_damaged_search_is_reported(tmp_path, damaged):
    with pytest.raises(SearchUnavailable, match=f"cannot resume from .*{STATE}: the file is damaged"):
        resume(tmp_path, damaged)


@pytest.mark.slow
@pytest.mark.parametrize("format", [3, 4])
def test_each_run_without_a_count_counts_once(tmp_path, format):
    best = {"choice": asdict(choice_of(KILL_ALL, system="store")), "tried": 4, "showed": [8, 9]}
    runs = [RUN, *[{**RUN, "verdict": "valid", "folder": "b"}] * 99]
    _, resumption = resume(tmp_path, finding(best=best, is_final=False), format=format, runs=runs)
    state = resumption.state
    assert (state.format, state.tally(0).counts) == (4, {"violation": 1, "valid": 99})
    assert len(state.runs) == RECENT_RUNS + 2
    assert [found.reproduction for found in state.findings] == ["reproduced in 2 of 4 runs"]


def test_a_later_format_is_reported(tmp_path):
    with pytest.raises(SearchUnavailable, match="a format that this version cannot read"):
        resume(tmp_path, format=5)


@pytest.mark.parametrize("trigger", [{"log": "ready"}, {"file": "dump", "is": "replaced"}])
def test_a_saved_file_change_shows_that_the_system_can_have_crash_points(trigger):
    event = {"subject": 0, "trigger": trigger, "count": 2, "seen_in": ENTRY, "keeps_faults": True}
    assert read_state(saved(moments=[event])).learned[0].changes_files == ("file" in trigger)
