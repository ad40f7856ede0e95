"""Errors that a user sees as one sentence, without a traceback, and the exit codes of `rashomon`."""

from __future__ import annotations

import logging

NOTICES = logging.getLogger("rashomon.harness.notices")
"""Takes warnings that a user should see while a command is still running. The `rashomon` command prints them at once."""
announced: set[str] = set()
"""The notes of runs that this process has already shown as notices."""

EXIT_AS_EXPECTED = 0
EXIT_VIOLATION = 1
EXIT_UNKNOWN = 2
EXIT_BAD_INPUT = 3
EXIT_RUN_FAILED = 4
EXIT_INTERRUPTED = 130


def announce(note: str) -> None:
    """Show a note as a notice, unless this process has shown it before. Many runs of a command may have the same note."""
    if note not in announced:
        announced.add(note)
        NOTICES.warning("warning: %s", note)


class RashomonError(Exception):
    """The base class of the errors that are shown to the user."""

    exit_code = EXIT_RUN_FAILED


class BadInput(RashomonError):
    """Raised for invalid input, such as a malformed campaign or history, an unknown name, or incompatible options."""

    exit_code = EXIT_BAD_INPUT
    """The exit code of the `rashomon` command for invalid input, which is 3."""


class RunFailed(RashomonError):
    """Raised when a run cannot be carried out, for example because a port is taken, Docker is unreachable or the disk
    is full.
    """

    exit_code = EXIT_RUN_FAILED


class ServersDidNotStart(RunFailed):
    """Raised when the servers of a system description do not start in virtual time. The emulation may be the cause."""


class MissingAbility(RunFailed):
    """Raised before anything starts if this machine lacks something that a test needs, such as Docker, network
    namespaces, a program or a database driver. The pytest plugin skips such a test.
    """


class SearchUnavailable(RashomonError):
    """Raised if a saved search is in use or unreadable. A new search would pass without its findings."""

    exit_code = EXIT_UNKNOWN


class UnexpectedVerdict(AssertionError):
    """Raised by `assert_valid` and `assert_as_expected`. The message shows the finding with its proof, or says why the
    verdict is `unknown`.
    """


class OperationFailed(AssertionError):
    """Raised if a test needs an operation on a cluster to succeed, and the operation failed or has an unknown outcome."""


def most_severe_exit_code(
    *, failed: bool = False, violated: bool, interrupted: bool, missed: bool, undecided: bool
) -> int:
    """Return the exit code for the most severe outcome of a search or a campaign.

    From most to least severe, the outcomes are: a failed run, an unexpected violation, an interrupt, an expected
    violation that was missed, and an unknown verdict.
    """
    if failed:
        return EXIT_RUN_FAILED
    if violated or (missed and not interrupted):
        return EXIT_VIOLATION
    return EXIT_INTERRUPTED if interrupted else EXIT_UNKNOWN if undecided else EXIT_AS_EXPECTED


def root_cause_message(error: BaseException) -> str:
    """Return the innermost cause of an error, such as `Connection refused`, without the layers that HTTP clients add."""
    while error.__cause__ or error.__context__:
        error = error.__cause__ or error.__context__ or error
    return (error.strerror if isinstance(error, OSError) else None) or str(error) or type(error).__name__
