"""The released versions, and their sources from the git history."""

import os
import subprocess
from pathlib import Path

import pytest

RELEASES = {
    1: "9110217",
    2: "2a9a5a6",
    3: "8a8a1aa4",
    4: "86411254",
    5: "76834879",
    6: "27a08aa8",
    7: "37ed959f",
    8: "9005c2fb",
    9: "c2e1603c",
    10: "fa33fc67",
    11: "7562d13e",
    12: "cf1ab5c0",
}
"""The commit that released each protocol."""
LATER_RELEASES = {"0.10": "0082b5ef", "1.0": "8ffba8f1", "1.1": "7942bd67"}
"""The commits of the releases that kept the protocol of 0.9.0."""
LATEST = RELEASES[max(RELEASES)]
"""The commit of the latest release."""
CONNECTING = (RELEASES[11], RELEASES[12])
"""The releases whose clients and servers can connect to the current ones, oldest first."""
REPOSITORY = os.environ.get("DISTINV_REPOSITORY", Path(__file__).parents[2])
"""The git repository. CI tests a copy without history, and sets this to the original."""


def extract(commit: str, directories: pytest.TempPathFactory) -> Path:
    """Return a directory with the package of a release, or skip the test.

    Tests share the directory, so that each release is compiled only once. `.ci/run` sets
    DISTINV_NEEDS_HISTORY, so that a shallow clone cannot pass without these tests.
    """
    directory = directories.getbasetemp() / commit
    if directory.exists():
        return directory
    command = ["git", "-C", REPOSITORY, "archive", commit, "distinv"]
    try:
        archive = subprocess.run(command, capture_output=True, check=True).stdout
    except OSError, subprocess.CalledProcessError:
        problem = f"commit {commit} is not in the git history"
        if os.environ.get("DISTINV_NEEDS_HISTORY"):
            pytest.fail(f"{problem}; use a full clone, or run `git fetch --unshallow`")
        pytest.skip(problem)
    directory.mkdir()
    subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)
    return directory
