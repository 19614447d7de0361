"""Foreign processes on the same network are logged, with a rate limit."""

import pytest
from support.server.virtual_cluster import log_of, new_network, start

from distinv.core.events import LogMessage
from distinv.entry import NO_BALLOT
from distinv.transport.api import Address
from distinv.wire.codec import encode
from distinv.wire.messages import Beacon
from distinv.wire.seal import KeySeal, PlainSeal, Seal

SECOND = 1_000_000
MINUTE = 60 * SECOND
THERE: Address = ("10.0.0.9", 4747)


def logged_while(neighbour: Seal, cluster: str) -> list[LogMessage]:
    """Return a server's log messages while a foreign process sends beacons for two minutes."""
    network = new_network()
    server = start(network, 1, log_of(77, 1, has_client_data=True))
    endpoint = network.endpoint(9, seal=neighbour, cluster_id=88)
    beacon = encode(Beacon(cluster, 88, "other", 0, None, NO_BALLOT, 0, 0, ()))
    for now in range(0, 2 * MINUTE, 5 * SECOND):
        endpoint.send_to(server.address, beacon, now)
        for _, data in endpoint.flush(now):
            network.send(THERE, server.address, data)
        network.run(5 * SECOND)
    return [line for line in server.lines if "10.0.0.9:4747" in line.text]


@pytest.mark.slow
def test_peer_with_another_key_is_logged_once_a_minute() -> None:
    """The peer may belong to an unrelated cluster, whose beacons must not flood the log."""
    lines = logged_while(KeySeal(bytes(32)), "shop")
    assert [line.level for line in lines] == ["warning"] * 2
    assert "this process has no key" in lines[0].text


@pytest.mark.slow
@pytest.mark.parametrize("cluster", ["depot", "shop"])
def test_other_cluster_is_an_error_only_with_the_same_name(cluster: str) -> None:
    lines = logged_while(PlainSeal(), cluster)
    assert any("belongs to cluster" in line.text for line in lines if line.level == "debug")
    loud = [line for line in lines if line.level != "debug"]
    assert bool(loud) == (cluster == "shop")
    assert all("is also named 'shop'" in line.text for line in loud)
