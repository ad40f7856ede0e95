"""Records what later versions must stay compatible with. Run it for each release, after setting the version:

    python -m tests.compatibility.record

It adds the new public names to the snapshot and stores a few runs. Of a class, it adds only the members that
`docs/tools/python_api.py` lists. It never removes a name or replaces an archive.
"""

from __future__ import annotations

import sys
from importlib import metadata

from tests.compatibility.public_names import SNAPSHOT, names_to_record
from tests.compatibility.stored_runs import ARCHIVES, record_runs


def main() -> None:
    version = metadata.version("rashomon")
    archive = ARCHIVES / f"{version}.tar.xz"
    if ".dev" in version or archive.exists():
        sys.exit(
            f"{version} is not a new release: set the version in pyproject.toml, and run `make lint` to install it"
        )
    record_runs(archive)
    SNAPSHOT.write_text("".join(f"{name}\n" for name in sorted(names_to_record())))
    print(f"Wrote {archive} and {SNAPSHOT}")


if __name__ == "__main__":
    main()
