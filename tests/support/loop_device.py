"""Cuts the power of a real ext4. A copy of the image of a mounted file system is what a power loss would leave."""

import mmap
import os
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest


@contextmanager
def mounted(image, directory):
    """The journal is committed only by syncs, however slow the machine is."""
    directory.mkdir()
    subprocess.run(["mount", "-o", "loop,commit=600,noinit_itable", image, directory], check=True)
    try:
        yield directory / "files"
    finally:
        subprocess.run(["umount", directory], check=True)


@contextmanager
def ext4_after_power_loss(scratch, *commands):
    """Run commands in an empty directory, with a sync before each, and yield that directory as it is after the recovery."""
    if os.geteuid() != 0 or not Path("/dev/loop-control").exists():
        pytest.skip("needs root and loop devices")
    image, copy = scratch / "image", scratch / "copy"
    subprocess.run(["mkfs.ext4", "-q", "-b", str(mmap.PAGESIZE), image, "32M"], check=True)
    with mounted(image, scratch / "running") as directory:
        directory.mkdir()
        for command in commands:
            subprocess.run(["sync", "--file-system", directory], check=True)
            subprocess.run(command, cwd=directory, check=True, stdout=subprocess.DEVNULL)
        subprocess.run(["cp", "--sparse=always", image, copy], check=True)
    with mounted(copy, scratch / "recovered") as directory:
        yield directory
