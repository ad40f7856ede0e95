"""Checks that concurrent HTTP requests leave behind what the same requests leave behind one at a time.

fields      turns responses into comparable fields, and learns which of them are noise
serial      compares a trial with the serial trials
causes      groups the trials that differ by their cause, and decides which causes are confirmed
evidence    the conditions for `valid`
checker     the verdict, and the wording of findings
"""
