"""Run pytest with distinv's plugin in a child process."""

import os
import subprocess
import sys
from importlib.metadata import entry_points
from pathlib import Path

ROOT = Path(__file__).parents[3]


def run_pytest(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run pytest in a separate project that imports distinv like an installed package."""
    unused = ("-pno:cacheprovider", "-pno:hypothesispytest", "-pno:schemathesis", "-pno:xdist")
    return subprocess.run(
        [sys.executable, "-W", "error", "-m", "pytest", *unused, *arguments],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        check=False,
    )


def loading_the_plugin() -> list[str]:
    """Return the pytest arguments that load the plugin if its entry point is not installed."""
    if any(entry.name == "distinv" for entry in entry_points(group="pytest11")):
        return []
    return ["-p", "distinv.testing.pytest_plugin"]
