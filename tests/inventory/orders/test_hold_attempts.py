"""Two attempts at one checkout, in every order and with a failure at every step.

Invariant: once an attempt has been told that the reservation is committed, no other attempt
releases it. A block that fails alone leaves nothing committed.
"""

from __future__ import annotations

import types
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from contextvars import Context
from itertools import count, product

import anyio
import pytest
from support.inventory.inventory_kit import Log, from_another_client, intercept, outcome

from distinv import (
    InsufficientStock,
    InvalidRequest,
    InventoryStore,
    OutcomeUnknown,
    PartitionedClient,
    Rejected,
    ReservationClosed,
    VersionMismatch,
    calls,
)
from distinv.api.backend import Backend, backend_of
from distinv.api.calls import together
from distinv.api.hold_attempts import OPEN_ATTEMPTS
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.commands import OPERATION_SINCE, Command, Kind, ReleaseIfHeld
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.state import reservations
from distinv.methods.async_inventory import AsyncInventory
from distinv.testing import MemoryCluster
from distinv.wire.batch import ClusterSettings

pytestmark = pytest.mark.filterwarnings("ignore:hold released:DeprecationWarning")

VASE = {"VASE": 1}
KEYS = map(str, count())
COMMITS = {
    "plain": lambda shop, cart: shop.commit(cart),
    "same-key": lambda shop, cart: shop.commit(cart.id, idempotency_key=f"commit-{cart.id}"),
    "own-key": lambda shop, cart: shop.commit(cart, idempotency_key=next(KEYS)),
    "amend-first": lambda shop, cart: shop.execute([calls.amend(cart, VASE), calls.commit(cart)]),
    "amend-last": lambda shop, cart: shop.execute([calls.commit(cart), calls.amend(cart, VASE)]),
}


class Declined(Exception):
    pass


class Cancelled(BaseException):
    pass


@types.coroutine
def step(apply=None):
    """Let the scheduler apply a request, and return its result."""
    return (yield apply)


class Stepped(AsyncInventory):
    """A client, and its own backend, that hands every request to the scheduler."""

    release_on_error = Backend.release_on_error

    def __init__(self, store, protocol):
        self._backend, self._store, self._protocol = self, backend_of(store), protocol

    async def send(self, call, timeout):
        if Command(call.operations).protocol > self._protocol:
            raise VersionMismatch("the servers are too old")
        return await step((call.operations[0].kind, lambda: self._store.send(call, timeout)))

    async def query(self, prepared):
        return await step((None, lambda: self._store.query(prepared)))


class Checkout:
    """An attempt that holds, commits and pays, one request at a time."""

    def __init__(self, shop, key, commit):
        self.relies = self.released = self.paid = self._is_done = self._has_failed = False
        self._context = Context()
        self._task = self._run(shop, key, commit)
        self._request = self._context.run(self._task.send, None)

    async def _run(self, shop, key, commit):
        async with shop.hold(VASE, reference=key, idempotency_key=key) as cart:
            self.relies = cart.state == "committed"
            await commit(shop, cart)
            self.relies = True
            await step()
            self.paid = True

    def faults(self):
        """Return the choices for the next step: no fault, or a cancellation before or after it."""
        if self._is_done:
            return []
        if self._has_failed:
            return [None]
        is_command = self._request and self._request[0]
        return [None, "unsent", "applied"] if is_command else [None, "unsent"]

    def advance(self, fault):
        resume, value = self._task.send, None
        if self._request and fault != "unsent":
            kind, apply = self._request
            try:
                apply().send(None)
            except StopIteration as stop:
                value = stop.value
                self.released |= kind == Kind.RELEASE and value.version == value.as_of
            except Exception as error:
                resume, value = self._task.throw, error
        if fault:
            self._has_failed = True
            resume, value = self._task.throw, Cancelled()
        try:
            self._request = self._context.run(resume, value)
        except (StopIteration, Cancelled, ReservationClosed):
            self._is_done = True


@pytest.fixture
def store():
    with InventoryStore(clock=lambda: 1) as store:
        store.put_item("VASE")
        store.receive({"VASE": 1_000_000})
        yield store
    assert not OPEN_ATTEMPTS


@pytest.mark.slow
@pytest.mark.parametrize(("commit", "clients", "protocol"), [*product(COMMITS, (1, 2), (3, 4))])
@pytest.mark.sampled
def test_no_schedule_releases_what_the_other_attempt_relies_on(store, commit, clients, protocol):
    shops = [Stepped(store, protocol) for _ in range(clients)]
    schedules, endings = [[]], set()
    while schedules:
        schedule, key = schedules.pop(), next(KEYS)
        pair = [Checkout(shop, key, COMMITS[commit]) for shop in (shops[0], shops[-1])]
        for who, fault in schedule:
            pair[who].advance(fault)
        # The attempts are alike, so the first one may as well begin.
        while moves := [
            (who, fault) for who in range(2 if schedule else 1) for fault in pair[who].faults()
        ]:
            schedules += [[*schedule, move] for move in moves[1:]]
            schedule.append(moves[0])
            pair[moves[0][0]].advance(moves[0][1])
        for one, other in pair, pair[::-1]:
            assert not (one.released and other.relies), schedule
        endings.add(tuple("paid" if each.paid else each.released for each in pair))
    assert endings >= {("paid", "paid"), ("paid", False), (False, "paid"), (True, False)}


@pytest.mark.parametrize("protocol", [3, 4])
@pytest.mark.parametrize("commit", COMMITS)
@pytest.mark.parametrize("key", [None, "order"])
def test_lone_block_releases_wherever_it_is_cancelled(store, key, commit, protocol):
    for faults in ["unsent"], ["applied"], [None, "unsent"]:
        attempt = Checkout(Stepped(store, protocol), key and next(KEYS), COMMITS[commit])
        for fault in None, *faults:
            attempt.advance(fault)
        while attempt.faults():
            attempt.advance(None)
        assert attempt.released, faults


def fails_in(shop, body):
    """Run `body` in a block that then fails, and return the state of the reservation."""
    with suppress(Declined), shop.hold(VASE, idempotency_key="order") as cart:
        body(cart)
        raise Declined
    return shop.get_reservation(cart).state


def in_thread(function, *arguments):
    with ThreadPoolExecutor(1) as pool:
        pool.submit(function, *arguments).result()


@pytest.mark.parametrize("commit", COMMITS.values(), ids=COMMITS)
def test_resubmitted_checkout_leaves_the_paid_order(store, commit):
    with store.hold(VASE, idempotency_key="order") as cart:
        commit(store, cart)
    assert fails_in(store, lambda cart: commit(store, cart)) == "committed"


@pytest.mark.parametrize("commit", COMMITS.values(), ids=COMMITS)
@pytest.mark.parametrize("is_retry", [False, True])
def test_declined_card_releases_after_changes_and_repeated_commits(store, commit, is_retry):
    def body(cart):
        store.extend(cart)
        commit(store, cart)
        commit(store, cart)
        store.amend(cart, {"VASE": 2})

    if is_retry:
        store.reserve(VASE, idempotency_key="order")
    assert fails_in(store, body) == "released"


def test_block_releases_a_reservation_that_it_created_as_committed(store):
    with suppress(Declined), store.hold(VASE, commit=True, idempotency_key="order") as cart:
        raise Declined
    assert store.get_reservation(cart).state == "released"


def test_retry_does_not_own_the_commit_of_an_earlier_attempt_in_another_thread(store):
    first = store.reserve(VASE, idempotency_key="order")
    assert fails_in(store, lambda cart: in_thread(store.commit, first)) == "committed"


@pytest.mark.parametrize("commits_first", [False, True])
@pytest.mark.parametrize("uses_hold", [False, True])
def test_block_leaves_the_commit_of_another_attempt_on_its_client(store, commits_first, uses_hold):
    def body(cart):
        if commits_first:
            store.commit(cart)
        if uses_hold:
            with store.hold(VASE, idempotency_key="order") as same:
                store.commit(same)
        else:
            store.commit(store.reserve(VASE, idempotency_key="order"))

    assert fails_in(store, body) == "committed"


@pytest.mark.parametrize("commit", COMMITS.values(), ids=COMMITS)
@pytest.mark.parametrize("shares_client", [False, True])
def test_block_leaves_a_commit_that_was_repeated_outside_hold(store, commit, shares_client):
    def body(cart):
        commit(store, cart)
        if shares_client:
            Context().run(commit, store, cart)
        else:
            from_another_client(store, commit(calls, cart))

    assert fails_in(store, body) == "committed"


@pytest.mark.parametrize("is_own", [False, True])
def test_rejected_commit_counts_for_nobody(store, is_own):
    def body(cart):
        sends = [store.execute, lambda ops: from_another_client(store, calls.execute(ops))]
        rejected, accepted = sends if is_own else sends[::-1]
        accepted([calls.commit(cart)])
        with pytest.raises(InsufficientStock):
            rejected([calls.commit(cart), calls.ship({"VASE": 2_000_000})])

    assert fails_in(store, body) == ("committed" if is_own else "released")


@pytest.mark.parametrize("protocol", [3, 4])
def test_applied_execute_returns_although_the_first_committer_fails(store, protocol):
    first, second = [
        Checkout(Stepped(store, protocol), "order", COMMITS[commit])
        for commit in ("plain", "amend-last")
    ]
    # Both enter their blocks, and then both commit.
    for attempt in first, second, second, second, first, second:
        attempt.advance(None)
    first.advance("unsent")
    for attempt in first, second:
        while attempt.faults():
            attempt.advance(None)
    assert second.paid
    assert store.get_reservation(1).state == "committed"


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


def test_commit_with_an_unknown_outcome_is_released(store):
    def lose_reply(send, call, timeout):
        value = send(call, timeout)
        if call.operations[0].kind == Kind.COMMIT:
            raise OutcomeUnknown("no reply")
        return value

    intercept(store, "send", lose_reply)
    with pytest.raises(OutcomeUnknown):
        fails_in(store, store.commit)
    assert store.get_reservation(1).state == "released"


def test_first_attempt_needs_no_right_to_read(store):
    intercept(store, "query", lambda *_: pytest.fail("a till may lack the right to read"))
    for commits in False, True:
        with suppress(Declined), store.hold(VASE, idempotency_key=next(KEYS)) as cart:
            if commits:
                store.commit(cart)
            raise Declined
    assert store.purchase({"VASE": 1_000_000}).levels[0].on_hand == 0


def test_if_held_cannot_release_a_part():
    with pytest.raises(InvalidRequest, match="if_held"):
        calls.release(1, VASE, if_held=True)


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("upgraded", [True, False])
async def test_cancelled_block_on_partitions(upgraded, monkeypatch):
    if not upgraded:
        monkeypatch.setitem(OPERATION_SINCE, ReleaseIfHeld, 99)
    async with (
        MemoryCluster(1, name="shop-1") as one,
        MemoryCluster(1, name="shop-2") as two,
        PartitionedClient([one.client(), two.client()]) as shop,
        PartitionedClient([one.client(), two.client()]) as other,
    ):
        await shop.put_item("VASE")
        await shop.receive({"VASE": 9})
        for commits, is_doubled in product((False, True), repeat=2):
            key = next(KEYS)
            with anyio.CancelScope() as scope:
                async with shop.hold(VASE, idempotency_key=key) as cart:
                    if commits:
                        await shop.commit(cart)
                    if is_doubled:
                        async with other.hold(VASE, idempotency_key=key) as same:
                            await other.commit(same)
                    scope.cancel()
                    await anyio.sleep_forever()
            state = (await shop.get_reservation(cart)).state
            assert state == ("committed" if is_doubled else "released")
