"""The environment variables that Dask gives to its workers, and that the programs under test must not inherit."""

from __future__ import annotations

from collections.abc import Mapping

_SET_BY_DASK_WORKERS = {
    "PYTHONHASHSEED": "6640",
    "MALLOC_TRIM_THRESHOLD_": "65536",
    "OMP_NUM_THREADS": "1",
    "MKL_NUM_THREADS": "1",
    "OPENBLAS_NUM_THREADS": "1",
}


def without_variables_of_dask(environment: Mapping[str, str]) -> dict[str, str]:
    """Remove the variables that have Dask's values. A shared hash seed would hide replicas that depend on a set's order."""
    return {name: value for name, value in environment.items() if _SET_BY_DASK_WORKERS.get(name) != value}
