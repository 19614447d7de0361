"""Known pitfalls that a complete server must handle."""

import pytest
from support.server.virtual_cluster import log_of, new_network, start

MINUTE_US = 60_000_000


@pytest.mark.slow
def test_same_named_clusters_log_an_error_and_do_not_merge() -> None:
    """Each cluster logs an error that names the other, once a minute.

    Both have client data. For an unused cluster, see `test_dissolving_servers.py`.
    """
    network = new_network()
    servers = [
        start(network, number, log_of(cluster_id, number, has_client_data=True))
        for number, cluster_id in ((1, 77), (2, 88))
    ]
    network.run(3 * MINUTE_US)
    told = [server.logged("another cluster is also named 'shop'") for server in servers]
    for at, foreign in enumerate((88, 77)):
        assert f"s{2 - at} at 10.0.0.{2 - at}:4747 belongs to cluster {foreign:016x}" in told[at][0]
        assert 2 <= len(told[at]) <= 3
    assert [server.engine.cluster_id for server in servers] == [77, 88]
    for server, id in zip(servers, (1, 2), strict=True):
        node = server.engine.node
        assert node.voters == (id,)
        assert node.log.position(1) is not None
        assert node.log.dissolved is None
