"""A server's node agrees with its store about client data, also when the store ceases to have any.

Otherwise its beacons attract newcomers to an empty cluster, and that cluster never dissolves.
"""

import pytest
from support.server.virtual_cluster import VirtualCluster, log_of, new_network, start

from distinv.config import SECOND
from distinv.entry import EntryKind, make_entry
from distinv.wire.batch import ClusterSettings, encode_batch


def test_session_of_an_old_protocol_ceases_to_be_client_data() -> None:
    log = log_of(77, 1, has_client_data=True)
    batch = encode_batch([ClusterSettings(4)])
    log.append(make_entry(log[-1].position, log[-1].ballot, 2, EntryKind.COMMANDS, batch))
    network = new_network()
    server = start(network, 1, log)
    assert network.run(5 * SECOND, lambda: server.serves)
    assert not server.machine.has_client_data
    assert not server.engine.peers.announcer._beacon(network.now).has_data

    start(network, 2, log_of(88, 2, has_client_data=True))
    assert network.run(60 * SECOND, lambda: server.engine.reset_reason(network.now))


@pytest.mark.slow
@pytest.mark.parametrize("has_data", [False, True])
def test_reopened_store_ends_the_presumption_of_client_data(has_data: bool) -> None:
    cluster = VirtualCluster(3)
    engine = cluster.settle().engine
    if has_data:
        cluster.put_mugs()
    engine.node.mark_used()  # A server presumes this if it starts with a damaged store.
    engine.applier.on_reopened(engine.machine, cluster.now)
    assert engine.node.has_client_data is has_data
