"""Mutate the consensus core and the stock rules, and print the mutants that no quick test kills."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from mutation.runner import Runner

ROOT = Path(__file__).resolve().parent.parent
MODULES = {
    "core": "quorum votes durability reads candidate follower leader replica log sessions"
    " reconfiguration",
    "inventory/apply": "operations holds sourcing shortfalls reversals allowances counting late"
    " timeline",
}
PATHS = {
    name: ROOT / "distinv" / folder / f"{name}.py"
    for folder, names in MODULES.items()
    for name in names.split()
}
TESTS = {
    "core": ["tests/core", "tests/transcripts"],
    "apply": ["tests/inventory", "tests/operations"],
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("modules", nargs="*", default=list(PATHS), help=", ".join(PATHS))
    parser.add_argument("--tests", nargs="+", help="default: the tests of each module's area")
    arguments = parser.parse_args()
    for name in arguments.modules:
        if name not in PATHS:
            parser.error(f"unknown module {name!r}; choose from {', '.join(PATHS)}")
    paths = [PATHS[name] for name in arguments.modules]
    tests = arguments.tests or sorted({each for path in paths for each in TESTS[path.parent.name]})
    results = ROOT / ".mutants"
    results.mkdir(exist_ok=True)
    options = ["-m", "not slow", "--sample=all", "--tb=native", "--assert=plain"]
    with TemporaryDirectory(prefix="distinv-mutants-") as folder:
        options.append(f"--basetemp={folder}/tests")
        return pytest.main([*options, *tests], plugins=[Runner(paths, results)])


if __name__ == "__main__":
    sys.exit(main())
