"""Print the oldest dependency versions that pyproject.toml allows, as pip constraints.

    python tools/lower_bounds.py pyproject.toml > oldest.txt
    python -m pip install --constraint oldest.txt '.[test]'

`.ci/run` runs this script before anything is installed, so it uses only the standard library.
"""

import re
import sys
import tomllib
from pathlib import Path

EXTRAS = ("cli", "trio", "test")
"""Extras that the test suite needs."""
_BOUND = re.compile(r"([\w-]+)>=([\w.]+)")


def lower_bounds(pyproject: str) -> dict[str, str]:
    """Return each requirement's minimum version by name. Raise ValueError if it has none."""
    project = tomllib.loads(pyproject)["project"]
    wanted = list(project["dependencies"])
    for extra in EXTRAS:
        wanted += project["optional-dependencies"][extra]
    bounds: dict[str, str] = {}
    for requirement in wanted:
        if requirement.startswith(f"{project['name']}["):
            continue  # A reference to the project's own extras.
        found = _BOUND.match(requirement)
        if found is None:
            raise ValueError(f"{requirement} has no lower bound")
        bounds[found[1]] = found[2]
    return bounds


if __name__ == "__main__":
    for name, version in lower_bounds(Path(sys.argv[1]).read_text("utf-8")).items():
        print(f"{name}=={version}")
