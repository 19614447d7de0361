"""A follower that the leader once listed as unreachable is soon listed as running again."""

import pytest
from support.server.namesake_site import Site


@pytest.mark.slow
def test_leader_corrects_its_list_without_waiting_for_a_beacon():
    site = Site()
    (leader,) = [server for server in site.old if server.serves]
    absent, witness = [server for server in site.old if server is not leader]
    announcer = leader.engine.peers.announcer
    site.network.blocked.add((absent.address, leader.address))
    site.run(4)
    announcer.server_list.changed()
    site.run(0.1)
    assert "unreachable" in [info.role for info in witness.engine.servers()]

    site.network.blocked.remove((absent.address, leader.address))
    announcer.announce_at = 1 << 60
    announcer.server_list.changed = lambda: None  # After a short delay, no event marks the return.
    site.run(2)
    assert "unreachable" not in [info.role for info in witness.engine.servers()]
