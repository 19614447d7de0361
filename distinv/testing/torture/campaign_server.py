"""The server program for campaigns: `python -m … [--twice] [--inject-bug BUG] serve …`.

It runs distinv with an accelerated configuration. Voters change within seconds, and the log is so
short that a server needs a snapshot after a brief absence.

It also adds two options that the production command does not have. `--twice` appends duplicate
records to the shared log. `--inject-bug` adds a bug, to prove that a campaign detects failures.
"""

import random
import sys
from collections import deque
from collections.abc import Sequence
from contextlib import nullcontext

from attrs import evolve

from distinv import config
from distinv.core.events import LogEvent
from distinv.errors import ConfigError
from distinv.sharedlog.worker import LogWorker
from distinv.testing.simulator.injected_bugs import INJECTED_BUGS
from distinv.testing.trial_server import run_distinv

_INJECT_BUG = "--inject-bug"
_TWICE = "--twice"


def fast_config() -> config.Config:
    """Return the default configuration with timers and log size scaled to a one-minute run."""
    usual = config.Config()
    timing = evolve(
        usual.timing,
        autopilot_us=250 * config.MILLISECOND,
        promote_after_us=500 * config.MILLISECOND,
        evict_after_us=4 * config.SECOND,  # longer than any kill, pause or partition
        compact_us=1 * config.SECOND,
    )
    return evolve(usual, timing=timing, limits=evolve(usual.limits, log_keep_entries=50))


def program_with(bug: str = "", *, twice: bool = False) -> Sequence[str]:
    """Return the Python arguments to use instead of `-m distinv`.

    Raises ConfigError for an unknown bug.
    """
    if bug and bug not in INJECTED_BUGS:
        raise ConfigError(f"unknown bug {bug!r}; choose from {', '.join(INJECTED_BUGS)}")
    switches = (*((_TWICE,) if twice else ()), *((_INJECT_BUG, bug) if bug else ()))
    return ("-m", "distinv.testing.torture.campaign_server", *switches)


def _repeat_records() -> None:
    """Patch the log worker to append a duplicate of a recent record in about 20% of appends."""
    append = LogWorker._append
    earlier: deque[bytes] = deque(maxlen=20)

    async def repeating(self: LogWorker, payload: bytes) -> LogEvent:
        earlier.append(payload)
        if random.random() < 0.2:
            await append(self, random.choice(earlier))
        return await append(self, payload)

    LogWorker._append = repeating  # type: ignore[method-assign]


def _run(arguments: Sequence[str]) -> None:
    """Patch the library, and continue as `python -m distinv` with the remaining arguments."""
    config.lan = fast_config  # The CLI gets its default configuration from `config.lan`.
    if arguments[0] == _TWICE:
        _repeat_records()
        arguments = arguments[1:]
    has_bug = arguments[0] == _INJECT_BUG
    sys.argv[1:] = arguments[2:] if has_bug else arguments
    with INJECTED_BUGS[arguments[1]]() if has_bug else nullcontext():
        run_distinv()


if __name__ == "__main__":
    _run(sys.argv[1:])
