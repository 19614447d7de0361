"""Helpers to drive one part of a client's state machine directly, without a network."""

from random import Random
from typing import Any

from distinv.client.context import Context
from distinv.config import Limits, Timing
from distinv.errors import DistinvError
from distinv.testing.virtual_network import VirtualNetwork

TIMING = Timing()
NEVER = 10**12
"""A deadline that no test reaches."""


class LongestDelays(Random):
    """Makes every random delay as long as it may be, so that tests can check exact times."""

    def randrange(self, stop: int, *_: Any) -> int:
        return stop - 1


def new_context(seed: int = 1, **limits: int) -> Context:
    return Context(
        cluster_name="shop",
        name="till",
        endpoint=VirtualNetwork().endpoint(900),
        timing=TIMING,
        limits=Limits(**limits),
        random=LongestDelays(seed),
        targets=list,
    )


def take_results(context: Context) -> dict[int, Any]:
    """Return the value or error of each call that has ended since the last time, by id."""
    ended = context.calls.completions
    results: dict[int, bytes | DistinvError | None] = {
        each.call: each.error or each.value for each in ended
    }
    ended.clear()
    return results
