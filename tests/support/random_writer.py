"""Changes and syncs files in the current directory at random. Arguments: a seed, and the path of the report.

For each file, the report has what a power loss may leave of it: the least size, and the contents that each page has had since
its last sync. They are read from the real file after each step, so the kernel is the reference.
"""

import ctypes
import mmap
import os
import pickle
import random
import sys
from pathlib import Path

PAGE, PAGES = mmap.PAGESIZE, 6
PUNCH_HOLE = 3


class File:
    def __init__(self, name, rng):
        self.name, self.rng = name, rng
        self.descriptor = os.open(name, os.O_RDWR | os.O_CREAT)
        self.least_size, self.contents = 0, [{bytes(PAGE)} for _ in range(PAGES)]

    @property
    def size(self):
        return os.fstat(self.descriptor).st_size

    def remember(self, synced_start=0, synced_end=0):
        self.least_size = max(min(self.least_size, self.size), min(synced_end, self.size))
        for number, contents in enumerate(self.contents):
            if synced_start < (number + 1) * PAGE and number * PAGE < synced_end:
                contents.clear()
            contents.add(os.pread(self.descriptor, PAGE, number * PAGE).ljust(PAGE, b"\0"))

    def choose_range(self, limit=PAGES * PAGE):
        start = self.rng.randrange(limit)
        return start, min(limit, start + self.rng.choice([1, 100, PAGE, 2 * PAGE]))

    def write(self):
        start, end = self.choose_range()
        flags = self.rng.choice([0, 0, 0, os.O_DSYNC]) | self.rng.choice([0, os.O_APPEND])
        if flags & os.O_APPEND:
            start, end = self.size, min(PAGES * PAGE, self.size + end - start)
        descriptor = os.open(self.name, os.O_WRONLY | flags)
        os.lseek(descriptor, start, os.SEEK_SET)
        os.write(descriptor, self.rng.randbytes(end - start))
        os.close(descriptor)
        self.remember(start, end if flags & os.O_DSYNC and start < end else 0)

    def truncate(self):
        os.truncate(self.rng.choice([self.name, self.descriptor]), self.rng.choice([0, self.choose_range()[0]]))

    def allocate(self):
        start, end = self.choose_range()
        mode = self.rng.choice([0, PUNCH_HOLE])
        assert not ctypes.CDLL(None).fallocate(self.descriptor, mode, ctypes.c_long(start), ctypes.c_long(end - start))

    def store(self):
        if self.size and self.name.startswith("mapped"):
            start, end = self.choose_range(self.size)
            with mmap.mmap(self.descriptor, 0) as mapping:
                mapping[start:end] = self.rng.randbytes(end - start)
                if self.rng.random() < 0.3:
                    mapping.flush(start - start % PAGE, end - start + start % PAGE)
                    self.remember(start, end)

    def rename(self):
        Path(self.name).rename(name := f"{self.name}'")
        self.name = name

    def sync(self):
        self.rng.choice([os.fsync, os.fdatasync])(self.descriptor)
        self.remember(0, PAGES * PAGE)


def main(seed, report):
    rng = random.Random(seed)
    files = [File(f"{kind}{number}", rng) for kind in ("plain", "mapped") for number in range(10)]
    steps = [File.write, File.truncate, File.allocate, File.store, File.rename, File.sync]
    for step in rng.choices(steps, [8, 1, 1, 4, 1, 2], k=300):
        step(file := rng.choice(files))
        file.remember()
    os.fsync(os.open(".", os.O_RDONLY))
    Path(report).write_bytes(pickle.dumps({file.name: (file.least_size, file.contents) for file in files}))


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])
