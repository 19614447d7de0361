"""A server soon stops sending to a client that has closed or was killed."""

import pytest
from support.server.virtual_cluster import MS, VirtualCluster


@pytest.mark.slow
@pytest.mark.parametrize(("says_goodbye", "grace_ms"), [(True, 0), (False, 5_000)])
def test_server_stops_sending_to_departed_client(says_goodbye: bool, grace_ms: int) -> None:
    cluster = VirtualCluster(4, late=1)
    cluster.settle()
    cluster.put_mugs()
    till = cluster.till
    till.finish_turn(till.session.traffic.goodbye(cluster.now) if says_goodbye else [], None)
    till.stop()
    cluster.servers[3].start()  # This changes the server list.
    cluster.run(grace_ms * MS)
    cluster.recorded = []
    cluster.run(5_000 * MS)
    assert [data for _, to, data in cluster.recorded if to == till.address] == []
