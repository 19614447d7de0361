"""Ticks follow log time when the wall clock is behind."""

import pytest
from support.server.virtual_cluster import MS, VirtualCluster

from distinv.api import calls
from distinv.core.clocks import SETTLED_US


@pytest.mark.slow
def test_reservation_still_expires_after_the_clocks_are_set_back() -> None:
    cluster = VirtualCluster(3)
    cluster.settle()
    cluster.put_mugs()
    for server in cluster.servers:
        server.skew_us = -3_600_000 * MS
    cluster.run(SETTLED_US + 1_000 * MS)
    leader = cluster.settle()
    cluster.ends(cluster.till.submit(calls.reserve({"mug": 2}, ttl=0.4)))
    cluster.run(100 * MS)
    assert leader.engine.machine.due_us is not None
    cluster.run(1_000 * MS)
    assert leader.engine.machine.due_us is None
