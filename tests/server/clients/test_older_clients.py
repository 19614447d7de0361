"""A client before protocol 11 cannot connect, and books nothing."""

from attrs import evolve
from support.server.virtual_cluster import VirtualCluster

from distinv import VersionMismatch, calls

RELEASE_2_0 = (9, 10)


def test_older_client_gets_a_version_mismatch() -> None:
    cluster = VirtualCluster(3)
    endpoint = cluster.till.endpoint
    endpoint.speaks = RELEASE_2_0
    endpoint._context = evolve(endpoint._context, speaks=RELEASE_2_0)
    error = cluster.ends(cluster.till.submit(calls.put_item("mug"))).error
    assert isinstance(error, VersionMismatch)
    assert "the peer supports protocol versions 11 to 12" in str(error)
    assert cluster.leader.machine.seq == 0
