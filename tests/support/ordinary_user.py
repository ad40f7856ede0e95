"""Runs commands as a user without any rights, although the tests run as root."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import rashomon

NOBODY = 65534
# The script runs in a private mount namespace that ends with the command, so nothing has to be undone. Directories that
# other users cannot enter are replaced by directories that hold only what the command needs. /dev/net/tun is made
# accessible to all users, as on most distributions.
_SCRIPT = f"""
mount -t tmpfs none /mnt
number=0
for path in $NEEDED; do number=$((number + 1)); mkdir /mnt/$number; mount --bind $path /mnt/$number; done
for path in $CLOSED; do mount -t tmpfs -o mode=755 none $path; done
number=0
for path in $NEEDED; do number=$((number + 1)); mkdir -p $path; mount --bind /mnt/$number $path; done
mknod -m 666 /mnt/tun c 10 200
mount --bind /mnt/tun /dev/net/tun
umount --lazy /mnt
chown -R {NOBODY}:{NOBODY} $HOME
cd $HOME
exec setpriv --reuid {NOBODY} --regid {NOBODY} --groups $GROUP "$@"
"""


def as_ordinary_user(directory: Path, group: int = NOBODY) -> list[str]:
    """Return a command prefix that drops root privileges. The command can write only to its home directory, `directory`.

    The user is also a member of `group`.
    """
    if os.getuid() != 0:
        return []
    needed = [Path(sys.base_prefix), Path(sys.prefix), Path(rashomon.__file__).parents[1], directory]
    closed = {
        next((parent for parent in reversed(path.parents) if not parent.stat().st_mode & 1), None) for path in needed
    }
    variables = {"NEEDED": needed, "CLOSED": filter(None, closed), "HOME": [directory], "GROUP": [group]}
    settings = [f"{name}={' '.join(map(str, paths))}" for name, paths in variables.items()]
    return ["env", *settings, "unshare", "--mount", "sh", "-euc", _SCRIPT, "sh"]
