"""The one definition of a secret. Everything that Rashomon prints or stores passes through this package.

    names.py          which names and values can be secret
    key_paths.py      which paths of keys mark a secret, or suggest one
    text.py           the places of secrets in any text, such as `password=VALUE` and URLs
    command_lines.py  the places of secrets in commands, and in the statements and configurations within them
    settings.py       the values of YAML, TOML, INI and JSON, with their keys and positions
    source_code.py    the same for the strings of a program
    generated_keys.py the words and bytes that may be keys, although they have no name
    known.py          a set of known values, with their spellings
    redact.py         the secrets that this process knows, and the functions that hide them
    log_search.py     redacts a block of a log, with `log_patterns.py`, `log_values.py`, `log_budget.py` and `private_keys.py`
    set_up.py         learns the secrets of a description and of the files that it names, and copies these files
    suspected.py      also hides the settings that only may be secret, for the files of a search
    variables.py      replaces the secrets in shell commands by variables

**A secret is recognized by its place, and then hidden everywhere,** because a server may log it without its name. A place
is the one word that a name or a syntax marks. The other words near `password` or `-p` stay as they are.

**A file is read by its format's parser, or not copied.** Only a parser knows to which key a value on a later line belongs.

**A password that is also an ordinary word is hidden only in its place.** Hiding every `postgres` would make a report
useless, and would show what the password is.

**Data that is compared gets a narrower rule** (`is_secret_field`, `replace_known`), so that hiding cannot change a verdict.
"""
