"""The stored index of inherited references stays complete through all that happens to a store."""

import sqlite3
from contextlib import closing
from random import Random

import pytest
from support.inventory.history_kit import IMPOSSIBLE, History, count, receive, reverse, sell

from distinv import InventoryStore, calls
from distinv.api import query_builders
from distinv.errors import StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.ledger import inheritance_index, ledger_references
from distinv.inventory.protocol.outcomes import Accepted
from distinv.runtime.maintenance.rewind import rewind


def seqs_of(history, reference="PO"):
    return [entry.seq for entry in history.read(query_builders.ledger(reference=reference))]


def missing_from(owner):
    return owner.machine._tables.ledger.inheritance_missing_from


def rows(history):
    history.machine.flush()
    return list(history.machine._database.ledger_references.scan())


def undo_chain(history, undos=3):
    seqs = [history.run(receive(4, reference="PO"))]
    for _ in range(undos):
        seqs.append(history.run(reverse(seqs[-1])))
    history.machine.flush()
    return seqs


def restart(history, *damage):
    history.machine.abandon()
    with closing(sqlite3.connect(history.machine.path)) as database, database:
        for statement in damage:
            assert database.execute(statement).rowcount
    history.machine = StateMachine(history.machine.path)


@pytest.fixture
def history(tmp_path, request):
    history = History(getattr(request, "param", 5), tmp_path / "store")
    yield history
    history.machine.abandon()


def test_page_needs_no_search_even_for_an_unwritten_undo(history, monkeypatch):
    seqs = undo_chain(history)
    history.rejection(reverse(seqs[-1]), IMPOSSIBLE)
    seqs.append(history.run(reverse(seqs[-1])))
    monkeypatch.delattr(ledger_references, "_reversers")
    assert seqs_of(history) == seqs
    assert len(rows(history)) == 2 * 4


@pytest.mark.parametrize("history", [2, 3, 4], indirect=True)
def test_backfill_survives_crashes_and_leaves_the_digest_alone(history, monkeypatch):
    monkeypatch.setattr(inheritance_index, "STEP_COST", 1)
    seqs = undo_chain(history)
    assert missing_from(history) == 0
    history.configure(5)
    seqs += undo_chain(history)
    digest = history.machine.state_digest()
    assert missing_from(history) < seqs[-1]
    for _ in range(seqs[-1]):
        history.machine.scrub()
        restart(history)
        assert seqs_of(history) == seqs
    assert missing_from(history) is None
    assert history.machine.state_digest() == digest
    assert history.machine.problems() == []


@pytest.mark.parametrize("history", [4], indirect=True)
def test_small_standalone_store_is_indexed_by_its_first_command(history):
    undo_chain(history)
    history.machine.close()
    with InventoryStore(history.machine.path) as store:
        store.put_item("JUG")
        assert missing_from(store) is None


def test_return_from_a_batch_of_orders_has_one_entry(history):
    skus = history.put_items(5)
    history.run(calls.receive(dict.fromkeys(skus, 1)))
    batch = history.run(*[calls.purchase({sku: 1}, reference=sku) for sku in skus])
    returned = history.run(calls.reverse(batch, {skus[2]: 1}))
    assert len(rows(history)) == 2
    assert seqs_of(history, skus[2]) == [batch, returned]


def test_undo_of_orders_that_share_an_item_is_indexed_without_tracing(history, monkeypatch):
    skus = history.put_items(2)
    history.run(calls.receive(dict.fromkeys(skus, 2)))
    orders = zip([*skus, skus[1]], "ABC")
    batch = history.run(*[calls.purchase({sku: 1}, reference=number) for sku, number in orders])
    monkeypatch.delattr(inheritance_index, "ReversalTracer")
    undo = history.run(reverse(batch))
    assert seqs_of(history, "A") == [batch, undo]


@pytest.mark.slow
def test_archiving_removes_entries_after_their_original(history):
    seqs = undo_chain(history)
    for reversals_left, seq in zip([3, 2, 1, 0], seqs):
        history.run(history.archiving(seq))
        history.run(receive(1))
        assert len(rows(history)) == 2 * reversals_left
        assert seqs_of(history) == []
        assert history.machine.problems() == []


@pytest.mark.slow
@pytest.mark.parametrize("row", [0, 1])
def test_verification_notices_a_row_that_was_never_written(history, row):
    _, undo = undo_chain(history, 1)
    history.machine._database.ledger_references.delete(rows(history)[row])
    problem = f"seq {undo} is missing from the index of inherited references"
    assert history.machine.problems() == [problem]


def test_damaged_index_fails_a_page_but_no_undo(history):
    seqs = undo_chain(history)
    restart(history, f"UPDATE ledger_references SET checksum = 1 WHERE seq = {seqs[-1]}")
    with pytest.raises(StoreDamaged):
        seqs_of(history)
    restart(history)
    seqs.append(history.run(reverse(seqs[-1])))
    history.machine.flush()
    assert history.machine.damage
    restart(history)
    assert missing_from(history) == seqs[-1]
    assert seqs_of(history) == seqs


@pytest.mark.slow
def test_salvaged_store_indexes_its_reversals_again(history):
    seqs = undo_chain(history)
    before = rows(history)
    history.salvage(f"DELETE FROM ledger_references WHERE seq = {seqs[1]}")
    assert seqs_of(history) == seqs
    history.run(receive(1))
    assert rows(history) == before


@pytest.mark.slow
@pytest.mark.parametrize(
    ("unit", "lost_rows", "is_reversible"),
    [
        ("each", "TRUE", True),
        ("box", "reference < x'0001'", True),
        ("box", "reference BETWEEN x'0001' AND x'0002'", True),
        ("box", "reference > x'0002'", False),
    ],
)
def test_lost_index_rows_and_a_gap_prevent_no_reversal(history, unit, lost_rows, is_reversible):
    history.run(calls.put_item("JAR"))
    lost = history.run(calls.put_item("JAR", name="Jar", unit=unit))
    seqs = undo_chain(history)
    history.salvage(
        f"DELETE FROM ledger WHERE seq = {lost}", f"DELETE FROM ledger_references WHERE {lost_rows}"
    )
    assert seqs_of(history) == seqs
    assert isinstance(history.attempt(reverse(seqs[-1])), Accepted) == is_reversible
    assert history.machine.problems() == []


@pytest.mark.slow
@pytest.mark.parametrize("history", [4], indirect=True)
def test_standalone_command_takes_one_step_of_the_backfill(history, monkeypatch):
    monkeypatch.setattr(inheritance_index, "STEP_COST", 10)
    undo_chain(history, 9)
    history.machine.close()
    with InventoryStore(history.machine.path) as store:
        store.put_item("JUG")
        before = missing_from(store)
        store.put_item("JAR")
        assert missing_from(store) == before + 1


@pytest.mark.slow
@pytest.mark.parametrize("steps", [8, 20])
def test_rewinding_cuts_the_index_and_its_backfill(history, monkeypatch, steps):
    monkeypatch.setattr(inheritance_index, "STEP_COST", 1)
    seqs = undo_chain(history, 9)
    for _ in range(steps):
        history.machine.scrub()
    history.machine.close()
    rewind(history.machine.path, seqs[2])
    restart(history)
    assert len(rows(history)) == 2
    assert history.machine.problems() == []


@pytest.mark.parametrize("seed", range(6))
def test_random_histories_list_every_reversal(seed):
    random = Random(seed)
    history = History(3 + seed % 3)
    seqs = [history.run(receive(500), receive(500, location="back"))]

    def draw():
        options = {"reference": random.choice([*"ABCD", None])}
        options["location"] = random.choice(["main", "back"])
        earlier = history.moment(-random.randrange(10**10))
        movements = [sell(3, **options), receive(3, earlier, **options), count(500, **options)]
        seq = random.choice(seqs[-4:])
        return random.choice([*movements, reverse(seq), reverse(seq), reverse(seq, 1)])

    for turn in range(120):
        outcome = history.attempt(*[draw() for _ in range(random.choice([1, 1, 2, 3]))])
        if isinstance(outcome, Accepted):
            seqs.append(outcome.seq)
        if turn == 60:
            history.configure(5)
        if random.random() < 0.3:
            history.machine.flush()
    assert missing_from(history) is None
    entries = history.read(query_builders.ledger(limit=1_000))
    for reference in "ABCD":
        page = history.read(query_builders.ledger(reference=reference, limit=1_000))
        assert list(page) == [entry for entry in entries if entry.reference == reference]
    assert history.machine.problems() == []
