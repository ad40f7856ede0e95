"""The calls on files of arm64, which the kernel's generic headers define on every processor."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from rashomon.harness import call_server
from rashomon.harness.linux import arm64


def macros_of(source):
    """Return the macros of a C source as the compiler defines them, with references to other macros resolved once."""
    if not (shutil.which("cpp") and Path("/usr/include/asm-generic/unistd.h").exists()):
        pytest.skip("needs a C preprocessor and the headers of Linux")
    output = subprocess.run(["cpp", "-dM"], input=source, capture_output=True, text=True, check=True).stdout
    macros = dict(re.findall(r"#define (\w+) (.+)", output))
    return {name: macros.get(value, value) for name, value in macros.items()}


@pytest.mark.slow
def test_the_numbers_are_those_of_the_headers():
    macros = macros_of("#define __ARCH_WANT_RENAMEAT\n#include <asm-generic/unistd.h>\n#include <linux/audit.h>")
    for call in arm64.Arm64Syscall:
        if call < int(macros["__NR_syscalls"]):  # the headers may be older than the call
            assert macros.get(f"__NR_{call.name.lower()}") == (str(call.value) if call >= 0 else None), call
    parts = re.findall(r"\w+", macros["AUDIT_ARCH_AARCH64"])
    assert sum(int(macros[part], 0) for part in parts) == arm64.AUDIT_ARCH
    assert macros["__NR_seccomp"] == "277"  # in call_filter.py


def test_every_call_on_files_has_a_number():
    sources = [path.read_text() for path in Path(call_server.__file__).parent.glob("*.py")]
    used = {name for source in sources if "linux.native" in source for name in re.findall(r"Syscall\.(\w+)", source)}
    assert used == set(arm64.Arm64Syscall.__members__)
