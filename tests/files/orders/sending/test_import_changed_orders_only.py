"""Unattended imports of only the changed orders, in which one order's question stops no other."""

import pytest
from support.files.waiting_shop import PLAIN, WOO, WaitingShop, stamp, woo

from distinv import AnswerNeeded

UNCHANGED = {"missing_orders": "unchanged"}
RETURNS = "reference,sku,quantity,returned_quantity,occurred_at"


@pytest.fixture
def shop(tmp_path):
    with WaitingShop(tmp_path) as shop:
        yield shop.at(9)


def skipping(shop, *lines, **options):
    return shop.import_file(shop.write(*lines), kind="orders", on_error="skip", **options)


# --- missing_orders="unchanged" ---------------------------------------------------------------


@pytest.mark.parametrize("at", [12, 24 * 20])
def test_absent_order_stays_reserved_after_a_count(shop, at):
    shop.load(WOO, woo("processing"))
    shop.at(10).count(MUG=19)
    for _ in range(2):
        shop.at(at).load(WOO, woo("processing", number=2, ordered=11), **UNCHANGED)
        assert shop.stock() == (19, 6)
    # The file has not shown that order 1 was still waiting at the count.
    (question,) = shop.questions(WOO, woo("completed"), **UNCHANGED)
    assert (question.kind, question.subject) == ("left_before_count", "1")


def test_file_of_changes_is_not_taken_for_an_old_export(shop):
    shop.load(WOO, woo("completed"), woo("processing", number=2, ordered=8.5))
    (question,) = shop.at(10).questions(WOO, woo("processing"), **UNCHANGED)
    assert question.kind == "on_shelf"


def test_file_of_changes_does_not_date_a_listed_return(shop):
    heading = f"{WOO},returned_quantity"
    options = {"returns": "listed", **UNCHANGED}
    shop.load(heading, woo("completed") + ",", **options)
    shop.at(10).count(MUG=18)
    shop.at(12).load(heading, woo("processing", number=2, ordered=11) + ",", **options)
    (error,) = skipping(shop.at(13), heading, woo("completed") + ",1", **options).errors
    assert error.question.subject == "return:1"
    assert shop.stock() == (18, 3)


# --- on_error="skip" --------------------------------------------------------------------------


@pytest.mark.parametrize(("side", "mugs"), [(0, 17), (1, 14)])
def test_question_about_a_count_rejects_only_its_order(shop, side, mugs):
    cup = f"1,{{}},{stamp(8)},CUP,1".format
    shop.load(WOO, woo("processing"), cup("processing"))
    shop.at(10).count(MUG=20)
    lines = WOO, woo("completed"), cup("completed"), woo("completed", number=2, ordered=11)

    preview = skipping(shop.at(12), *lines, dry_run=True)
    assert [(each.sku, each.after) for each in preview.largest_changes] == [("MUG", 17)]
    for _ in range(2):
        report = skipping(shop, *lines)
        (question,) = report.questions
        assert (question.kind, question.subject) == ("left_before_count", "1")
        assert [(each.line, each.question) for each in report.errors] == [
            (2, question),
            (3, question),
        ]
        assert report.applied + report.replayed == 1
        assert (shop.stock(), shop.stock("CUP")) == ((17, 3), (20, 1))

    for _ in range(2):
        shop.at(13).load(*lines, on_error="skip", **question.answers[side].options)
        assert (shop.stock(), shop.stock("CUP")) == ((mugs, 0), (19, 0))


@pytest.mark.parametrize(("side", "mugs"), [(0, 18), (1, 19)])
def test_question_about_a_return_rejects_only_its_order(shop, side, mugs):
    shop.load(RETURNS, f"1,MUG,3,,{stamp(8)}", source="web")
    shop.at(10).count(MUG=18)
    lines = RETURNS, f"1,MUG,3,1,{stamp(8)}", f"2,CUP,2,,{stamp(11)}"
    (error,) = skipping(shop.at(12), *lines, source="web").errors
    assert error.question.subject == "return:web/1"
    assert (shop.mugs, shop.stock("CUP")) == (18, (18, 0))
    shop.load(*lines, source="web", **error.question.answers[side].options)
    assert (shop.mugs, shop.stock("CUP")) == (mugs, (18, 0))


def test_question_about_an_order_still_stops_an_import_without_skip(shop):
    shop.load(WOO, woo("processing"))
    shop.at(10).count(MUG=20)
    with pytest.raises(AnswerNeeded):
        shop.at(12).import_file(shop.write(WOO, woo("completed")), kind="orders")


@pytest.mark.parametrize(
    ("lines", "options"),
    [
        # The order that waits is absent.
        ((WOO, woo("processing", number=2, ordered=11)), {}),
        # The question is about a day.
        (("reference,sku,quantity,Date", "2,MUG,1,2026-03-02", "3,CUP,1,2026-03-02"), {}),
        # Booking the other orders would move the start of these spans past the count.
        ((PLAIN, "1,MUG,3,processing", "2,MUG,1,completed"), UNCHANGED),
        ((RETURNS, f"9,MUG,2,1,{stamp(7)}"), {"returns": "listed", "source": "till"}),
    ],
)
def test_question_about_the_file_still_raises(shop, lines, options):
    shop.load(RETURNS, f"9,MUG,2,,{stamp(7)}", source="till")
    shop.load(WOO, woo("processing"))
    shop.at(10).count(MUG=18)
    seq = shop.seq
    with pytest.raises(AnswerNeeded):
        skipping(shop.at(12), *lines, **options)
    assert shop.seq == seq
