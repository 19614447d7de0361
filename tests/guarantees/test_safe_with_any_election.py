"""Safe with any election.

An election plugin only nominates a leader, so a faulty one can cause delays but never a wrong stock
figure.
"""

import pytest
from machinery import ELECTING_CLUSTERS, through
from support.sweeps import sweep

from distinv.testing.simulator.hostile import AlwaysMe, Anybody, Raising, Silent, Strangers

pytestmark = pytest.mark.anyio


@through("asyncio")
@pytest.mark.parametrize(
    "election", sweep(["ring", AlwaysMe, Anybody, Raising, Silent, Strangers], default=2)
)
async def test_no_sale_is_lost_or_repeated_when_the_leader_crashes(shop):
    for left in (4, 3):
        leader = await shop.leader()
        await shop.till.ship({"MUG": 1})
        await shop.crash(leader)
        assert await shop.till.available("MUG") == left
        await shop.start(leader)


@through(*ELECTING_CLUSTERS)
@pytest.mark.parametrize("election", [AlwaysMe])
async def test_server_that_missed_a_sale_cannot_undo_it_by_nominating_itself(shop):
    leader = await shop.leader()
    laggard, _ = shop.servers_except(leader)
    shop.cut_off(laggard)
    await shop.till.ship({"MUG": 1})

    await shop.crash(leader)
    shop.repair_network()
    await shop.leader()

    assert await shop.till.available("MUG") == 4
    assert await shop.mugs_according_to(laggard) == 4
