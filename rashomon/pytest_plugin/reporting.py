"""Reports Rashomon's exceptions in pytest: as a skip, or as a failure that shows only the message."""

from __future__ import annotations

import pytest

from rashomon.common.errors import MissingAbility, RashomonError, UnexpectedVerdict


def rewrite_report(report: pytest.TestReport, item: pytest.Item, raised: pytest.ExceptionInfo[BaseException]) -> None:
    """Change the report of a failed test if it raised one of Rashomon's exceptions. `--full-trace` keeps the traceback."""
    error = raised.value
    options = item.config.option
    if isinstance(error, MissingAbility) and not options.rashomon_no_skip:
        path, line, _ = item.reportinfo()
        report.outcome = "skipped"
        report.longrepr = (str(path), (line or 0) + 1, f"Skipped: {error}")
        return
    uses_fixture = any(name.startswith("rashomon_") for name in getattr(item, "fixturenames", ()))
    # In other tests, an error such as `BadInput` may come from any line, which only the traceback shows.
    is_explained = isinstance(error, UnexpectedVerdict) or (isinstance(error, RashomonError) and uses_fixture)
    if is_explained and not options.fulltrace:
        shown = raised.getrepr(style="value", chain=False)
        if shown.reprcrash is not None:
            shown.reprcrash.message = str(error)  # for the short summary, which would start with the exception's module
        report.longrepr = shown
