"""A client before protocol 10 books nothing, even through a follower of release 2.0."""

import pytest
from attrs import evolve
from msgspec.structs import replace
from support.server.virtual_cluster import VirtualCluster

from distinv import VersionMismatch, calls
from distinv.wire.messages import Request

RELEASE_1_1 = (9, 9)


def test_older_client_gets_a_version_mismatch() -> None:
    cluster = VirtualCluster(3)
    endpoint = cluster.till.endpoint
    endpoint.speaks = RELEASE_1_1
    endpoint._context = evolve(endpoint._context, speaks=RELEASE_1_1)
    error = cluster.ends(cluster.till.submit(calls.put_item("mug"))).error
    assert isinstance(error, VersionMismatch)
    assert "the peer supports protocol versions 10 to 12" in str(error)
    assert cluster.leader.machine.seq == 0


def test_forwarded_request_of_an_older_client_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = VirtualCluster(3)
    cluster.put_mugs()
    leader, till = cluster.leader, cluster.till
    cluster.partition([till], [leader])
    assert cluster.ends(till.submit(calls.ship({"mug": 1}), seconds=30)).error is None
    seq = leader.machine.seq
    handler = leader.engine.client_handler
    on_request = handler.on_request

    def marked_by_the_follower(sender: int, request: Request, *rest: object) -> None:
        assert sender in {follower.id for follower in cluster.followers}
        on_request(sender, replace(request, is_of_older_client=True), *rest)

    with monkeypatch.context() as patch:
        patch.setattr(handler, "on_request", marked_by_the_follower)
        error = cluster.ends(till.submit(calls.ship({"mug": 1}), seconds=30)).error
    assert isinstance(error, VersionMismatch)
    assert "Upgrade this client" in str(error)
    assert leader.machine.seq == seq
