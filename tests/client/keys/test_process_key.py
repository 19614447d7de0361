"""A forked process must never take an ancestor's session, and its nonces, for its own."""

import subprocess
import sys

PROGRAM = """
import os
from distinv._util.concurrency.forks import process_key

os.getpid = lambda: 7
inherited = process_key()
if os.fork():
    os.wait()
print(process_key() == inherited)
"""


def test_child_with_a_reused_process_id_has_another_key():
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], text=True) == "False\nTrue\n"
