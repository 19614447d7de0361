"""Reversals of transfers into an unsellable location, in the store and in the reference model."""

from random import Random

import pytest
from support.inventory.inventory_kit import Log, outcome

from distinv import InsufficientStock, InventoryStore, Limits, calls
from distinv.api.values import receipt_of
from distinv.inventory.protocol.outcomes import Accepted
from distinv.testing.reference.model import ReferenceModel, build, plain
from distinv.wire.batch import ClusterSettings
from distinv.wire.shared_limits import encode_limits
from distinv.wire.versions import NEWEST_PROTOCOL


class Depot:
    """Ten mugs, a truck and a branch. Each command must have the same outcome in the model."""

    def __init__(self, protocol=NEWEST_PROTOCOL):
        self.model = ReferenceModel(protocol=protocol)
        self._log = Log()
        self._log.set_voters()
        self._session = self._log.open()
        self._log.append(ClusterSettings(protocol, encode_limits(Limits())))
        self._sent = 0
        self.run(
            ("put_item", {"sku": "MUG"}),
            ("put_location", {"name": "truck", "sellable": False}),
            ("put_location", {"name": "york", "sellable": True}),
            ("receive", {"lines": {"MUG": 10}}),
        )

    def run(self, *operations):
        """Return the command's seq, or None if it is rejected."""
        self._sent += 1
        self._log.now_us += 1_000_000
        self.model.pass_time(self._log.now_us)
        expected = self.model.execute(operations)
        found = outcome(self._log.send(self._session, self._sent, build(operations)))
        if not isinstance(found, Accepted):
            assert (found.code, found.operation) == (expected.code, expected.receipt["operation"])
            return None
        assert plain(receipt_of(found, None)) == expected.receipt
        return found.seq

    def net(self):
        return [self.model.state.net(("MUG", name)) for name in ("main", "truck", "york")]


def move(units, source, destination):
    return "transfer", {"lines": {"MUG": units}, "source": source, "destination": destination}


def lose(units):
    return "ship", {"lines": {"MUG": units}, "location": "truck", "happened": True}


def undo(seq, **options):
    return "reverse", {"seq": seq, "happened": True} | options


@pytest.mark.parametrize("options", [{}, {"reason": "returned"}, {"lines": {"MUG": 2}}])
def test_unloaded_goods_cannot_be_moved_back(options):
    depot = Depot()
    dispatch = depot.run(move(6, "main", "truck"))
    depot.run(move(5, "truck", "york"))
    assert not depot.run(undo(dispatch, **options))
    assert depot.run(undo(dispatch, lines={"MUG": 1}))
    assert depot.net() == [5, 0, 5]


def test_protocol_8_replays_the_reversal_of_an_unloaded_dispatch():
    depot = Depot(protocol=8)
    dispatch = depot.run(move(6, "main", "truck"))
    depot.run(move(6, "truck", "york"))
    assert depot.run(undo(dispatch))
    assert depot.net() == [10, -6, 6]


def test_short_truck_does_not_cover_a_plain_reversal():
    depot = Depot()
    dispatch = depot.run(move(6, "main", "truck"))
    depot.run(move(6, "truck", "york"), lose(1))
    assert not depot.run(undo(dispatch, happened=False))


def test_restored_arrival_cannot_unload_a_truck_twice():
    depot = Depot()
    depot.run(move(6, "main", "truck"))
    undone = depot.run(undo(depot.run(move(6, "truck", "york"))))
    depot.run(move(6, "truck", "york"))
    assert not depot.run(undo(undone))


def test_shortfall_that_a_dispatch_paid_off_comes_back():
    depot = Depot()
    depot.run(lose(5))
    dispatch = depot.run(move(3, "main", "truck"))
    assert depot.run(undo(dispatch, lines={"MUG": 1}))
    assert depot.run(undo(dispatch))
    assert depot.net() == [10, -5, 0]


def test_delivery_to_an_unsellable_location_is_reversed_without_stock():
    depot = Depot()
    delivery = depot.run(("receive", {"lines": {"MUG": 2}, "location": "truck"}))
    depot.run(lose(2))
    assert depot.run(undo(delivery))


def test_dispatch_is_reversed_together_with_its_arrival():
    with InventoryStore() as store:
        store.put_item("MUG")
        store.put_location("truck", sellable=False)
        store.put_location("york")
        store.receive({"MUG": 10})
        dispatch = store.transfer({"MUG": 6}, "main", "truck")
        arrival = store.transfer({"MUG": 6}, "truck", "york")
        with pytest.raises(InsufficientStock, match="truck"):
            store.reverse(dispatch, happened=True)
        store.execute([calls.reverse(dispatch, happened=True), calls.reverse(arrival)])
        assert store.available("MUG") == store.level("MUG").on_hand == 10
        assert store.machine.problems() == []


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_random_transfers_and_reversals_never_leave_a_truck_short(seed):
    random = Random(seed)
    depot = Depot()
    seqs = [depot.run(move(6, "main", "truck"))]

    def draw():
        if random.random() < 0.4:
            return move(random.randint(1, 4), *random.sample(["main", "truck", "york"], 2))
        options = random.choice([{}, {"reason": "returned"}, {"happened": False}])
        return undo(random.choice(seqs), **options)

    for _ in range(60):
        if seq := depot.run(*[draw() for _ in range(random.choice([1, 1, 2]))]):
            seqs.append(seq)
        assert depot.model.state.shortfall(("MUG", "truck")) == 0
