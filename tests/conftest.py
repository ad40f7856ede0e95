"""Configuration and fixtures for all tests."""

from __future__ import annotations

import gc
import os
import signal
import sys
from collections.abc import Generator

import pytest
from hypothesis import HealthCheck, settings

# A busy machine may take long for one example, and that proves nothing.
settings.register_profile("rashomon", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("rashomon")


def pytest_configure(config: pytest.Config) -> None:
    """Undo inherited settings that ignore signals, and keep Rashomon's own plugin from skipping tests.

    A shell starts background jobs with Ctrl-C ignored, and nohup ignores hangups. Tests send these signals to this
    process and to its children, which would inherit those settings.
    """
    config.option.rashomon_no_skip = True
    os.environ.pop("GITHUB_STEP_SUMMARY", None)  # the commands under test must not write to the real job page
    # pytest imports `readline`, which sets COLUMNS for child processes without updating `os.environ`. Commands would then
    # wrap their output in parallel workers, but not in a serial run.
    os.environ.pop("COLUMNS", None)
    os.unsetenv("COLUMNS")
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        signal.signal(signal.SIGHUP, signal.SIG_DFL)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Makes collection cheaper, since every worker repeats it.

    The bytecode of the test modules is cached even if PYTHONDONTWRITEBYTECODE is set, as it is in many container images:
    rewriting their assertions takes three quarters of the time. The garbage collector is paused, because nearly all objects
    that are created here stay alive, and later collections skip these objects.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "dont_write_bytecode", False)
        gc.disable()
        try:
            return (yield)
        finally:
            gc.freeze()
            gc.enable()
