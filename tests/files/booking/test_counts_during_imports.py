"""A count that is made while an import sends its rows includes their goods."""

import pytest
from support.dated_shop import hour
from support.files.waiting_shop import WaitingShop

from distinv import AnswerNeeded, ImportRejected, InvalidRequest, PermissionDenied, Unavailable
from distinv.files.booking import time_checks
from distinv.files.booking.jobs import batching

SECOND = 1 / 3_600
FILES = {
    "receive": (["sku,quantity", "CUP,1", "MUG,5"], 25),
    "adjust": (["sku,delta", "CUP,1", "MUG,-5"], 15),
    "orders": (["reference,sku,quantity", "1,MUG,2", "2,MUG,3"], 15),
}
"""The lines of each kind of import, and the mugs that are on the shelf after them."""


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.setattr(batching, "BATCH_ROWS", 1)
    with WaitingShop(tmp_path) as opened:
        yield opened.at(15)
        assert opened.machine.problems() == []


@pytest.fixture
def import_with(shop, monkeypatch):
    """Import lines, and call `count` after the last question and before the first command."""
    before_sending = time_checks.TimeChecks.before_sending

    def run(count, lines, kind="receive", pause=SECOND, **options):
        async def count_first(checks):
            await before_sending(checks)
            shop.at(15 + SECOND)
            count()
            shop.at(15 + SECOND + pause)

        monkeypatch.setattr(time_checks.TimeChecks, "before_sending", count_first)
        return shop.import_file(shop.write(*lines), kind=kind, **options)

    return run


def remarks(report):
    return [note for note in report.notes if "to count again" in note]


@pytest.mark.parametrize("kind", FILES)
@pytest.mark.parametrize("options", [{}, {"occurred_at": "now"}, {"happened": True}])
def test_count_during_an_import_includes_its_goods(shop, import_with, kind, options):
    lines, mugs = FILES[kind]
    report = import_with(lambda: shop.count_mugs(mugs), lines, kind, **options)
    assert (shop.mugs, remarks(report)) == (mugs, [])
    shop.at(16).undo_import(report.import_id)
    assert (shop.mugs, shop.level("CUP").on_hand) == (mugs, 20)


@pytest.mark.parametrize(("minutes", "happened"), [(2, True), (10, False), (10, True)])
def test_count_during_an_import_includes_dated_goods_once(shop, import_with, minutes, happened):
    lines, mugs = FILES["receive"]
    moved = hour(15 - minutes / 60)
    import_with(lambda: shop.count_mugs(mugs), lines, occurred_at=moved, happened=happened)
    assert shop.mugs == mugs


def test_count_during_an_import_refuses_goods_under_five_minutes_old(shop, import_with):
    lines, mugs = FILES["receive"]
    with pytest.raises(ImportRejected, match="pass happened=True"):
        import_with(lambda: shop.count_mugs(mugs), lines, occurred_at=hour(15 - 2 / 60))
    assert shop.mugs == mugs


def test_count_at_the_very_time_of_a_row_includes_it(shop, import_with):
    lines, mugs = FILES["receive"]
    import_with(lambda: shop.count_mugs(mugs), lines, pause=0)
    assert shop.mugs == mugs


def test_stocktake_line_during_an_import_includes_its_goods(shop, import_with):
    lines, mugs = FILES["receive"]
    stocktake = shop.open_count()
    import_with(lambda: shop.record_count(stocktake, {"MUG": mugs}), lines)
    shop.at(16).apply_count(stocktake)
    assert shop.mugs == mugs


@pytest.mark.parametrize("pause", [0, SECOND])
def test_count_between_the_rows_of_an_item_includes_them_all(shop, pause):
    def count_after_first_row(done, total):
        if done:
            shop.at(15 + done * SECOND)
        if done == 1:
            shop.count_mugs(27)
            shop.at(15 + SECOND + pause)

    note = shop.write("sku,quantity", "MUG,1", "MUG,2", "MUG,4")
    report = shop.import_file(note, kind="receive", progress=count_after_first_row)
    assert shop.mugs == 27
    shop.at(16).undo_import(report.import_id)
    assert shop.mugs == 27


def test_count_after_an_items_row_needs_no_remark(shop):
    def count_after_first_row(done, total):
        if done == 1:
            shop.count_mugs(25)

    note = shop.write("sku,quantity", "MUG,5", "CUP,1")
    report = shop.import_file(note, kind="receive", progress=count_after_first_row)
    assert (shop.mugs, remarks(report)) == (25, [])


def test_reverse_refuses_a_row_without_a_span_that_a_count_has_included(shop, import_with):
    lines, mugs = FILES["receive"]
    report = import_with(lambda: shop.count_mugs(mugs), lines, occurred_at="now")
    with pytest.raises(InvalidRequest, match="undo_import"):
        shop.reverse(report.seq)


@pytest.mark.parametrize("cause", ["back-dated", "no right", "outage", "order unknown"])
def test_import_names_the_items_whose_count_it_cannot_settle(
    shop, import_with, monkeypatch, caplog, cause
):
    async def fail(*arguments, **options):
        raise Unavailable if cause == "outage" else PermissionDenied

    def count():
        if cause == "order unknown":
            shop.record_count(shop.open_count(), {"MUG": 25})
            return
        counted_at = hour(12) if cause == "back-dated" else None
        shop.set_on_hand("MUG", 25, force=True, occurred_at=counted_at)
        if cause == "no right":
            monkeypatch.setattr(time_checks.BookedSpans, "rebook", fail)
        if cause == "outage":
            monkeypatch.setattr(time_checks, "rebook_overtaken", fail)

    (remark,) = remarks(import_with(count, FILES["receive"][0], pause=0))
    assert remark == "the items to count again are MUG"
    assert remark in caplog.text


def test_count_during_an_import_of_a_return_calls_for_a_recount(shop, import_with):
    shop.load("reference,sku,quantity,status", "1,MUG,2,completed")
    lines = ["reference,sku,quantity,status,returned_quantity", "1,MUG,2,completed,2"]
    (remark,) = remarks(import_with(lambda: shop.count_mugs(20), lines, "orders"))
    assert remark == "the items to count again are MUG"


def test_late_count_includes_an_item_that_was_booked_in_several_commands(shop):
    note = shop.write("sku,quantity", "MUG,2", "MUG,2", "MUG,1")
    report = shop.import_file(note, kind="receive", progress=lambda done, _: shop.at(15 + done))
    count = {"force": True, "occurred_at": hour(12)}
    with pytest.raises(AnswerNeeded) as asked:
        shop.at(20).set_on_hand("MUG", 25, **count)
    shop.set_on_hand("MUG", 25, **count, **asked.value.questions[0].answers[0].options)
    assert shop.mugs == 25
    shop.undo_import(report.import_id)
    assert shop.mugs == 25
