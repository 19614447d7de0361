"""A failed `hold` block releases a reservation that is still held, and never a committed one."""

from contextlib import closing, suppress
from itertools import count

import anyio
import pytest
from support.inventory.inventory_kit import Log, intercept, outcome

from distinv import (
    InvalidRequest,
    InventoryStore,
    OutcomeUnknown,
    PartitionedClient,
    Rejected,
    ReservationClosed,
    Unavailable,
    calls,
)
from distinv.api.calls import together
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.commands import Commit, ReleaseIfHeld
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.state import reservations
from distinv.testing import MemoryCluster
from distinv.wire.batch import ClusterSettings

VASE = {"VASE": 1}
COMMITS = {
    "plain": lambda shop, cart: shop.commit(cart),
    "keyed": lambda shop, cart: shop.commit(cart.id, idempotency_key="commit"),
    "amend-first": lambda shop, cart: shop.execute([calls.amend(cart, VASE), calls.commit(cart)]),
}


class Declined(Exception):
    pass


@pytest.fixture
def store():
    with InventoryStore(clock=lambda: 1) as store:
        store.put_item("VASE")
        store.receive({"VASE": 9})
        yield store


@pytest.mark.parametrize("commit", COMMITS.values(), ids=COMMITS)
def test_failed_block_keeps_and_logs_its_own_commit(store, commit, caplog):
    with suppress(Declined), store.hold(VASE) as cart:
        commit(store, cart)
        raise Declined
    assert store.get_reservation(cart).state == "committed"
    assert f"reservation {cart.id} was not released" in caplog.text


def test_failed_block_keeps_a_reservation_that_it_created_as_committed(store):
    with suppress(Declined), store.hold(VASE, commit=True) as cart:
        raise Declined
    assert store.get_reservation(cart).state == "committed"


def test_failed_block_keeps_a_commit_whose_reply_was_lost(store):
    def lose_reply(send, call, timeout):
        result = send(call, timeout)
        if isinstance(call.operations[0], Commit):
            raise OutcomeUnknown("no reply", idempotency_key="commit")
        return result

    intercept(store, "send", lose_reply)
    with pytest.raises(OutcomeUnknown), store.hold(VASE) as cart:
        store.commit(cart)
    assert store.get_reservation(cart).state == "committed"


def test_failed_retry_keeps_the_order_of_the_first_attempt(store):
    with store.hold(VASE, idempotency_key="order") as cart:
        store.commit(cart)
    with suppress(Declined), store.hold(VASE, idempotency_key="order") as same:
        assert (same.id, same.state, same.replayed) == (cart.id, "committed", True)
        raise Declined
    assert store.get_reservation(cart).state == "committed"


def test_attempt_cannot_commit_the_cart_that_a_failed_twin_has_released(store):
    with store.hold(VASE, idempotency_key="order") as cart:
        with suppress(Declined), store.hold(VASE, idempotency_key="order"):
            raise Declined
        with pytest.raises(ReservationClosed):
            store.commit(cart)


@pytest.mark.parametrize("ending", [None, "release", "fulfill"])
def test_failed_block_logs_nothing_if_no_units_stay_reserved(store, ending, caplog):
    intercept(store, "query", lambda *_: pytest.fail("a till may lack the right to read"))
    with suppress(Declined), store.hold(VASE, idempotency_key="order") as cart:
        if ending:
            getattr(store, ending)(cart)
        raise Declined
    (level,) = store.receive(VASE).levels
    assert (level.reserved, level.committed, caplog.text) == (0, 0, "")


def test_failed_release_is_logged_and_does_not_hide_the_exception(store, caplog):
    def fail(*arguments):
        raise Unavailable

    with suppress(Declined), store.hold(VASE) as cart:
        intercept(store, "send", fail)
        raise Declined
    assert f"reservation {cart.id} was not released" in caplog.text


@pytest.mark.slow
@pytest.mark.anyio
async def test_cancelled_block_on_partitions_releases_only_a_held_cart():
    async with (
        MemoryCluster(1, name="shop-1") as one,
        MemoryCluster(1, name="shop-2") as two,
        PartitionedClient([one.client(), two.client()]) as shop,
    ):
        await shop.put_item("VASE")
        await shop.receive({"VASE": 9})
        for commits, expected in (False, "released"), (True, "committed"):
            with anyio.CancelScope() as scope:
                async with shop.hold(VASE) as cart:
                    if commits:
                        await shop.commit(cart)
                    scope.cancel()
                    await anyio.sleep_forever()
            assert (await shop.get_reservation(cart)).state == expected


def test_hold_raises_for_the_key_of_a_released_reservation(store):
    store.release(store.reserve(VASE, idempotency_key="order"))
    with pytest.raises(ReservationClosed), store.hold(VASE, idempotency_key="order"):
        pass


def test_if_held_cannot_release_a_part():
    with pytest.raises(InvalidRequest, match="if_held"):
        calls.release(1, VASE, if_held=True)


# Clients of 1.1 and stored logs have releases that overlook a number of commits.


def test_repeated_commits_outlast_a_restart_and_their_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(reservations, "_REPEATED_MAX", 2)
    with InventoryStore(tmp_path / "shop") as store:
        store.put_item("VASE")
        store.receive({"VASE": 4})
        *repeated, _ = carts = [store.reserve(VASE, commit=True) for _ in range(4)]
        store.execute(map(calls.commit, repeated))
    with InventoryStore(tmp_path / "shop") as store:
        for cart in carts:
            with suppress(Rejected):
                store.execute([together([ReleaseIfHeld(cart.id, commits=1)], None)])
        assert list(store.iter_reservations("committed")) == repeated


@pytest.mark.slow
def test_commits_before_protocol_4_are_unknown_on_every_server(tmp_path):
    log, numbers = Log(), count(1)
    session = log.open()

    def accepts(call):
        return isinstance(outcome(log.send(session, next(numbers), call)), Accepted)

    with closing(log.machine):
        assert accepts(calls.execute([calls.put_item("VASE"), calls.receive({"VASE": 2})]))
        for number, protocol in (1, 3), (2, 4):
            log.append(ClusterSettings(protocol, ()))
            commit = calls.commit(number, idempotency_key=str(number))
            assert all(map(accepts, [calls.reserve(VASE), commit, commit]))
        releases = [together([ReleaseIfHeld(*each)], None) for each in ((1, 1), (2, 1), (2, 2))]
        assert [*map(accepts, releases)] == [False, False, True]
        for entry in log.entries:
            with closing(StateMachine(str(tmp_path / "follower"))) as restarted:
                restarted.apply(entry, build_results=False)
                digest = restarted.state_digest()
        assert digest == log.machine.state_digest()
