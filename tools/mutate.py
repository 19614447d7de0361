"""Mutate the consensus core and the stock rules, and print the mutants that no quick test kills."""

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
    parser.add_argument("modules", nargs="*", default=list(PATHS), help="such as log, or log:7,12")
    parser.add_argument("--tests", nargs="+", help="default: the tests of each module's area")
    parser.add_argument("--seconds", type=float, default=1, help="processor time for each mutant")
    arguments = parser.parse_args()
    chosen = {}
    for argument in arguments.modules:
        name, _, numbers = argument.partition(":")
        if name not in PATHS:
            parser.error(f"unknown module {name!r}; choose from {', '.join(PATHS)}")
        chosen[PATHS[name]] = [int(number) for number in numbers.split(",") if number]
    areas = {path.parent.name for path in chosen}
    tests = arguments.tests or sorted(folder for area in areas for folder in TESTS[area])
    results = ROOT / ".mutants"
    results.mkdir(exist_ok=True)
    runner = Runner(list(PATHS.values()), chosen, arguments.seconds, results)
    options = ["-m", "not slow", "--sample=all", "--tb=native", "--assert=plain"]
    with TemporaryDirectory(prefix="distinv-mutants-") as folder:
        options.append(f"--basetemp={folder}/tests")
        return pytest.main([*options, *tests], plugins=[runner])


if __name__ == "__main__":
    sys.exit(main())
