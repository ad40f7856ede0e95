"""Checks that concurrent HTTP requests leave behind what the same requests leave behind one at a time.

fields      turns responses into comparable fields, and learns which of them are noise
serial      compares a trial with the serial trials
causes      groups the trials that differ by their cause, and decides which causes are confirmed
evidence    the conditions for `valid`
jobs        reads the states of background work
checker     the verdict
details     the stored details of a finding, which reports and searches read
tables      the table of a finding
explain     the wording of findings and summaries
"""
