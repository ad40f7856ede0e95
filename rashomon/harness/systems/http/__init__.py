"""The `http` section of a system description: requests, logins and flows.

Design decisions:

**The HTTP client reports the secrets that it receives.** Tokens and cookies arrive in the clients' process, but the
harness writes the files, so each response lists the new ones for `secrets/redact.py`. The client uses only the standard
library, because it runs in the interpreter that a description names (`systems/executables/http_*.py`).
"""
