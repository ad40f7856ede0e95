"""Every name of an earlier release still exists."""

from __future__ import annotations

from typing import Literal

import pytest
from pydantic import BaseModel, Field

from tests.compatibility.public_names import current_names, key_names, released_names, signature_names


@pytest.mark.long
@pytest.mark.every_commit
def test_no_released_name_is_missing():
    missing = sorted(released_names() - current_names())
    assert not missing, "\n".join(["restore these names, or see Compatibility in CONTRIBUTING.md:", *missing])


@pytest.mark.parametrize(
    ("changed", "is_compatible"),
    [
        pytest.param(lambda path, seed=0, jobs=1: None, True, id="new optional parameter"),
        pytest.param(lambda path, seed=0, *, jobs: None, False, id="new required parameter"),
        pytest.param(lambda path: None, False, id="removed"),
        pytest.param(lambda file, seed=0: None, False, id="renamed"),
        pytest.param(lambda path, jobs=1, seed=0: None, False, id="moved"),
        pytest.param(lambda path, seed: None, False, id="no default"),
        pytest.param(lambda path, *, seed=0: None, False, id="only by name"),
    ],
)
def test_an_incompatible_signature_loses_a_line(changed, is_compatible):
    released = set(signature_names("run", lambda path, seed=0: None))
    assert released.issubset(signature_names("run", changed)) == is_compatible


def test_nested_keys_are_listed_as_users_write_them():
    class Step(BaseModel):
        as_: Literal["admin"] = Field(alias="as")

    class Flow(BaseModel):
        setup: list[Step] | None

    assert list(key_names("flow", Flow)) == ["flow setup", "flow setup as", "flow setup as = admin"]
