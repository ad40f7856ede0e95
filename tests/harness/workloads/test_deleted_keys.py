"""The keys that the `register` workload deletes, or writes only once."""

from collections import defaultdict

import pytest

from rashomon.harness.workloads.register import Register, RegisterOptions
from tests.support.tiers import first_is_fast


def functions_by_key(clients, numbers, seed, **options):
    workload = Register(RegisterOptions(delete=1, **options), clients, seed)
    functions = defaultdict(list)
    for number in numbers:
        for client in range(clients):
            operation = workload.plan(client + clients * (number // 7), number)  # some outcomes are unknown
            functions[operation["key"]].append(operation["f"])
    return functions


@pytest.mark.slow
@pytest.mark.parametrize("seed", first_is_fast(range(3)))
def test_a_deleted_key_is_written_read_and_deleted_once(seed):
    deleted = [functions for functions in functions_by_key(6, range(600), seed).values() if "delete" in functions]
    assert len(deleted) > 200
    assert all(functions == ["write", "read", "delete"] for functions in deleted)


@pytest.mark.slow
@pytest.mark.parametrize("options", first_is_fast([{"mixed_keys": True}, {"shared_keys": True}]))
@pytest.mark.parametrize("clients", first_is_fast([6, 10]))
def test_a_run_of_120_operations_has_both_kinds_of_keys(clients, options):
    for seed in range(20):
        functions = functions_by_key(clients, range(120 // clients), seed, **options)
        assert ["write", "read", "delete"] in functions.values(), seed
        assert any(".w" in key for key in functions), seed


def test_the_other_clients_send_what_they_sent():
    plain, deleting = (Register(RegisterOptions(delete=weight), 100, 1) for weight in (0, 1))
    assert all(plain.plan(20, number) == deleting.plan(20, number) for number in range(100))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_most_overwritten_keys_are_written_twice_and_then_read(seed):
    keys = functions_by_key(6, range(600), seed, single_overwrite=1)
    overwritten = [functions for key, functions in keys.items() if ".o" in key]
    assert len(overwritten) > 200
    assert overwritten.count(["write", "write", "read"]) > len(overwritten) / 2
    assert max(map(len, overwritten)) == 3
