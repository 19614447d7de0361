"""Simulated clusters whose multicast plugin fails at random, under loss, crashes and partitions."""

from typing import Any

import pytest

from distinv.multicast.api import MulticastContext
from distinv.multicast.group import GroupMulticast
from distinv.testing.simulator.cluster.settings import LATER_SEEDS
from distinv.testing.simulator.simulation import simulate

FAILS = 0.03
"""Failure probability per call, at which most servers' multicasts fail at some point in a run."""


class Brittle(GroupMulticast):
    """A multicast that raises at random, sometimes after it has already changed its state."""

    def __init__(self, context: MulticastContext, failures: list[str]) -> None:
        super().__init__(context)
        self._random = context.random
        self._failures = failures

    def _perhaps(self, method: str, answer: Any) -> Any:
        if self._random.random() < FAILS:
            self._failures.append(method)
            raise ZeroDivisionError(method)
        return answer

    def on_send(self, *arguments: Any) -> Any:
        return self._perhaps("on_send", super().on_send(*arguments))

    def on_message(self, *arguments: Any) -> Any:
        return self._perhaps("on_message", super().on_message(*arguments))

    def on_acknowledged(self, *arguments: Any) -> Any:
        return self._perhaps("on_acknowledged", super().on_acknowledged(*arguments))


@pytest.mark.slow
def test_cluster_stays_safe_and_live_when_the_multicast_raises() -> None:
    failures: list[str] = []
    for seed in range(LATER_SEEDS, LATER_SEEDS + 30):
        outcome = simulate(seed, multicast=lambda context: Brittle(context, failures))
        assert outcome.failure == "", f"seed {seed}: {outcome.failure}; failed methods: {failures}"
        if len(failures) >= 5:
            break
    assert len(failures) >= 5, "the multicast failed too rarely"
