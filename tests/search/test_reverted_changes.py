"""A search that returns to an earlier version of the system keeps the findings of both versions."""

from pathlib import Path

import pytest

from tests.search.test_real_resume import explore  # noqa: F401
from tests.search.test_real_search import LOST, VALID, can_lose_power, random_choices  # noqa: F401
from tests.support.search_runs import no_required_kinds  # noqa: F401

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("no_required_kinds")]


def test_a_finding_still_counts_after_an_unrelated_change_is_reverted(explore):  # noqa: F811
    original = Path("serve.sh").read_text()
    explore(VALID)
    Path("serve.sh").write_text("sleep 600")
    explore(LOST)
    Path("serve.sh").write_text(original)
    assert explore(VALID, "--runs", "2")[1]["exit_code"] == 1
    assert explore(VALID, "--runs", "4")[1]["exit_code"] == 0


@pytest.mark.parametrize("repeats", ["5", "6"], ids=["nearly confirmed", "confirmed"])
def test_a_finding_counts_again_after_its_fix_is_reverted(explore, repeats):  # noqa: F811
    original = Path("serve.sh").read_text()
    explore(LOST)
    Path("serve.sh").write_text("sleep 600")
    explore(VALID, "--runs", repeats)
    Path("serve.sh").write_text(original)
    _, document, _ = explore(VALID)
    assert (document["exit_code"], len(document["earlier_findings"])) == (1, 1)
