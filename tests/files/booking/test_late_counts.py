"""A count that is entered after an import asks whether it includes the imported goods."""

import subprocess
import sys
from functools import partial
from unittest.mock import patch

import pytest
from support.dated_shop import hour
from support.files.waiting_shop import WOO, WaitingShop, woo

from distinv import (
    AnswerNeeded,
    InvalidRequest,
    OutcomeUnknown,
    Rejected,
    StaleVersion,
    Unavailable,
    calls,
)
from distinv.api.arguments import time_us_of
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.history import commands
from distinv.credentials import make_claims
from distinv.methods import late_counts
from distinv.testing import MemoryCluster

BEFORE = 0
AFTER = 1


@pytest.fixture
def shop(tmp_path):
    with WaitingShop(tmp_path) as opened:
        yield opened
        assert opened.machine.problems() == []


@pytest.fixture
def delivery(shop):
    """An undated note for 5 mugs and 5 cups, imported at 15:00. The clock then shows 20:00."""
    note = shop.write("sku,quantity", "MUG,5", "CUP,5")
    report = shop.at(15).import_file(note, kind="receive")
    shop.at(20)
    return report


def single_count(shop):
    def send(**options):
        return shop.set_on_hand("MUG", 25, force=True, occurred_at=hour(12), **options)

    return send


def stocktake(shop):
    count = shop.open_count()
    shop.record_count(count, {"MUG": 25}, occurred_at=hour(12))
    return lambda **options: shop.apply_count(count, **options)


def stocktake_of_two(shop):
    shop.put_item("BAG")
    count = shop.open_count()
    shop.record_count(count, {"MUG": 25, "BAG": 1}, occurred_at=hour(12))
    return lambda **options: shop.apply_count(count, **options)


def question_of(send):
    with pytest.raises(AnswerNeeded) as asked:
        send()
    (question,) = asked.value.questions
    return question


def answered(send, side=BEFORE, **options):
    return send(**question_of(send).answers[side].options, **options)


@pytest.mark.parametrize("form", [single_count, stocktake])
@pytest.mark.parametrize(("side", "mugs"), [(BEFORE, 25), (AFTER, 30)])
def test_late_count_books_by_its_answer(shop, delivery, form, side, mugs):
    send = form(shop)
    seq = shop.seq
    question = question_of(send)
    assert (question.kind, question.skus, shop.seq) == ("count_included", ("MUG",), seq)
    answered(send, side)
    assert shop.mugs == mugs
    shop.undo_import(delivery.import_id)
    assert shop.mugs == 25


@pytest.mark.parametrize("form", [single_count, stocktake, stocktake_of_two])
def test_retry_of_a_late_count_is_replayed_without_a_question(shop, delivery, form):
    send = form(shop)
    first = answered(send, AFTER, idempotency_key="noon")
    shop.reverse(first)
    assert send(idempotency_key="noon").seq == first.seq


@pytest.mark.parametrize("file_name", ["tuesday.csv", ""])
def test_question_of_a_late_count_names_the_file_or_else_the_import(shop, file_name):
    note = shop.write("sku,quantity", "MUG,5")
    report = shop.at(15).import_file(note, kind="receive", file_name=file_name)
    question = question_of(single_count(shop.at(20)))
    assert question.text.startswith(f"the goods from '{file_name or report.import_id}' ('MUG')")


def test_goods_can_arrive_between_the_lines_of_a_stocktake(shop, delivery):
    count = shop.open_count()
    shop.record_count(count, {"MUG": 20}, occurred_at=hour(9))
    shop.record_count(count, {"CUP": 25}, occurred_at=hour(14))
    _, after, between = question_of(lambda: shop.apply_count(count)).answers
    assert "14:00" in after.label
    shop.apply_count(count, **between.options)
    assert (shop.mugs, shop.level("CUP").on_hand) == (25, 25)


@pytest.mark.parametrize(("side", "mugs"), [(BEFORE, 25), (AFTER, 30)])
def test_answer_for_an_imported_sheet_is_not_asked_for_again(shop, delivery, side, mugs):
    count = shop.open_count()
    sheet = shop.write("sku,counted,occurred_at", f"MUG,25,{hour(12).isoformat()}")
    answered(partial(shop.import_file, sheet, kind="count", count=count), side)
    shop.record_count(count, {"CUP": 25}, occurred_at=hour(12))
    apply = partial(shop.apply_count, count)
    assert question_of(apply).skus == ("CUP",)
    answered(apply)
    assert (shop.mugs, shop.level("CUP").on_hand) == (mugs, 25)


@pytest.fixture
def two_shelves(shop):
    """10 mugs are counted at 18:00, and 8 at noon of the next day, which has a sale of 2."""
    count = shop.at(18).open_count()
    shop.record_count(count, {"MUG": 10})
    shop.at(36).record_count(count, {"MUG": 8}, add=True)
    sales = shop.write("reference,sku,quantity,date", f"1,MUG,2,{hour(36).date()}")
    shop.at(44).import_file(sales, kind="orders")
    return partial(shop.apply_count, count)


@pytest.mark.parametrize(("side", "mugs"), [("uncounted", 18), ("counted", 16)])
def test_sale_before_the_last_part_makes_a_line_uncertain(shop, two_shelves, side, mugs):
    with pytest.raises(Rejected) as rejected:
        answered(two_shelves)
    assert rejected.value.reason == "count_uncertain"
    two_shelves(sides={"MUG": side})
    assert shop.mugs == mugs


def test_sale_after_the_last_part_is_subtracted_from_a_line(shop, two_shelves):
    answered(two_shelves, AFTER)
    assert shop.mugs == 16


def test_counting_again_needs_no_answer(shop, delivery):
    count = shop.open_count()
    shop.record_count(count, {"MUG": 22}, occurred_at=hour(12))
    shop.record_count(count, {"MUG": 25})
    shop.apply_count(count)
    assert shop.mugs == 25


def test_late_count_with_if_version_succeeds_with_the_new_version(shop, delivery):
    def send(**options):
        version = shop.level("MUG").version
        shop.set_on_hand("MUG", 25, if_version=version, occurred_at=hour(12), **options)

    with pytest.raises(StaleVersion):
        answered(send)
    send()
    assert shop.mugs == 25


def test_late_count_without_the_right_to_read_is_not_asked(shop, delivery):
    backend_of(shop).claims = make_claims("scanner", ["count"])
    single_count(shop)()
    assert shop.mugs == 30


def test_apply_count_decodes_only_the_commands_with_a_span(shop, delivery):
    for _ in range(10):
        shop.ship({"MUG": 1})
    counted_us = dict.fromkeys([("MUG", "main"), ("BAG", "main")], time_us_of(hour(12)))
    with patch.object(commands, "_effects", side_effect=commands._effects) as decode:
        skus = run_now(late_counts._skus_with_spans(backend_of(shop), counted_us))
    assert skus == {"MUG"}
    assert decode.call_count == 1


def combined_counts(shop, counted_at):
    """Return the operations of each way to count the mugs inside `execute`."""
    count = shop.open_count()
    record = calls.record_count(count, {"MUG": 25}, occurred_at=counted_at)
    single = calls.set_on_hand("MUG", 25, force=True, occurred_at=counted_at)
    return record, calls.apply_count(count), single


def test_execute_refuses_a_count_that_may_include_imported_goods(shop, delivery):
    record, apply, single = combined_counts(shop, hour(12))
    undated = calls.set_on_hand("MUG", 25, force=True)
    refused = partial(pytest.raises, InvalidRequest, match="on its own.*'MUG'")
    with refused():
        shop.execute([calls.ship({"CUP": 1}), single])
    with refused():
        shop.execute([undated], occurred_at=hour(12))
    with refused():
        shop.execute([record, apply])
    shop.execute([record])
    with refused():
        shop.execute([apply])
    assert (shop.mugs, shop.level("CUP").on_hand) == (25, 25)


@pytest.mark.parametrize("counted_at", [None, hour(16)])
def test_execute_books_a_count_that_follows_the_imported_goods(shop, delivery, counted_at):
    record, apply, single = combined_counts(shop, counted_at)
    shop.execute([record, apply])
    shop.execute([single])
    assert shop.mugs == 25


def test_retry_of_a_combined_count_is_replayed_without_a_refusal(shop):
    count = [calls.set_on_hand("MUG", 20, force=True, occurred_at=hour(12))]
    first = shop.at(13).execute(count, idempotency_key="noon")
    shop.reverse(first)
    shop.at(15).import_file(shop.write("sku,quantity", "MUG,5"), kind="receive")
    assert shop.execute(count, idempotency_key="noon").seq == first.seq


def test_execute_refuses_moved():
    with pytest.raises(InvalidRequest, match="does not take moved"):
        calls.execute([calls.apply_count(1, moved={"name": "partly"})])


def test_moved_must_be_a_mapping_of_strings():
    with pytest.raises(InvalidRequest, match="mapping of strings"):
        calls.apply_count(1, moved=["before"])


def test_each_query_of_a_late_count_has_its_timeout(shop, delivery, monkeypatch):
    send = stocktake(shop)
    backend = backend_of(shop)
    query = backend.query
    timeouts = set()

    async def watched(prepared):
        timeouts.add(prepared.options.get("timeout"))
        return await query(prepared)

    monkeypatch.setattr(backend, "query", watched)
    question_of(lambda: send(timeout=3))
    assert timeouts == {3}


def test_unknown_outcome_of_a_rebooking_is_not_that_of_the_count(shop, delivery, monkeypatch):
    async def lost(call, timeout):
        raise OutcomeUnknown(idempotency_key=call.idempotency_key)

    monkeypatch.setattr(backend_of(shop), "send", lost)
    with pytest.raises(Unavailable):
        answered(single_count(shop))


@pytest.mark.anyio
async def test_failed_check_of_a_retry_keeps_its_outcome_unknown(monkeypatch):
    async def unanswered(prepared):
        raise Unavailable

    async with MemoryCluster(1) as cluster, cluster.client() as client:
        backend = backend_of(client)
        backend.attempts.doubt("sent before")
        monkeypatch.setattr(backend, "query", unanswered)
        with pytest.raises(Unavailable):
            await client.apply_count(1, idempotency_key="new")
        with pytest.raises(OutcomeUnknown):
            await client.apply_count(1, idempotency_key="sent before")


@pytest.mark.slow
def test_count_without_imports_does_not_load_the_importer():
    program = """
import datetime, sys, distinv
store = distinv.InventoryStore()
store.put_item("MUG")
earlier = datetime.datetime.now(datetime.UTC) - datetime.timedelta(hours=1)
store.reverse(store.set_on_hand("MUG", 5, force=True, occurred_at=earlier))
count = store.open_count()
store.record_count(count, {"MUG": 4})
store.apply_count(count)
assert "distinv.files" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_reverse_refuses_to_correct_a_rebooked_row(shop, delivery):
    seq = shop.seq
    answered(single_count(shop))
    for lines in None, {"MUG": 2}:
        with pytest.raises(InvalidRequest, match="undo_import"):
            shop.reverse(seq, lines)
    shop.reverse(seq, {"CUP": 5})
    shop.reverse(seq, {"MUG": 2}, reason="returned")
    assert (shop.mugs, shop.level("CUP").on_hand) == (23, 20)


def test_execute_refuses_to_correct_a_rebooked_row(shop, delivery):
    seq = shop.seq
    answered(single_count(shop))
    with pytest.raises(InvalidRequest, match="undo_import"):
        shop.execute([calls.reverse(seq, {"CUP": 5}), calls.reverse(seq, {"MUG": 5})])
    shop.execute([calls.reverse(seq, {"CUP": 5})])
    assert (shop.mugs, shop.level("CUP").on_hand) == (25, 20)


def test_reverse_corrects_a_row_that_stays_after_the_count(shop, delivery):
    seq = shop.seq
    answered(single_count(shop), AFTER)
    shop.reverse(seq)
    assert shop.mugs == 25


def report_warnings(shop, tmp_path, **period):
    return shop.export(tmp_path / "report.csv", what="report", dated_by="event", **period).warnings


def test_report_warns_about_the_units_that_may_precede_its_period(shop, tmp_path):
    lines = WOO, woo("completed"), woo("completed", number=2)
    shop.at(20).load(WOO, woo("processing"), woo("processing", number=2))
    imported = shop.at(30).load(*lines)
    for period in {"since": hour(24)}, {"until": hour(24)}:
        (warning,) = report_warnings(shop, tmp_path, **period)
        assert warning.startswith("6 sold units")
        assert 'times={"Created at": "use"}' in warning
    assert report_warnings(shop, tmp_path, since=hour(0)) == ()

    shop.undo_import(imported.import_id)
    shop.load(*lines, times={"Order Date": "use"})
    assert report_warnings(shop, tmp_path, since=hour(24)) == ()


@pytest.mark.parametrize(("is_seen_waiting", "left"), [(False, 8), (True, 14)])
def test_times_dates_an_order_but_not_before_it_was_seen_waiting(shop, is_seen_waiting, left):
    times = {"Order Date": "use"}
    later_order = woo("processing", number=2, ordered=14)
    if is_seen_waiting:
        shop.at(15).load(WOO, woo("processing"), later_order, times=times)
    shop.at(30).load(WOO, woo("completed"), later_order, times=times)
    (sale,) = [entry for entry in shop.iter_ledger(sku="MUG") if entry.delta < 0]
    assert sale.occurred_at == hour(left)
