"""Which commits a failed `hold` block counts as its own, and so may release."""

from __future__ import annotations

import asyncio
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from contextvars import copy_context

import anyio
import pytest
from support.inventory.inventory_kit import from_another_client, intercept

from distinv import (
    InventoryStore,
    OutcomeUnknown,
    Rejected,
    ReservationClosed,
    ReservationEndedWarning,
    Unavailable,
    VersionMismatch,
    calls,
)
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.hold_attempts import HoldAttempt, concerns_holds
from distinv.inventory.protocol.commands import Command, Kind
from distinv.testing import MemoryCluster

pytestmark = pytest.mark.filterwarnings("ignore:hold released:DeprecationWarning")

VASE = {"VASE": 1}


class Declined(Exception):
    pass


@pytest.fixture
def store():
    with InventoryStore(clock=lambda: 1) as store:
        store.put_item("VASE")
        store.receive({"VASE": 9})
        yield store


@pytest.fixture
def old_store(store):
    """A store that, like servers before protocol 4, cannot release depending on the commits."""

    def reject_newer(send, call, timeout):
        if Command(call.operations).protocol > 3:
            raise VersionMismatch("the servers are too old")
        return send(call, timeout)

    intercept(store, "send", reject_newer)
    return store


def test_commits_inside_a_nested_block_belong_to_the_outer_block(store):
    with suppress(Declined), store.hold(VASE, idempotency_key="outer") as cart:
        with store.hold(VASE, idempotency_key="inner"):
            store.commit(cart)
            store.commit(cart)
        raise Declined
    assert store.get_reservation(cart).state == "released"


def test_replays_of_its_own_commit_belong_to_the_block(store):
    with suppress(Declined), store.hold(VASE, idempotency_key="order") as cart:
        for _ in range(3):
            store.commit(cart, idempotency_key="commit")
        raise Declined
    assert store.get_reservation(cart).state == "released"


@pytest.mark.parametrize("failing", [0, 1])
@pytest.mark.parametrize("entering_first", [0, 1])
def test_neither_of_two_open_attempts_on_one_client_owns_a_commit(store, entering_first, failing):
    backend = backend_of(store)
    carts = [store.reserve(VASE, idempotency_key="order") for _ in range(2)]
    attempts = [HoldAttempt(backend, cart, "order") for cart in carts]

    async def release(reservation, **options):
        await backend.send(calls.release(reservation, **options), None)

    with attempts[entering_first].observing(), attempts[1 - entering_first].observing():
        store.commit(carts[0])
        with pytest.raises(Rejected):
            run_now(attempts[failing].undo(release))
    assert store.get_reservation(carts[0]).state == "committed"


def test_release_after_the_block_does_not_claim_its_commits(store):
    outages = [Unavailable("no server answers")]

    def fail_one_release(send, call, timeout):
        if call.operations[0].kind == Kind.RELEASE and outages:
            raise outages.pop()
        return send(call, timeout)

    intercept(store, "send", fail_one_release)
    with suppress(Declined), store.hold(VASE, idempotency_key="order") as cart:
        store.commit(cart)
        raise Declined
    with pytest.raises(Rejected):
        store.release(cart, if_held=True)
    assert store.get_reservation(cart).state == "committed"


def test_replayed_commit_fails_if_the_reservation_has_since_been_released(store):
    with suppress(Declined), store.hold(VASE, idempotency_key="order") as cart:
        from_another_client(store, calls.commit(cart, idempotency_key="commit"))
        from_another_client(store, calls.release(cart))
        with pytest.raises(ReservationClosed) as caught:
            store.commit(cart, idempotency_key="commit")
        raise Declined
    assert caught.value.state == "released"


def test_replayed_commit_succeeds_if_the_reservation_has_since_been_fulfilled(store):
    with store.hold(VASE, idempotency_key="order") as cart:
        from_another_client(store, calls.commit(cart, idempotency_key="commit"))
        from_another_client(store, calls.fulfill(cart))
        assert store.commit(cart, idempotency_key="commit").replayed
    assert store.level("VASE").on_hand == 8


def test_on_older_servers_block_releases_what_it_created_as_committed(old_store):
    with suppress(Declined), old_store.hold(VASE, commit=True, idempotency_key="order") as cart:
        raise Declined
    assert old_store.get_reservation(cart).state == "released"


@pytest.mark.parametrize("replays_it", [False, True])
def test_on_older_servers_block_leaves_another_clients_commit(old_store, replays_it):
    with suppress(Declined), old_store.hold(VASE, idempotency_key="order") as cart:
        from_another_client(old_store, calls.commit(cart, idempotency_key="commit"))
        if replays_it:
            old_store.commit(cart, idempotency_key="commit")
        raise Declined
    assert old_store.get_reservation(cart).state == "committed"


def test_on_older_servers_block_leaves_a_reservation_that_other_code_has_received(old_store):
    with suppress(Declined), old_store.hold(VASE, idempotency_key="order") as cart:
        old_store.commit(cart)
        old_store.commit(old_store.reserve(VASE, idempotency_key="order"))
        raise Declined
    assert old_store.get_reservation(cart).state == "committed"


@pytest.mark.parametrize("key", [None, "order"])
@pytest.mark.parametrize("commits_too", [False, True])
@pytest.mark.parametrize("servers", ["store", "old_store"])
def test_block_leaves_the_commit_of_a_thread_that_it_started(request, servers, key, commits_too):
    store = request.getfixturevalue(servers)
    with suppress(Declined), store.hold(VASE, idempotency_key=key) as cart:
        if commits_too:
            store.commit(cart)
        with ThreadPoolExecutor(1) as pool:
            pool.submit(copy_context().run, store.commit, cart).result()
        raise Declined
    assert store.get_reservation(cart).state == "committed"


@pytest.mark.slow
@pytest.mark.anyio
async def test_block_releases_its_own_commit_but_not_that_of_a_child_task():
    async def checkout(in_child):
        with suppress(Declined):
            async with shop.hold(VASE) as cart:
                async with anyio.create_task_group() as children:
                    if in_child:
                        children.start_soon(shop.commit, cart)
                    else:
                        await shop.commit(cart)
                raise Declined
        return (await shop.get_reservation(cart)).state

    async with MemoryCluster(1) as cluster, cluster.client() as shop:
        await shop.execute([calls.put_item("VASE"), calls.receive({"VASE": 2})])
        assert await checkout(in_child=True) == "committed"
        with pytest.deprecated_call() as caught:
            assert await checkout(in_child=False) == "released"
        assert caught[0].filename == __file__


def test_lost_commit_does_not_hide_one_that_arrives_just_before_the_release(store):
    def interfere(send, call, timeout):
        if call.operations[0].kind == Kind.COMMIT:
            raise OutcomeUnknown(idempotency_key="lost")
        if call.operations[0].kind == Kind.RELEASE:
            send(calls.commit(cart), timeout)
        return send(call, timeout)

    intercept(store, "send", interfere)
    with suppress(OutcomeUnknown), store.hold(VASE) as cart:
        store.commit(cart)
    assert store.get_reservation(cart).state == "committed"


def test_deprecation_as_an_error_does_not_skip_the_release(store):
    def checkout():
        with store.hold(VASE) as cart:
            store.commit(cart)
            raise Declined

    with warnings.catch_warnings(action="error"), pytest.raises(DeprecationWarning):
        checkout()
    assert store.available("VASE") == 9


@pytest.mark.filterwarnings("error")
def test_replay_of_a_released_reservation_warns_in_reserve_and_raises_in_hold(store):
    for _ in range(2):
        cart = store.reserve(VASE, idempotency_key="order")
    for _ in range(2):
        store.release(cart, idempotency_key="cancel")
    with pytest.warns(ReservationEndedWarning, match="released") as caught:
        store.reserve(VASE, idempotency_key="order")
    assert caught[0].filename == __file__
    with pytest.raises(ReservationClosed), store.hold(VASE, idempotency_key="order"):
        pass


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_wait_for_does_not_change_who_commits(caplog):
    async def webhook(cart):
        await shop.commit(cart)

    async def state_after(start):
        with suppress(Declined):
            async with shop.hold(VASE) as cart:
                await asyncio.wait_for(start(cart), 60)
                raise Declined
        return (await shop.get_reservation(cart)).state

    async with MemoryCluster(1) as cluster, cluster.client() as shop:
        await shop.execute([calls.put_item("VASE"), calls.receive({"VASE": 2})])
        with pytest.deprecated_call():
            assert await state_after(shop.commit) == "released"
        assert "may stay committed" not in caplog.text
        assert await state_after(lambda cart: asyncio.create_task(webhook(cart))) == "committed"
        assert await state_after(lambda cart: asyncio.shield(shop.commit(cart))) == "committed"


@pytest.mark.parametrize("servers", ["store", "old_store"])
def test_block_logs_the_commit_that_it_keeps(request, servers, caplog):
    store = request.getfixturevalue(servers)
    with suppress(Declined), store.hold(VASE) as cart:
        from_another_client(store, calls.commit(cart))
        raise Declined
    assert f"reservation {cart.id} may stay committed" in caplog.text


@pytest.mark.parametrize("commits", [False, True])
def test_block_logs_a_failed_release_unless_the_cart_will_expire(store, commits, caplog):
    def fail(*arguments):
        raise Unavailable

    with suppress(Declined), store.hold(VASE) as cart:
        if commits:
            store.commit(cart)
        intercept(store, "send", fail)
        raise Declined
    assert ("may stay committed" in caplog.text) == commits


def test_open_blocks_do_not_observe_other_orders(store):
    with ExitStack() as blocks:
        carts = [blocks.enter_context(store.hold(VASE)) for _ in range(3)]
        assert concerns_holds(calls.commit(carts[1]))
        assert not concerns_holds(calls.commit(store.reserve(VASE)))
        assert not concerns_holds(calls.reserve(VASE))


def test_replayed_execute_warns_once_its_reservation_has_ended(store):
    def fail(*arguments):
        raise Unavailable

    swap = [calls.reserve(VASE), calls.release(store.reserve(VASE))]
    for _ in range(2):
        receipt = store.execute(swap, idempotency_key="order")
    store.release(receipt.reservations[0])
    with pytest.warns(ReservationEndedWarning) as caught:
        store.execute(swap, idempotency_key="order")
    assert caught[0].filename == __file__
    intercept(store, "query", fail)
    assert store.execute(swap, idempotency_key="order").replayed
