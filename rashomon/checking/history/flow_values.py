"""Recognizes values in the states that flows record. The checker and the redaction of secrets must agree on them."""

from __future__ import annotations

CHANGE = "(change)"
"""Follows the name of a database's column in the name of an additional column that says how the value has changed."""

_ZONE = r"(?:Z| ?[+-]\d\d(?::?\d\d)?)?(?: UTC)?"
MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")
_MONTH = rf"(?:{'|'.join(MONTHS)})[a-z]{{0,6}}\.?"
_DAY_OF_MONTH = r"\d\d?(?:st|nd|rd|th)?"
TIME_PATTERN = (
    rf"\b(?P<date>\d{{4}}[-/]\d\d[-/]\d\d)(?:[T ](?P<minutes>\d\d:\d\d)(?P<seconds>:\d\d(?:[.,]\d+)?)?{_ZONE})?"
    r"|(?P<mail>\b[A-Z][a-z]{2}, \d\d? [A-Z][a-z]{2} \d{4} \d\d:\d\d:\d\d (?:GMT|UTC|[+-]\d{4}))"
    rf"|\b(?P<written>(?:{_MONTH} {_DAY_OF_MONTH},? |{_DAY_OF_MONTH} {_MONTH},? |\d\d\.\d\d\.)\d{{4}})\b"
    r"(?:,?(?: at)? (?P<hour>\d\d?):(?P<minute>\d\d)(?::(?P<second>\d\d))?(?: ?(?P<half>[AaPp])\.?[Mm]\b\.?)?)?"
    rf"|\b(?P<clock>\d\d?:\d\d:\d\d)(?:[.,]\d+)?{_ZONE}"
    r"|(?P<recently>\b(?:\d+|an?) (?:second|minute)s? ago|\bjust now)"
)
