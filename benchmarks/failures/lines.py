"""Times a transfer of 2 MB on typical lines, in virtual time, beside other checkouts of distinv.

Run it with `python -m benchmarks.failures.lines [CHECKOUT ...]`. It fails if a line takes over 1.25
times as long as with the fastest of those checkouts, which must be of 0.7.0 or later.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
from pathlib import Path
from statistics import mean

ROOT = Path(__file__).resolve().parents[2]
RATIO_MAX = 1.25


def measure(checkout: Path) -> dict[str, float]:
    """Return the mean seconds for each line, with this harness and the checkout's distinv."""
    command = [sys.executable, "-P", str(ROOT / "benchmarks/harness/virtual_lines.py")]
    output = subprocess.check_output(command, env=os.environ | {"PYTHONPATH": str(checkout)})
    return {name: mean(seconds) for name, seconds in json.loads(output).items()}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkouts", metavar="CHECKOUT", type=Path, nargs="*")
    checkouts = parser.parse_args().checkouts
    for checkout in checkouts:
        if not (checkout / "distinv/__init__.py").is_file():
            parser.error(f"{checkout} has no distinv/__init__.py; expected a checkout of distinv")
    baselines = [measure(checkout) for checkout in checkouts]
    headings = [*(checkout.name for checkout in checkouts), "this", "ratio"]
    print(f"{'seconds':<26}", *(f"{heading:>8}" for heading in headings))
    ratios = []
    for name, seconds in measure(ROOT).items():
        others = [baseline[name] for baseline in baselines]
        ratio = seconds / min(others, default=seconds)
        ratios.append(ratio)
        print(f"{name:<26}", *(f"{figure:>8.2f}" for figure in (*others, seconds, ratio)))
    return 0 if max(ratios) <= RATIO_MAX else 1


if __name__ == "__main__":
    sys.exit(main())
