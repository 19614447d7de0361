"""Runs `distinv` with followers that give up on their leader only if a lifeline reports its end.

If FORK_REQUEST is set, a file of that name and the process id makes the server fork a child.
"""

import logging
import os
import runpy
import select
import sys

from distinv.config import SECOND
from distinv.core.failure import FailureDetector
from distinv.runtime.leader_watch import LeaderWatch
from distinv.transport.lifeline import Lifeline

HELD = "holds a lifeline"
FORKED = "has forked"
on_greeting = Lifeline._on_greeting
follow = LeaderWatch.follow


def holds_lifeline(server, leader) -> bool:
    """Return whether the log of one `ServerProcess` shows a lifeline to the other."""
    _, _, since_last_change = server.log.rpartition("following ")
    return since_last_change.startswith(leader.name) and HELD in since_last_change


def log_greeting(lifeline: Lifeline, address, port: int):
    logging.getLogger("distinv").warning(HELD)
    return on_greeting(lifeline, address, port)


def fork_on_request(watch: LeaderWatch, leader) -> None:
    """Fork inside the event loop once the test asks for it."""
    follow(watch, leader)
    request = os.environ["FORK_REQUEST"] + str(os.getpid())
    if os.path.exists(request):
        os.remove(request)
        if os.fork() == 0:
            select.select([sys.stdin], [], [])  # The test closes that pipe when it ends.
            os._exit(0)
        logging.getLogger("distinv").warning(FORKED)


if __name__ == "__main__":
    FailureDetector.timeout_us = 3_600 * SECOND
    LeaderWatch.start_probes = lambda watch, probes: None
    Lifeline._on_greeting = log_greeting
    if "FORK_REQUEST" in os.environ:
        LeaderWatch.follow = fork_on_request
    runpy.run_module("distinv", run_name="__main__")
