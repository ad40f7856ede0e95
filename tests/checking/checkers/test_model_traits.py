"""Tests the traits record of each built-in model. The record applies to that exact class and not to subclasses."""

from __future__ import annotations

import pickle
import subprocess
import sys

import pytest

from rashomon import check
from rashomon.checking.checkers.linearizable.algorithms import ModelAlgorithms, algorithms_of
from rashomon.checking.checkers.linearizable.explain.explainer import ModelExplainer, explainer_of
from rashomon.checking.checkers.models import MODELS, traits_by_name
from rashomon.checking.checkers.models.traits import DEFAULT_TRAITS, load_part, traits_of

PACKAGE = "rashomon.checking.checkers.models"


@pytest.mark.parametrize("name", MODELS.paths)
def test_every_part_that_a_record_names_exists(name: str) -> None:
    model = MODELS[name]()
    traits = traits_of(model)
    assert traits is traits_of(MODELS[name]) is traits_by_name(name) is traits_of(pickle.loads(pickle.dumps(model)))
    assert isinstance(algorithms_of(model), ModelAlgorithms)
    assert isinstance(explainer_of(model), ModelExplainer)
    assert all(callable(load_part(path)) for path in traits if isinstance(path, str))


@pytest.mark.parametrize("name", MODELS.paths)
def test_a_subclass_gets_the_generic_algorithms(name: str) -> None:
    model = type("Derived", (MODELS[name],), {})()
    assert traits_of(model) is DEFAULT_TRAITS
    assert type(algorithms_of(model)) is ModelAlgorithms
    assert type(explainer_of(model)) is ModelExplainer


def test_a_users_model_may_have_another_attribute_named_traits() -> None:
    model = type("Derived", (MODELS["counter"],), {"traits": ["durable"]})
    result = check([{"f": "add", "value": 1, "call": 0, "return": 1}], model)
    assert (result.verdict, result.statistics["algorithms"]) == ("valid", {"search": 1})


@pytest.mark.parametrize(
    ("path", "name"),
    [
        ("register:Register", "register"),
        ("lock:ReentrantLock", "reentrant-lock"),
        ("revisions:Revisions", "revisions"),
    ],
)
def test_published_paths_of_models_keep_working(path: str, name: str) -> None:
    assert MODELS[f"{PACKAGE}.{path}"].name == name


@pytest.mark.long
def test_a_valid_check_loads_the_algorithms_of_one_model_and_no_explanations() -> None:
    program = (
        "import sys; from rashomon import check;"
        "assert check([{'f': 'enqueue', 'value': 1, 'call': 0, 'return': 1}]); print(*sys.modules)"
    )
    modules = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    parts = [
        name for name in modules if name.startswith(PACKAGE) and name.endswith((".algorithms", ".fast", ".explain"))
    ]
    assert parts == [f"{PACKAGE}.queue.fast"]
