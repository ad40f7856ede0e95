import pytest

from tests.support.stored_results import StoredResults


@pytest.fixture
def stored(tmp_path):
    return StoredResults(tmp_path / "results")
