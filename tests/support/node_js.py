"""The mark for tests of the examples in JavaScript and TypeScript."""

import shutil
import subprocess

import pytest

_REQUIRED_VERSION = 26


def _has_node() -> bool:
    if not shutil.which("node"):
        return False
    version = subprocess.check_output(["node", "--version"], text=True)
    major = version.removeprefix("v").partition(".")[0]
    return int(major) >= _REQUIRED_VERSION


needs_node = pytest.mark.skipif(
    not _has_node(), reason=f"needs Node.js {_REQUIRED_VERSION} or later"
)
