"""Waits for a quiet machine before a measurement, and notes if the machine stayed busy.

The load average is of no use here, because it includes the suite's own previous minute.
"""

from pathlib import Path
from typing import Any, NamedTuple

import anyio
from attrs import define, field

SAMPLE_S = 0.5
BUSY_SHARE_MAX = 0.1
"""The share of all cores' time that other work may take on a quiet machine."""


class Ticks(NamedTuple):
    idle: int
    total: int


def read_ticks() -> Ticks:
    """Return the time of all cores. Waiting for a disk or for the hypervisor is not idle time."""
    ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    return Ticks(idle=ticks[3], total=sum(ticks))


async def busy_share() -> float:
    before = read_ticks()
    await anyio.sleep(SAMPLE_S)
    after = read_ticks()
    total = after.total - before.total
    idle = after.idle - before.idle
    return (total - idle) / max(1, total)  # Some sandboxes count no ticks.


@define(eq=False)
class LoadCheck:
    """The checks of one part."""

    patience_s: float
    """Limit on the sum of the part's waits. With 0, the load is not checked at all."""
    busy_shares: list[float] = field(factory=list)
    """The load with which each measurement began."""
    _waited_s: float = 0

    async def wait(self) -> None:
        """Wait for a quiet machine. Call this while none of the suite's servers are running."""
        if not self.patience_s:
            return
        share = await busy_share()
        while share > BUSY_SHARE_MAX and self._waited_s < self.patience_s:
            self._waited_s += SAMPLE_S
            share = await busy_share()
        self.busy_shares.append(share)


def warning(run: dict[str, Any]) -> str:
    """Return the mark for a part's results, or an empty string if they need none."""
    shares = run.get("busy_shares")
    if shares is None:  # An older report has only the load average.
        return ""
    if not shares:
        return "The machine's load was not checked."
    busy = [share for share in shares if share > BUSY_SHARE_MAX]
    if not busy:
        return ""
    return (
        f"Unreliable: the machine was busy at {len(busy)} of {len(shares)} checks, "
        f"with up to {max(busy):.0%} of its cores in use."
    )
