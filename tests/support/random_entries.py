"""Creates, renames and deletes entries in the current directory at random, and syncs in several ways. The argument is a seed.

Writes two pickled trees to its standard output: at the last sync that commits the journal of ext4, and at the end.
With `prepare` as the second argument, it only creates the initial entries. With `show`, it changes nothing.
"""

import ctypes
import os
import pickle
import random
import stat
import sys
from contextlib import suppress
from pathlib import Path

AT_FDCWD, RENAME_EXCHANGE = -100, 2


def tree(directory):
    """Return the mode, the content and all names of each entry."""
    paths = sorted(directory.rglob("*"))
    names_by_inode = {}
    for path in paths:
        names_by_inode.setdefault(path.lstat().st_ino, []).append(str(path.relative_to(directory)))
    entries = {}
    for path in paths:
        status = path.lstat()
        content = str(path.readlink()) if path.is_symlink() else path.read_bytes() if path.is_file() else None
        links = names_by_inode[status.st_ino] if stat.S_ISREG(status.st_mode) else []
        entries[str(path.relative_to(directory))] = stat.filemode(status.st_mode), content, links
    return entries


class Program:
    def __init__(self, seed):
        self.rng = random.Random(seed)
        self.committed = tree(Path())

    def existing(self, has_type=bool):
        return self.rng.choice([path for path in sorted(Path().rglob("*")) if has_type(path.lstat().st_mode)])

    def name(self):
        """Return a name that may be in use."""
        directories = [path for path in sorted(Path().rglob("*")) if stat.S_ISDIR(path.lstat().st_mode)]
        return self.rng.choice([Path(), *directories]) / self.rng.choice("abcde")

    # Changes, which can also fail

    def create(self):
        self.name().touch(self.rng.choice([0o600, 0o644, 0o755]), exist_ok=False)

    def create_directory(self):
        self.name().mkdir(self.rng.choice([0o700, 0o755]))

    def create_special_file(self):
        self.rng.choice([os.mkfifo, lambda path: path.symlink_to("nowhere")])(self.name())

    def link(self):
        os.link(self.existing(stat.S_ISREG), self.name())

    def rename(self):
        self.existing().rename(self.rng.choice([self.name, self.existing])())

    def exchange(self):
        ctypes.CDLL(None).renameat2(AT_FDCWD, bytes(self.existing()), AT_FDCWD, bytes(self.existing()), RENAME_EXCHANGE)

    def delete(self):
        self.rng.choice([os.unlink, os.unlink, os.rmdir])(self.existing())

    def delete_with_unsynced_data(self):
        if (path := self.existing(stat.S_ISREG)).stat().st_nlink == 1:
            with path.open("ab") as file:
                file.write(b"unsynced")
            path.unlink()

    # Syncs

    def sync_append(self):
        path = self.rng.choice([self.name, lambda: self.existing(stat.S_ISREG)])()
        if not os.path.lexists(path) or stat.S_ISREG(path.lstat().st_mode):
            with path.open("ab", buffering=0) as file:
                file.write(b"%d;" % self.rng.randrange(1000))
                self.rng.choice([os.fsync, os.fdatasync])(file)
            self.committed = tree(Path())

    def sync_directory(self):
        os.fsync(descriptor := os.open(self.existing(stat.S_ISDIR), os.O_RDONLY))
        os.close(descriptor)
        self.committed = tree(Path())

    def sync_overwrite(self):
        """The content stays the same, so that the committed tree stays valid."""
        if content := (path := self.existing(stat.S_ISREG)).read_bytes():
            with path.open("r+b", buffering=0) as file:
                file.write(content)
                os.fdatasync(file)

    def run(self, count, commit_weight):
        weight_by_step = {
            **dict.fromkeys((self.create, self.create_directory, self.link, self.sync_overwrite), 2),
            **dict.fromkeys((self.create_special_file, self.exchange, self.delete_with_unsynced_data), 1),
            **dict.fromkeys((self.rename, self.delete), 3),
            self.sync_append: 4 * commit_weight,
            self.sync_directory: commit_weight,
        }
        for step in self.rng.choices([*weight_by_step], [*weight_by_step.values()], k=count):
            with suppress(OSError, IndexError):
                step()


def main(seed, mode=""):
    os.umask(0o022)
    program = Program(f"{seed} {mode}")
    if mode == "prepare":
        for name in ("a", "b", "c/a", "c/b", "d/e/a"):
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_text(name)
    elif not mode:
        program.run(program.rng.randrange(60), commit_weight=1)
        program.run(30, commit_weight=0.05)
        program.run(10, commit_weight=0)
    sys.stdout.buffer.write(pickle.dumps([program.committed, tree(Path())]))


if __name__ == "__main__":
    main(*sys.argv[1:])
