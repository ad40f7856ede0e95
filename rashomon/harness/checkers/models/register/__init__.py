"""The model `register`, with its algorithms and explanations.

`WriteOnce` is exported because users and stored runs may name it as `models.register:WriteOnce`.
"""

from __future__ import annotations

from rashomon.harness.checkers.models.register.model import OneValue, Register, compare_and_set, problem_of_cas
from rashomon.harness.checkers.models.write_once.model import WriteOnce

__all__ = ["OneValue", "Register", "WriteOnce", "compare_and_set", "problem_of_cas"]
