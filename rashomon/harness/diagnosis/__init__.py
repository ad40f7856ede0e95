"""Decides what each finding means, and what a run has tested. Reports and searches only read the results.

Read these files first:

- `record.py` computes the `Diagnosis` of a finding (`checking/checkers/diagnosis.py`), which `results.json` stores with it.
- `causes.py` is the ordered list of rules for causes. `explanation/` follows a value through the traffic for them.
- `timeline.py` says who led, who took over and who was cut off.
- `guarantees.py` and `consistency.py` fill the cells of the consistency report.

Design decisions:

**Facts first, text last.** A checker states which write a read has missed, whether that write is lost, and which replica
crashed. No rule reads a finding's sentence. `facts.py` alone guesses such facts, for older runs and users' checkers.

**One record for each finding.** The terminal, the pages, JUnit and the search cannot disagree, because none of them
works out a cause. A run stores the record. For an older run, the same function computes it when the run is read.

**A cause needs evidence.** That is the path of the value, a takeover or a cut link between the checker's own write and
read, the error of a failed start, or a confirmed step of a request. The record also lists the faults around the proof,
but only as suspects. Without evidence, a headline says what the clients observed.

**A kind of cause names a mechanism.** A search keeps findings with different kinds apart, so a rule leaves the kind empty
if several mechanisms fit. Roles alone never show a mechanism.
"""
