"""Turns each case of a `campaign` marker into a test."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from os import PathLike, fspath
from pathlib import Path
from typing import NoReturn

import pytest

from rashomon.api.campaigns import Campaign, CampaignCase, load_cases, make_overrides, split_cases
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.case_names import without_seed
from rashomon.node.registry import unknown_name

_OPTIONS = ("seed", "cluster", "duration_seconds", "replicas", "only")


class InvalidCampaign(CampaignCase):
    """Takes the place of the cases of a campaign that could not be loaded."""

    def __init__(self, error: Exception) -> None:
        self.name = "invalid campaign"
        self.seeds = ()
        self.load_error = error

    def run(self) -> NoReturn:
        raise self.load_error


def parametrize(metafunc: pytest.Metafunc, marks: Sequence[pytest.Mark], results: Path) -> None:
    """Parametrize `rashomon_case` with the cases of all markers.

    A campaign that cannot be loaded becomes a single test that fails, so that the other tests still run.
    """
    parameters = []
    hides_seed = metafunc.config.option.rashomon_seed is not None  # so that --lf works with a different seed
    for mark in marks:
        try:
            for case in _load(metafunc, mark, results):
                parameters.append(pytest.param(case, id=_test_id(without_seed(case.name) if hides_seed else case.name)))
        except Exception as error:
            parameters.append(pytest.param(InvalidCampaign(error), id="invalid-campaign"))
    metafunc.parametrize("rashomon_case", parameters, indirect=True)


def _load(metafunc: pytest.Metafunc, mark: pytest.Mark, results: Path) -> list[CampaignCase]:
    options = dict(mark.kwargs)
    campaigns = [*mark.args, *([options.pop("campaign")] if "campaign" in options else [])]
    if len(campaigns) != 1:
        raise BadInput('the marker takes exactly one campaign, as in `@pytest.mark.campaign("ours.yaml")`')
    for name in options:
        if name not in _OPTIONS:
            raise BadInput(f"@pytest.mark.campaign: {unknown_name('option', name, _OPTIONS)}")
    if (seed := metafunc.config.option.rashomon_seed) is not None:
        options["seed"] = seed
    only = options.pop("only", None)
    base = base_directory(campaigns[0], metafunc.definition.path, metafunc.config)
    overrides = make_overrides(**options)
    return split_cases(*load_cases(campaigns[0], base, overrides, only, results), results, overrides.seed is not None)


def base_directory(given: Campaign, test_file: Path, config: pytest.Config) -> Path:
    """Return the directory that a test's path is relative to: that of the test file, or the rootdir if the file is there."""
    if isinstance(given, Mapping) or not isinstance(given, str | PathLike):
        return test_file.parent
    directories = test_file.parent, config.rootpath
    return next((directory for directory in directories if (directory / fspath(given)).is_file()), test_file.parent)


def _test_id(name: str) -> str:
    """Convert `raft, register, kill(target=leader), seed 1` to `raft-register-kill-target-leader-seed1`, which needs no
    quotes in `-k` or in a shell.
    """
    return re.sub(r"[^\w.]+", "-", name.replace(", seed ", ", seed")).strip("-")
