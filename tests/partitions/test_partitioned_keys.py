"""Retries of a multi-partition command keep raising OutcomeUnknown until its outcome is known."""

import anyio
import pytest
from partitioned_shop import ORDER, SOLD, A, C, before, client_of, cut, stock, stocked

from distinv import new_key
from distinv.client import attempts
from distinv.credentials import make_claims
from distinv.errors import ConfigError, IdempotencyKeyReused, OutcomeUnknown, Unavailable
from distinv.inventory.protocol.commands import Fulfill, Receive
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture(autouse=True)
def new_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(attempts, "_TABLE", attempts._Table())


async def test_order_retry_raises_outcome_unknown_until_it_succeeds() -> None:
    async with stocked() as (shop, clusters):
        before(shop, A, Fulfill, lambda: cut(clusters[0]))
        async with client_of(clusters) as other:
            for till in (shop, shop, other):
                with pytest.raises(OutcomeUnknown):
                    await till.ship(ORDER, idempotency_key="k")
            with pytest.raises(OutcomeUnknown):
                await other.resolve("k")
        clusters[0].heal()
        await shop.ship(ORDER, idempotency_key="k", timeout=20)
        assert await stock(shop) == SOLD
        for cluster in clusters:
            cut(cluster)
        with pytest.raises(Unavailable):
            await shop.ship(ORDER, idempotency_key="k")


async def test_retrying_receive_with_its_generated_key_raises_outcome_unknown() -> None:
    async with stocked() as (shop, clusters):
        before(shop, C, Receive, lambda: cut(clusters[2]))
        with pytest.raises(OutcomeUnknown) as unknown:
            await shop.receive(ORDER)
        for cluster in clusters:
            cut(cluster)
        with pytest.raises(OutcomeUnknown):
            await shop.receive(ORDER, idempotency_key=unknown.value.idempotency_key)


async def test_open_and_aclose_work_from_different_tasks() -> None:
    async with stocked() as (shop, clusters):
        till = client_of(clusters)
        for cell in (till.open, lambda: till.ship(ORDER), till.aclose, till.aclose):
            async with anyio.create_task_group() as notebook:
                notebook.start_soon(cell)
        assert await stock(shop) == SOLD
        with pytest.raises(ConfigError, match="closed"):
            await till.level(A)


@pytest.mark.parametrize("method", ["ship", "receive"])
async def test_key_across_partitions_replays_only_for_its_credential(method: str) -> None:
    key = new_key()
    first, second = (make_credential(key, make_claims(name, "read,sell,receive")) for name in "ab")
    async with (
        stocked(key=key) as (operator, clusters),
        client_of(clusters, name="a", key=first) as first_till,
        client_of(clusters, name="b", key=second) as second_till,
    ):
        await getattr(first_till, method)(ORDER, idempotency_key="1001")
        with pytest.raises(IdempotencyKeyReused, match=r"'1001'.*first command is booked"):
            await getattr(second_till, method)(ORDER, idempotency_key="1001")
        for client in first_till, operator:
            assert (await getattr(client, method)(ORDER, idempotency_key="1001")).replayed
