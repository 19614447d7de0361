"""After an unknown outcome, only a receipt or a rejection settles an idempotency key."""

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from typing import Any

import anyio
import pytest

from distinv import InventoryClient, calls
from distinv.api.backend import backend_of
from distinv.client import attempts
from distinv.client.attempts import Attempts
from distinv.errors import (
    ConfigError,
    DistinvError,
    InsufficientStock,
    NoServer,
    OutcomeUnknown,
    Overloaded,
    PermissionDenied,
    TimedOut,
    Unavailable,
    VersionMismatch,
)
from distinv.testing import MemoryCluster, jumping_clock
from distinv.transport.api import Address

pytestmark = pytest.mark.anyio

KEY = "order-7"


both_loops = pytest.mark.parametrize("anyio_backend", ["asyncio", "trio"], indirect=True)
"""For tests that involve cancellation or concurrent calls."""


@pytest.fixture(params=["asyncio"])
def anyio_backend(request: pytest.FixtureRequest) -> Any:
    return jumping_clock(request.param)


@pytest.fixture(autouse=True)
def new_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(attempts, "_TABLE", attempts._Table())


@asynccontextmanager
async def stocked(count: int = 1) -> AsyncIterator[tuple[MemoryCluster, InventoryClient]]:
    async with MemoryCluster(count) as cluster, cluster.client(timeout=3) as till:
        await till.put_item("MUG")
        await till.receive({"MUG": 10})
        yield cluster, till


async def ship(till: InventoryClient, units: int = 1) -> Any:
    return await till.ship({"MUG": units}, idempotency_key=KEY)


async def failure(cluster: MemoryCluster, key: str = KEY) -> DistinvError:
    """Return the error of a new client's call that cannot reach any server."""
    cluster.cut(*cluster.servers)
    async with cluster.client(timeout=1) as till:
        with pytest.raises(DistinvError) as failed:
            await till.ship({"MUG": 1}, idempotency_key=key)
    cluster.heal()
    return failed.value


async def lose(cluster: MemoryCluster, till: InventoryClient, units: int = 1) -> None:
    cluster.cut(*cluster.servers)
    with pytest.raises(OutcomeUnknown) as unknown:
        await ship(till, units)
    assert unknown.value.idempotency_key == KEY
    cluster.heal()


@pytest.mark.slow
@both_loops
async def test_outcome_stays_unknown_until_a_retry_returns_a_receipt() -> None:
    async with stocked(3) as (cluster, till):
        followers = await cluster.followers()
        for server in followers:
            await cluster.crash(server)
        for _ in range(3):
            with pytest.raises(OutcomeUnknown) as unknown:
                await ship(till)
            assert unknown.value.idempotency_key == KEY
        assert isinstance(unknown.value.__cause__, Unavailable)
        assert "not applied" not in str(unknown.value)
        with pytest.raises(OutcomeUnknown):
            await till.resolve(KEY)
        await cluster.start(followers[0])
        assert (await ship(till)).replayed
        assert isinstance(await failure(cluster), NoServer)
        assert not attempts._TABLE.keys


@pytest.mark.slow
async def test_outcome_stays_unknown_in_a_new_client_but_only_for_the_same_key() -> None:
    async with stocked() as (cluster, _):
        async with cluster.client(timeout=1) as first:
            await first.put_item("TEA")
            await lose(cluster, first)
        assert isinstance(await failure(cluster), OutcomeUnknown)
        assert isinstance(await failure(cluster, "order-8"), NoServer)
    async with MemoryCluster(1, name="other") as other:
        assert isinstance(await failure(other), NoServer)


@pytest.mark.slow
async def test_repeated_failures_raise_unavailable_if_nothing_was_sent() -> None:
    async with stocked() as (cluster, _):
        assert [type(await failure(cluster)) for _ in range(2)] == [NoServer, NoServer]
    assert not attempts._TABLE.keys


@pytest.mark.slow
async def test_receipt_from_another_cluster_leaves_the_outcome_unknown() -> None:
    async with stocked() as (cluster, till), stocked() as (_, staging):
        await lose(cluster, till)
        await ship(staging)
        assert isinstance(await failure(cluster), OutcomeUnknown)


@pytest.mark.slow
@both_loops
async def test_cancelled_call_has_an_unknown_outcome() -> None:
    async with stocked() as (cluster, till):
        cluster.cut(*cluster.servers)
        with anyio.move_on_after(0.01):
            await ship(till)
        assert backend_of(till).opened().left.idempotency_key == KEY
        assert isinstance(await failure(cluster), OutcomeUnknown)


@pytest.mark.slow
@both_loops
async def test_outcome_is_unknown_while_a_call_with_the_same_key_is_in_flight() -> None:
    async with stocked() as (cluster, _), anyio.create_task_group() as group:
        cluster.cut(*cluster.servers)
        async with cluster.client(timeout=30) as patient:
            group.start_soon(ship, patient)
            assert isinstance(await failure(cluster), OutcomeUnknown)
            await anyio.sleep(10)
            assert (await patient.level("MUG")).on_hand == 9


@pytest.mark.slow
@both_loops
async def test_outcome_stays_unknown_if_the_result_is_never_awaited() -> None:
    async with stocked() as (cluster, till):
        await backend_of(till).begin(calls.ship({"MUG": 1}, idempotency_key=KEY), None)
        await till.put_item("TEA")
        assert isinstance(await failure(cluster), OutcomeUnknown)
        assert await till.resolve(KEY) is not None
        assert isinstance(await failure(cluster), NoServer)


@pytest.mark.slow
async def test_outcome_is_final_after_a_rejection_but_not_if_resolve_returns_none() -> None:
    async with stocked() as (cluster, till):
        await lose(cluster, till, 11)
        assert await till.resolve(KEY) is None
        assert isinstance(await failure(cluster), OutcomeUnknown)
        with pytest.raises(InsufficientStock):
            await ship(till, 11)
        assert isinstance(await failure(cluster), NoServer)


class Delay:
    """Holds back a client's outgoing datagrams until `deliver` is called."""

    def __init__(self, till: InventoryClient) -> None:
        transport = backend_of(till).opened()._transport
        self._send = transport.send
        self._held: list[tuple[Address, bytes]] = []
        transport.send = self._hold

    def _hold(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self._held += datagrams

    async def deliver(self) -> None:
        self._send(self._held)
        await anyio.sleep(1)


@pytest.mark.slow
@pytest.mark.parametrize("answer", ["none", "rejection"])
async def test_delayed_attempt_is_not_applied_once_reported_as_not_applied(answer: str) -> None:
    async with stocked() as (cluster, till), cluster.client() as other:
        delay = Delay(till)
        with pytest.raises(OutcomeUnknown):
            await till.ship({"MUG": 11}, idempotency_key=KEY, timeout=0.01)
        if answer == "none":
            assert await other.resolve(KEY) is None
        else:
            with pytest.raises(InsufficientStock):
                await ship(other, 11)
        await other.receive({"MUG": 1})
        await delay.deliver()
        assert (await other.level("MUG")).on_hand == 11


@pytest.mark.slow
@both_loops
async def test_concurrent_calls_with_one_key_all_get_the_rejection() -> None:
    async def rejected(client: InventoryClient) -> None:
        with pytest.raises(InsufficientStock):
            await ship(client, 11)

    async with stocked() as (cluster, till), cluster.client() as other:  # noqa: SIM117
        async with anyio.create_task_group() as group:
            for client in (till, other) * 3:
                group.start_soon(rejected, client)


@pytest.mark.slow
async def test_outcome_is_unknown_while_another_client_is_sending_the_same_key() -> None:
    async with stocked() as (cluster, till), cluster.client() as other:
        delay = Delay(till)
        begun = await backend_of(till).begin(calls.ship({"MUG": 11}, idempotency_key=KEY), 30)
        with pytest.raises(OutcomeUnknown):
            await other.ship({"MUG": 11}, idempotency_key=KEY, timeout=0.2)
        await other.receive({"MUG": 1})
        await delay.deliver()
        assert (await backend_of(till).end(begun)).idempotency_key == KEY


@pytest.mark.slow
@both_loops
async def test_rejection_is_reported_only_after_other_attempts_can_no_longer_apply() -> None:
    async with stocked() as (cluster, till), cluster.client() as other:
        delay = Delay(till)
        begun = await backend_of(till).begin(calls.ship({"MUG": 11}, idempotency_key=KEY), 2)
        with pytest.raises(InsufficientStock):
            await ship(other, 11)
        await other.receive({"MUG": 1})
        await delay.deliver()
        with pytest.raises(OutcomeUnknown):
            await backend_of(till).end(begun)
        assert await other.available("MUG") == 11


@pytest.mark.slow
@both_loops
async def test_resolve_does_not_return_none_while_a_call_is_in_flight() -> None:
    async with stocked() as (cluster, till), cluster.client() as other:
        Delay(till)
        await backend_of(till).begin(calls.ship({"MUG": 1}, idempotency_key=KEY), None)
        with pytest.raises(OutcomeUnknown, match="so far"):
            await other.resolve(KEY)


@pytest.mark.slow
async def test_resolving_a_generated_key_raises_outcome_unknown_in_an_outage() -> None:
    async with stocked() as (cluster, till), cluster.client(timeout=3) as other:
        cluster.cut(*cluster.servers)
        with pytest.raises(OutcomeUnknown) as unknown:
            await till.ship({"MUG": 1})
        with pytest.raises(OutcomeUnknown):
            await other.resolve(unknown.value.idempotency_key)
        cluster.heal()
        await other.resolve(unknown.value.idempotency_key, timeout=30)
        assert not attempts._TABLE.keys


@pytest.mark.slow
async def test_outcome_is_unknown_if_a_retry_cannot_fetch_the_reservation(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def no_server(*arguments: object, **options: object) -> None:
        raise NoServer

    async with stocked() as (cluster, till):
        await till.reserve({"MUG": 1}, idempotency_key=KEY)
        monkeypatch.setattr(backend_of(till), "query", no_server)
        with pytest.raises(OutcomeUnknown):
            await till.reserve({"MUG": 1}, idempotency_key=KEY)
        assert isinstance(await failure(cluster), OutcomeUnknown)


@pytest.mark.slow
async def test_outcome_stays_unknown_if_a_retry_fails_with_overloaded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def full(*arguments: object) -> int:
        raise Overloaded

    async with stocked() as (cluster, till):
        await lose(cluster, till)
        monkeypatch.setattr(backend_of(till).opened().session, "submit", full)
        with pytest.raises(OutcomeUnknown, match="overloaded"):
            await ship(till)
        assert attempts._TABLE.in_flight == 0


@pytest.mark.parametrize("kind", [PermissionDenied, VersionMismatch, NoServer, ConfigError])
def test_failed_retry_raises_outcome_unknown_except_for_config_errors(
    kind: type[DistinvError],
) -> None:
    shop = Attempts("shop")
    shop.doubt(KEY)
    expected = ConfigError if kind is ConfigError else OutcomeUnknown
    assert type(shop.end(shop.begin(KEY), kind())) is expected


def test_unknown_outcome_message_never_says_not_applied() -> None:
    for kind in (Unavailable, TimedOut, *Unavailable.__subclasses__(), *NoServer.__subclasses__()):
        assert "not applied" not in str(attempts.still_unknown(KEY, kind()))


def test_unknown_outcome_message_keeps_a_cause_whatever_its_wording() -> None:
    cause = NoServer("Server 2 has not applied the upgrade. Open a new client.")
    assert str(cause) in str(attempts.still_unknown(KEY, cause))


def test_rejection_leaves_the_outcome_of_a_concurrent_attempt_unknown() -> None:
    shop = Attempts("shop")
    first, second = shop.begin(KEY), shop.begin(KEY)
    shop.end(first, OutcomeUnknown())
    shop.end(second, None)
    shop.settle(second, InsufficientStock())
    assert isinstance(shop.checked(KEY, NoServer()), OutcomeUnknown)


def test_outcomes_stay_unknown_when_the_key_table_overflows(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(attempts, "KEYS_MAX", 10)
    shop = Attempts("shop")
    in_flight = shop.begin("slow")
    for number in range(100):
        shop.doubt(f"order-{number}")
    assert len(attempts._TABLE.keys) == 11
    for number in range(100):
        assert isinstance(shop.checked(f"order-{number}", NoServer()), OutcomeUnknown)
    assert isinstance(shop.end(in_flight, NoServer()), NoServer)


@both_loops
async def test_multi_step_command_is_tracked_as_one_attempt() -> None:
    async def raising(error: BaseException) -> None:
        raise error

    shop = Attempts("shop")
    with pytest.raises(OutcomeUnknown):
        await shop.run(None, lambda: raising(OutcomeUnknown(idempotency_key="generated")))
    with anyio.move_on_after(1):
        await shop.run(KEY, anyio.sleep_forever)
    for key in ("generated", KEY):
        with pytest.raises(OutcomeUnknown):
            await shop.run(key, lambda: raising(NoServer()))
    with pytest.raises(InsufficientStock):
        await shop.run(KEY, lambda: raising(InsufficientStock()))
    await shop.run("generated", anyio.lowlevel.checkpoint)
    assert not attempts._TABLE.keys
