"""Tests of reading CPU usage from /proc."""

import os
import subprocess
import sys

import pytest

from benchmarks.harness.machine import cpu_us, family_cpu_us

pytestmark = pytest.mark.slow

# The kernel counts in steps of up to 10 ms.
BUSY = "import time\nwhile time.process_time() < 0.3: pass\nprint(flush=True)\ninput()"


def test_process_tree_cpu_time_includes_running_and_exited_children() -> None:
    own, family = cpu_us(os.getpid()), family_cpu_us(os.getpid())
    with subprocess.Popen(
        [sys.executable, "-c", BUSY], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as child:
        assert child.stdout is not None
        child.stdout.readline()
        running = family_cpu_us(os.getpid()) - family - (cpu_us(os.getpid()) - own)
        assert running >= 200_000
        child.communicate("\n")
    ended = family_cpu_us(os.getpid()) - family - (cpu_us(os.getpid()) - own)
    assert ended >= 200_000
