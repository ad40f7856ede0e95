"""The summary of a search on real replicas, and its analysis: `report.html` and `summary.md` in the search's directory.

    summary.py         `SearchSummary`, which all outputs of a search format
    finding_summary.py what the summary says about each finding
    consistency.py     the consistency report
    invocation.py      what is new, in doubt or untried at the end of an invocation
    coverage.py        the values, ballast and crash points that were tried, and the repeats of earlier findings

    analysis.py        `Analysis`, the content of both files
    tested_system.py   the set-up of a system, and the limits of the method for it
    stored_setup.py    the description and the version that a run has stored
    secrets.py         hides the secrets, and also what only may be one
    findings.py        chooses the run that shows a finding best, and reads its proof
    kept_runs.py       copies that run into the search's directory, with the configuration files
    availability.py    how long writes and reads failed, and their latency
    isolation.py       the commits and anomalies at each level of an SQL cluster
    sentences.py       the opening paragraphs
    page.py            renders the HTML
    issue_text.py      the Markdown

Design decisions:

**The analysis explains nothing itself.** Its headlines, proofs and pictures are those of a run's report, and its table is
the consistency report. It only chooses among the runs and adds them up, so it cannot contradict them. Every sentence is a
proof, a stored file, a count, or a statement of the method that is true for every system.

**Both files are meant to be sent.** Every string passes through `Secrets.hide` when it is rendered, so a new part of the
page needs no special care. In a configuration file, any value that suggests a credential is hidden too.

**Only the search knows the set-up.** `rashomon serve` reads no file outside the results. It shows the
stored page, or else a page without the set-up that says so.
"""
