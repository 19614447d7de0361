"""The reversal of a count skips ordinary movements, and has the result of the full walk."""

from contextlib import closing
from random import Random

import pytest
from support.inventory.history_kit import (
    HOUR_US,
    IMPOSSIBLE,
    History,
    count,
    overwrite,
    receive,
    reverse,
    sell,
)
from support.sweeps import sweep

from distinv import calls
from distinv.config import SECOND, Limits
from distinv.inventory.apply import count_search, landmarks, timeline
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.ledger import landmark_index, ledger_index, ledger_table
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.rejections import Reason


@pytest.fixture
def small_budget(monkeypatch):
    """Leave too little of the budget for a walk through one call of `trade`."""
    monkeypatch.setattr(timeline, "BUDGET", 700)


def trade(shop):
    """Book movements, returns and corrections that add up to nothing."""
    for _ in range(15):
        shop.run(receive(1, shop.moment()))
        shop.run(sell(1))
        shop.run(reverse(shop.run(sell(1))))
        shop.run(reverse(shop.run(sell(1)), reason="returned"))


def restart(shop):
    shop.machine.close()
    shop.machine = StateMachine(shop.machine.path)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [3, 4, 5])
@pytest.mark.parametrize("is_stocktake", [False, True])
def test_count_is_reversed_after_a_long_history(small_budget, protocol, is_stocktake):
    shop = History(protocol)
    before_count = shop.moment()
    mistake = shop.run(calls.apply_count(shop.stocktake(5)) if is_stocktake else count(5))
    trade(shop)
    shop.run(sell(2, before_count))
    shop.configure(5)
    trade(shop)
    undo = shop.run(reverse(mistake))
    assert shop.mugs() == 8
    shop.run(reverse(undo))
    assert shop.mugs() == 5


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [3, 4, 5])
def test_counts_are_reversed_one_after_the_other(small_budget, protocol):
    shop = History(protocol)
    mistakes = []
    for units in (9, 8, 7):
        trade(shop)
        mistakes.append(shop.run(count(units)))
    shop.configure(5)
    for units in (8, 9, 10):
        shop.run(reverse(mistakes.pop()))
        assert shop.mugs() == units


def test_protocol_4_still_rejects_the_reversal(small_budget):
    shop = History(4)
    mistake = shop.run(count(5))
    trade(shop)
    assert shop.rejection(reverse(mistake)) == Reason.HISTORY_TOO_LONG


def test_reversal_reads_no_sale_even_after_a_restart(tmp_path, monkeypatch):
    shop = History(5, tmp_path / "store")
    mistake = shop.run(calls.apply_count(shop.stocktake(9, CUP=0)))
    for _ in range(5):
        shop.run(sell(1))
    restart(shop)
    seqs = set()
    read = ledger_table.LedgerTable.record

    def note_and_read(ledger, seq, *arguments):
        seqs.add(seq)
        return read(ledger, seq, *arguments)

    monkeypatch.setattr(ledger_table.LedgerTable, "record", note_and_read)
    monkeypatch.delattr(landmark_index.LandmarkScan, "_step")
    with closing(shop.machine):
        shop.run(reverse(mistake))
        assert (seqs, shop.mugs()) == ({mistake}, 5)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [4, 5])
def test_verify_expects_landmarks_in_the_index_only_from_the_upgrade_on(
    tmp_path, monkeypatch, protocol
):
    shop = History(protocol, tmp_path / "store")
    with monkeypatch.context() as patch:
        patch.setattr(ledger_table, "new_landmark_texts", lambda _: [])
        patch.setattr(ledger_index, "landmark_texts", lambda _: [])
        shop.run(count(5))
        restart(shop)
    with closing(shop.machine):
        shop.configure(5)
        assert bool(shop.machine.problems()) == (protocol == 5)


def test_skip_is_discarded_if_protocol_3_had_forgotten_the_count_that_contains_a_sale():
    shop = History(3)
    before_counts = shop.moment()
    _, first, second, third = [shop.run(count(units)) for units in (9, 8, 7, 6)]
    shop.run(reverse(third))
    shop.run(reverse(second))
    shop.run(sell(1, before_counts))
    shop.configure(5)
    shop.run(reverse(first))
    assert shop.mugs() == 9


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [4, 5])
def test_discarded_skips_leave_the_whole_budget_to_the_full_walk(monkeypatch, protocol):
    shop = History(4)
    before_count = shop.moment()
    mistake = shop.run(count(5))
    for _ in range(40):
        shop.run(receive(1, before_count))
    shop.configure(protocol)
    monkeypatch.setattr(count_search.Search, "are_skips_after", lambda *_: protocol == 4)
    monkeypatch.setattr(timeline, "BUDGET", 750)  # This is just enough for one walk.
    shop.run(reverse(mistake))
    assert shop.mugs() == 50


@pytest.fixture
def scanned_seqs(monkeypatch):
    """The seqs that scans have read, one in each step."""
    seqs = []
    has_landmark_kind = landmark_index._has_landmark_kind

    def note_and_check(seq, body):
        seqs.append(seq)
        return has_landmark_kind(seq, body)

    monkeypatch.setattr(landmark_index, "_has_landmark_kind", note_and_check)
    monkeypatch.setattr(landmark_index, "SCANNED_ROWS", 1)
    monkeypatch.setattr(landmarks, "SCANNED_ROWS", 1)
    return seqs


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [3, 4])
@pytest.mark.parametrize(("limit", "scanned"), [(1_000, 91), (20, 20)])
def test_scan_ends_at_the_count_or_its_limit(monkeypatch, scanned_seqs, protocol, limit, scanned):
    monkeypatch.setattr(landmarks, "UNINDEXED_MAX", limit)
    shop = History(protocol)
    trade(shop)
    mistake = shop.run(count(5))
    trade(shop)
    shop.configure(5)
    shop.run(reverse(mistake))
    assert (shop.mugs(), len(scanned_seqs)) == (10, scanned)


@pytest.mark.slow
@pytest.mark.parametrize("limit", [90, 91])
def test_restarts_do_not_move_the_limit_of_the_scan(tmp_path, monkeypatch, small_budget, limit):
    monkeypatch.setattr(landmarks, "UNINDEXED_MAX", limit)
    shop = History(4, tmp_path / "store")
    mistake = shop.run(count(5))
    trade(shop)
    shop.configure(5)
    for _ in range(2):
        restart(shop)
        shop.run(sell(1))
    with closing(shop.machine), closing(StateMachine()) as replica:
        assert isinstance(shop.attempt(reverse(mistake)), Accepted) == (limit == 91)
        shop.replay(replica)
        assert replica.state_digest() == shop.machine.state_digest()


class RandomHistory(History):
    """Counts, movements and reversals at two levels, often back-dated or at the same instant."""

    def __init__(self, seed, protocol):
        super().__init__(protocol)
        self.random = Random(seed)
        self.seqs = [self.run(calls.receive({"MUG": 500, "CUP": 500}))]
        self.count_seqs = list(self.seqs)
        self.stocktake_id = self.open_stocktake()

    def draw(self):
        choice = self.random.choice
        sku = choice(["MUG", "MUG", "CUP"])
        units = self.random.randrange(400, 600)
        at = choice([None, self.moment(-choice([0, 100, 400, 4_000, 40_000]) * SECOND)])
        reason = choice([None, None, None, "returned", "correction", "too small"])
        late = choice(["auto"] * 9 + ["apply"])
        weighted = [
            (12, calls.purchase({sku: 2}, occurred_at=at, late=late)),
            (6, calls.receive({"MUG": 2, "CUP": 3}, occurred_at=at)),
            (2, calls.transfer({sku: 1}, source="main", destination="back", occurred_at=at)),
            (3, count(units, at, sku)),
            (0.3, overwrite(units, sku)),
            (2, calls.record_count(self.stocktake_id, {"MUG": units, sku: units}, occurred_at=at)),
            (2, calls.apply_count(self.stocktake_id)),
            (8, reverse(choice(self.seqs[-15:]), choice([None, None, 1]), reason=reason)),
            (12, reverse(choice(self.count_seqs[-5:]), reason=reason)),
            (1, IMPOSSIBLE),
        ]
        weights, steps = zip(*weighted)
        return self.random.choices(steps, weights)[0]

    def step(self):
        steps = [self.draw() for _ in range(self.random.choice([1, 1, 1, 2]))]
        result = self.attempt(*steps, after_us=self.random.choice([0, 60 * SECOND, HOUR_US]))
        if not isinstance(result, Accepted):
            return
        self.seqs.append(result.seq)
        kinds = {step.operations[0].kind.name for step in steps}
        if kinds & {"SET_ON_HAND", "APPLY_COUNT"}:
            self.count_seqs.append(result.seq)
        if "APPLY_COUNT" in kinds:
            self.stocktake_id = self.open_stocktake()


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(12), default=3))
def test_skips_give_the_results_of_the_full_walk_on_every_replica(seed, monkeypatch):
    monkeypatch.setattr(landmark_index, "SCANNED_ROWS", 3)
    monkeypatch.setattr(landmarks, "UNINDEXED_MAX", 20 if seed % 3 == 2 else 1_000)
    shop = RandomHistory(seed, protocol=3)
    for protocol in (3, 4, 5):
        shop.configure(protocol)
        for _ in range(shop.random.choice([0, 30, 70])):
            shop.step()
    for seq in shop.random.sample(shop.count_seqs, len(shop.count_seqs)):
        shop.attempt(reverse(seq))
        shop.step()
    tiny = Limits(levels_cached=2, ledger_block_rows=3, store_ahead_rows=2, index_step_rows=2)
    with closing(StateMachine(limits=tiny)) as replica, closing(StateMachine()) as walker:
        results = shop.replay(replica)
        monkeypatch.setattr(count_search.Search, "_can_skip", lambda _: False)
        assert shop.replay(walker) == results
        assert walker.state_digest() == replica.state_digest() == shop.machine.state_digest()


def test_reversal_that_needs_an_archived_count_is_rejected_as_in_the_full_walk():
    shop = History(3)
    oldest = shop.run(count(9))
    first, second = shop.run(count(8)), shop.run(count(7))
    shop.configure(5)
    shop.run(sell(1))
    shop.run(reverse(second))
    shop.run(shop.archiving(oldest))
    assert shop.rejection(reverse(first)) == Reason.HISTORY_MISSING
