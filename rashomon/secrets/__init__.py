"""The one definition of a secret. Everything that Rashomon prints or stores passes through this package.

    names.py          which names and values can be secret
    text.py           the places of secrets in any text, such as `password=VALUE` and URLs
    command_lines.py  the places of secrets in commands, and in the statements and configurations within them
    known.py          a set of known values, with their spellings
    redact.py         the secrets that this process knows, and the functions that hide them
    log_search.py     finds the secrets in a block of a log, and the few lines that have to be parsed
    set_up.py         learns the secrets of a description and of the files that it names
    variables.py      replaces the secrets in shell commands by variables

**A secret is recognized by its place, and then hidden everywhere,** because a server may log it without its name. A place
is the one word that a name or a syntax marks. The other words near `password` or `-p` stay as they are.

**A password that is also an ordinary word is hidden only in its place.** Hiding every `postgres` would make a report
useless, and would show what the password is.

**Data that is compared gets a narrower rule** (`is_secret_field`, `replace_known`), so that hiding cannot change a verdict.
"""
