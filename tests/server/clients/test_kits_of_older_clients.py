"""A client before protocol 10 never books a kit, whichever way its command reaches the log.

Such a till would sell a case, find only cans in the ledger, and sell the case again. A check on
arrival is not enough: the follower forwards the command as its own, a relay may not have applied
the kit's definition yet, and the definition may be in the same batch.
"""

from functools import partial

import anyio
import pytest
from attrs import evolve
from support.server.virtual_cluster import VirtualCluster
from support.sharedlog import relay_cluster

from distinv import InvalidRequest, VersionMismatch, calls, new_key
from distinv.credentials import make_claims
from distinv.errors import IdempotencyKeyReused
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.reference.model import ReferenceModel
from distinv.wire.endpoint import Endpoint
from distinv.wire.keyring import make_credential

REFUSAL = "'CASE' is a kit.*Upgrade"
RELEASE_1_1 = (9, 9)


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


def make_later_clients_older(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("distinv.client.client.Endpoint", partial(Endpoint, speaks=RELEASE_1_1))


def run(cluster: VirtualCluster, call: calls.Call[object]) -> object:
    completion = cluster.ends(cluster.till.submit(call, seconds=30))
    if completion.error is not None:
        raise completion.error
    return call.value(completion.value)


@pytest.mark.parametrize("is_forwarded", [False, True])
@pytest.mark.parametrize("is_older", [False, True])
def test_three_servers_refuse_a_kit_only_from_an_older_client(
    is_older: bool, is_forwarded: bool
) -> None:
    cluster = VirtualCluster(3)
    till = cluster.till
    if is_older:
        till.endpoint.speaks = RELEASE_1_1
        till.endpoint._context = evolve(till.endpoint._context, speaks=RELEASE_1_1)
    cluster.put_mugs()
    run(cluster, calls.put_item("CASE", components={"mug": 2}))
    leader = cluster.leader
    if is_forwarded:
        cluster.partition([till], [leader])
    run(cluster, calls.ship({"mug": 1}))
    if is_older:
        with pytest.raises(InvalidRequest, match=REFUSAL):
            run(cluster, calls.ship({"CASE": 1}))
    else:
        run(cluster, calls.ship({"CASE": 1}))
    assert cluster.leader is leader
    assert (till.session.current_server != leader.id) == is_forwarded
    assert run(cluster, calls.receive({"mug": 1})).levels[0].on_hand == (5 if is_older else 3)
    cluster.until(lambda: len({server.machine.position for server in cluster.servers}) == 1)
    assert len({server.machine.state_digest() for server in cluster.servers}) == 1


@pytest.mark.anyio
async def test_lagging_relay_refuses_a_kit_that_it_does_not_know_yet(monkeypatch) -> None:
    async with (
        relay_cluster.shop() as (service, cluster, _),
        relay_cluster.client_at(cluster, 0) as office,
    ):
        await office.put_item("CASE")
        make_later_clients_older(monkeypatch)
        async with relay_cluster.client_at(cluster, 1) as till, anyio.create_task_group() as group:
            await till.ship({"MUG": 1})
            for log in service.opened:
                log.lag_s = 0.2
            group.start_soon(partial(office.put_item, "CASE", components={"MUG": 6}))
            await anyio.sleep(0.1)  # In virtual time, the kit is logged, but no relay has read it.
            with pytest.raises(InvalidRequest, match=REFUSAL):
                await till.ship({"CASE": 1}, happened=True)
        assert await office.available("MUG") == 99


@pytest.mark.anyio
async def test_older_client_with_a_credential_keeps_its_keys_and_books_no_kit(monkeypatch) -> None:
    key = new_key()
    async with MemoryCluster(1, key=key) as shop, shop.client() as office:
        await office.put_item("CAN")
        await office.put_item("CASE", components={"CAN": 24})
        await office.receive({"CASE": 2})
        make_later_clients_older(monkeypatch)
        first, second = [
            shop.client(name=name, key=make_credential(key, make_claims(name, "till")))
            for name in ("till-1", "till-2")
        ]
        async with first, second:
            await first.ship({"CAN": 1}, idempotency_key="1001")
            with pytest.raises(IdempotencyKeyReused):
                await second.ship({"CAN": 1}, idempotency_key="1001")
            with pytest.raises(InvalidRequest, match=REFUSAL):
                await first.ship({"CASE": 1})


def test_components_need_protocol_10() -> None:
    cluster = VirtualCluster(3, late=3)
    for server in cluster.servers:
        server.start(endpoint=cluster.endpoint(server.id, speaks=RELEASE_1_1))
    cluster.put_mugs()
    with pytest.raises(VersionMismatch):
        run(cluster, calls.put_item("CASE", components={"mug": 2}))
    assert run(cluster, calls.ship({"mug": 1})).levels[0].on_hand == 4


def test_reference_model_refuses_a_kit_from_an_older_client() -> None:
    model = ReferenceModel()
    model.execute([("put_item", {"sku": "A"}), ("put_item", {"sku": "B", "components": {"A": 2}})])
    assert model.execute([("receive", {"lines": {"B": 1}})], knows_kits=False).code == (
        "invalid_request"
    )
