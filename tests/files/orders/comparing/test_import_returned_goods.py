"""Parcels that are cancelled after they left, and goods that somebody has put back by hand."""

import pytest
from support.dated_shop import DatedShop, hour
from support.files.reports import report_of
from support.files.text_imports import write_lines

from distinv import AnswerNeeded, InvalidRequest

pytestmark = pytest.mark.slow

HEADINGS = "reference,Order date,sku,quantity,returned_quantity,status"
ORDER = f"1,{hour(8):%Y-%m-%d %H:%M}"
COMPLETED = f"{ORDER},MUG,3,,completed"
CANCELLED = f"{ORDER},MUG,3,,cancelled"
RETURNED = f"{ORDER},MUG,3,,returned"
RETURNS = [RETURNED, f"{ORDER},MUG,3,3,completed", f"1-R,{hour(11):%Y-%m-%d %H:%M},MUG,-3,,"]
WAITING = f"2,{hour(10):%Y-%m-%d %H}:30,MUG,1,,processing"
ALWAYS_LISTED = "always in the next file"


@pytest.fixture
def shop():
    with DatedShop() as shop:
        yield shop.at(9)


@pytest.fixture
def load(shop, tmp_path):
    """A function that imports lines. Each question must have exactly one of the given answers."""

    def load(*lines, answers=(), **options):
        path = write_lines(tmp_path, HEADINGS, *lines)
        options.setdefault("times", {"Order date": "use"})
        for words in answers:
            before = shop.mugs
            try:
                (question,) = report_of(shop.import_file, path, kind="orders", **options).questions
            except AnswerNeeded as error:
                (question,) = error.questions
            assert shop.mugs == before
            (chosen,) = [each for each in question.answers if words in each.label]
            options = chosen.added_to(options)
        before = shop.mugs
        preview = shop.import_file(path, kind="orders", dry_run=True, **options)
        report = shop.import_file(path, kind="orders", **options)
        assert (report.errors, report.doubts) == ((), ())
        if len(lines) == 1:
            assert sum(preview.totals.get("main", {}).values()) == shop.mugs - before
        return report

    return load


@pytest.mark.parametrize(("truth", "mugs"), [("as returned", 20), ("not back", 17)])
def test_completed_order_that_is_cancelled_asks_once(shop, load, truth, mugs):
    load(COMPLETED)
    shop.at(12)
    assert load(CANCELLED, answers=[truth]).applied == 1
    for line in CANCELLED, COMPLETED:
        assert load(line).applied == 0
        assert shop.mugs == mugs


@pytest.mark.parametrize(("counted", "side"), [(20, "them before"), (17, "them after")])
def test_parcel_that_came_back_is_placed_on_its_side_of_a_count(shop, load, counted, side):
    load(COMPLETED)
    shop.at(10).count_mugs(counted)
    shop.at(12)
    load(CANCELLED, answers=["as returned", side])
    assert shop.mugs == 20


def test_lost_parcel_needs_no_time(shop, load):
    load(COMPLETED)
    shop.at(10).count_mugs(17)
    shop.at(12)
    load(CANCELLED, answers=["not back"])
    assert shop.mugs == 17


@pytest.mark.parametrize(("counted", "side"), [(20, "them before"), (17, "them after")])
def test_order_that_is_first_seen_as_returned_asks_about_a_count(shop, load, counted, side):
    shop.at(10).count_mugs(counted)
    shop.at(12)
    load(RETURNED, answers=[side], moved={"order:1": f"before {hour(10).isoformat()}"})
    load(RETURNED)
    assert shop.mugs == 20


def test_order_that_was_returned_before_any_count_is_not_asked_about_later(shop, load):
    load(RETURNED)
    shop.at(10).count_mugs(20)
    shop.at(12)
    load(RETURNED)
    assert shop.mugs == 20


@pytest.mark.parametrize("line", RETURNS)
@pytest.mark.parametrize("method", ["receive", "adjust"])
@pytest.mark.parametrize(("truth", "mugs"), [("stock has them", 20), ("stock lacks them", 23)])
def test_return_after_an_entry_by_hand_asks_once(shop, load, line, method, truth, mugs):
    load(COMPLETED)
    getattr(shop.at(11), method)({"MUG": 3})
    shop.at(12)
    assert load(line, answers=[truth]).applied == 1
    assert load(line).applied == 0
    assert shop.mugs == mugs


@pytest.mark.parametrize("line", RETURNS[:2])
def test_return_that_was_put_back_before_its_sale_was_imported(shop, load, line):
    shop.at(11).receive({"MUG": 3})
    shop.at(12)
    load(line, answers=["stock has them"])
    load(line)
    assert shop.mugs == 20


def test_cancelled_parcel_that_was_put_back_by_hand(shop, load):
    load(COMPLETED)
    shop.at(11).receive({"MUG": 3})
    shop.at(12)
    load(CANCELLED, answers=["as returned", "stock has them"])
    assert shop.mugs == 20


@pytest.mark.parametrize("status", ["returned", "voided"])
def test_each_item_that_may_be_put_back_has_its_own_answer(shop, load, status):
    shop.put_item("CUP")
    shop.receive({"CUP": 5}, occurred_at=hour(0))
    load(COMPLETED, f"{ORDER},CUP,1,,completed")
    shop.at(11).receive({"MUG": 3, "CUP": 1})
    shop.at(12)
    lines = f"{ORDER},MUG,3,,{status}", f"{ORDER},CUP,1,,{status}"
    load(*lines, answers=["stock lacks them", "stock has them"])
    assert (shop.mugs, shop.level("CUP").on_hand) == (20, 6)


@pytest.mark.parametrize("minute", ["00", "30"])
def test_credit_note_adds_the_lines_that_were_not_put_back_by_hand(shop, load, minute):
    shop.put_item("CUP")
    shop.receive({"CUP": 5}, occurred_at=hour(0))
    load(COMPLETED, f"{ORDER},CUP,1,,completed")
    shop.at(10).receive({"MUG": 3})
    shop.at(12)
    note = f"1-R,{hour(11):%Y-%m-%d %H}"
    lines = f"{note}:00,CUP,-1,,", f"{note}:{minute},MUG,-3,,"
    assert load(*lines, answers=["stock has them"]).applied == 2
    assert load(*lines).applied == 0
    assert (shop.mugs, shop.level("CUP").on_hand) == (20, 5)


def test_running_total_adds_only_the_units_after_those_put_back_by_hand(shop, load):
    load(COMPLETED)
    shop.at(11).receive({"MUG": 1})
    shop.at(12)
    load(f"{ORDER},MUG,3,1,completed", answers=["stock has them"])
    load(f"{ORDER},MUG,3,3,completed", answers=["stock lacks them"])
    assert shop.mugs == 20


@pytest.mark.parametrize("line", [CANCELLED, RETURNS[2]])
@pytest.mark.parametrize("second", ["yes", "booked"])
def test_undo_withdraws_an_answer_that_added_nothing(shop, load, line, second):
    load(COMPLETED)
    reference = line.partition(",")[0]
    shop.at(12).undo_import(load(line, came_back={reference: "booked"}).import_id)
    assert shop.mugs == 17
    assert load(line, came_back={reference: second}).applied == 1
    assert load(line).applied == 0
    assert shop.mugs == (20 if second == "yes" else 17)


def test_other_entries_cause_no_question(shop, load, tmp_path):
    shop.receive({"MUG": 1}, occurred_at=hour(7))
    load(COMPLETED)
    shop.at(10).adjust({"MUG": -1})
    shop.import_file(write_lines(tmp_path, "sku,quantity", "MUG,10"), kind="receive")
    shop.receive({"MUG": 1}, reason="returned", reference="1")
    shop.at(12)
    load(RETURNED)
    assert shop.mugs == 30


def load_cancelled_units(shop, tmp_path, cancelled, returned=0, **options):
    headings = "reference,sku,quantity,cancelled_quantity,returned_quantity"
    path = write_lines(tmp_path, headings, f"1,MUG,5,{cancelled},{returned}")
    return report_of(shop.import_file, path, kind="orders", **options)


@pytest.mark.parametrize(("truth", "mugs"), [("stock has them", 17), ("stock lacks them", 19)])
def test_cancelled_quantity_asks_about_a_return_under_another_reference(
    shop, tmp_path, truth, mugs
):
    load_cancelled_units(shop, tmp_path, 0)
    shop.at(10).take_back("1", {"MUG": 2}, reference="desk-7")
    (question,) = load_cancelled_units(shop, tmp_path, 2).questions
    assert (question.kind, shop.mugs) == ("put_back", 17)
    (chosen,) = [each for each in question.answers if truth in each.label]
    for options in chosen.options, {}:
        assert load_cancelled_units(shop, tmp_path, 2, **options).errors == ()
        assert shop.mugs == mugs
    assert load_cancelled_units(shop, tmp_path, 5).errors == ()
    assert shop.mugs == 20


def test_cancelled_quantity_needs_no_question_if_the_file_lists_the_return(shop, tmp_path):
    load_cancelled_units(shop, tmp_path, 0)
    shop.at(10).take_back("1", {"MUG": 2}, reference="desk-7")
    assert load_cancelled_units(shop, tmp_path, 1, returned=2).errors == ()
    assert shop.mugs == 18


def test_waiting_orders_come_back_on_different_sides_of_a_count(shop, load):
    load(f"{ORDER},MUG,3,,processing", "2,,MUG,1,,processing", times={})
    shop.at(10).count_mugs(19)
    before, after = f"before {hour(10).isoformat()}", f"after {hour(10).isoformat()}"
    moved = {"order:1": before, "order:2": before, "return:1": before, "return:2": after}
    shop.at(12)
    load(RETURNED, "2,,MUG,1,,returned", moved=moved, times={})
    assert shop.mugs == 20


@pytest.mark.parametrize("line", RETURNS)
def test_listed_returns_take_an_increase_for_a_delivery(shop, load, line):
    load(COMPLETED)
    shop.at(10).receive({"MUG": 15})
    shop.at(12)
    report = load(line, answers=[ALWAYS_LISTED])
    assert (shop.mugs, report.layout.returns) == (35, "listed")


@pytest.mark.parametrize(
    ("line", "reason", "answers"), [(RETURNED, "returned", []), (CANCELLED, None, ["as returned"])]
)
def test_listed_returns_ask_about_other_goods_put_back(shop, load, line, reason, answers):
    load(COMPLETED)
    shop.at(10).receive({"MUG": 3}, reason=reason)
    shop.at(12)
    load(line, answers=[*answers, "stock has them"], returns="listed")
    assert shop.mugs == 20


def test_listed_return_follows_a_count_before_the_previous_file(shop, load):
    load(COMPLETED)
    shop.at(10).count_mugs(17)
    shop.at(11)
    load(COMPLETED, WAITING)
    shop.at(12)
    load(RETURNED, WAITING, answers=[ALWAYS_LISTED])
    assert shop.mugs == 20


def test_listed_return_asks_about_a_count_since_the_previous_file(shop, load):
    shop.at(11)
    load(COMPLETED, WAITING)
    shop.at(12).count_mugs(20)
    shop.at(13)
    load(RETURNED, WAITING, answers=["them before"], returns="listed")
    assert shop.mugs == 20


def test_invalid_answer_is_rejected(load):
    with pytest.raises(InvalidRequest, match="yes, no or booked"):
        load(COMPLETED, came_back={"1": "maybe"})


SHOPIFY = "Name,Fulfillment Status,Fulfilled at,Cancelled at,Lineitem quantity,Lineitem sku"


def answer_all(shop, path, *labels):
    """Import a file, with one answer for each of the questions that it must ask."""
    options = {}
    for words in labels:
        try:
            questions = report_of(shop.import_file, path, kind="orders", **options).questions
        except AnswerNeeded as error:
            questions = error.questions
        (chosen,) = [each for asked in questions for each in asked.answers if words in each.label]
        options = chosen.added_to(options)
    for given in options, {}:
        assert shop.import_file(path, kind="orders", **given).errors == ()


@pytest.mark.parametrize("is_reserved", [False, True])
@pytest.mark.parametrize(
    ("shipped", "counted", "labels", "mugs"),
    [
        (9.5, 17, ["not back"], 17),
        (9.5, 17, ["as returned", "them after"], 20),
        (9.5, 20, ["as returned", "them before"], 20),
        (11, 20, ["not back"], 17),
        (11, 20, ["as returned"], 20),
    ],
)
def test_parcel_that_left_and_was_cancelled_between_two_files(
    shop, tmp_path, is_reserved, shipped, counted, labels, mugs
):
    if is_reserved:
        answer_all(shop, write_lines(tmp_path, SHOPIFY, "#1,unfulfilled,,,3,MUG"))
    shop.at(10).count_mugs(counted)
    path = write_lines(tmp_path, SHOPIFY, f"#1,fulfilled,{hour(shipped)},{hour(12)},3,MUG")
    answer_all(shop.at(13), path, *labels)
    assert (shop.mugs, shop.available("MUG")) == (mugs, mugs)


@pytest.mark.parametrize("statuses", [["completed"], ["processing", "completed"]])
def test_completed_order_without_a_date_asks_when_it_is_cancelled(shop, tmp_path, statuses):
    headings = "reference,sku,quantity,status"
    for status in statuses:
        answer_all(shop, write_lines(tmp_path, headings, f"1,MUG,3,{status}"))
    answer_all(shop.at(12), write_lines(tmp_path, headings, "1,MUG,3,cancelled"), "not back")
    assert shop.mugs == 17


@pytest.mark.parametrize(
    ("counted", "labels"),
    [(20, ["shelf"]), (17, ["gone", "them after"]), (20, ["gone", "them before"])],
)
def test_waiting_order_that_is_next_seen_as_returned(shop, tmp_path, counted, labels):
    headings = "reference,sku,quantity,status"
    answer_all(shop, write_lines(tmp_path, headings, "1,MUG,3,processing"))
    shop.at(10).count_mugs(counted)
    answer_all(shop.at(12), write_lines(tmp_path, headings, "1,MUG,3,returned"), *labels)
    assert (shop.mugs, shop.available("MUG")) == (20, 20)


@pytest.mark.parametrize(("truth", "mugs"), [("not back", 16), ("as returned", 19)])
def test_new_order_that_is_shipped_and_cancelled_is_asked_about(shop, tmp_path, truth, mugs):
    lines = f"#1,fulfilled,{hour(7)},{hour(8)},3,MUG", f"#2,fulfilled,{hour(7)},,1,MUG"
    path = write_lines(tmp_path, SHOPIFY, *lines)
    (question,) = shop.import_file(path, kind="orders", on_error="skip").questions
    assert (question.kind, shop.mugs) == ("came_back", 19)
    answer_all(shop, path, truth)
    assert shop.mugs == mugs


@pytest.mark.parametrize(
    ("received", "answers", "mugs"),
    [(5, [], 25), (4, ["stock has them"] * 2, 20), (1, ["stock lacks them"] * 2, 21)],
)
def test_voided_sales_ask_only_about_a_receipt_of_at_most_their_units(
    shop, tmp_path, received, answers, mugs
):
    headings = "reference,sku,quantity,status"
    answer_all(shop, write_lines(tmp_path, headings, "1,MUG,3,sold", "2,MUG,1,sold"))
    shop.at(11).receive({"MUG": received})
    path = write_lines(tmp_path, headings, "1,MUG,3,voided", "2,MUG,1,voided")
    questions = report_of(shop.at(12).import_file, path, kind="orders").questions
    options = {}
    for question, words in zip(questions, answers, strict=True):
        (chosen,) = [each for each in question.answers if words in each.label]
        options = chosen.added_to(options)
    shop.import_file(path, kind="orders", **options)
    assert shop.mugs == mugs


@pytest.mark.parametrize("note", ["", "pallet 2"])
def test_voided_sale_does_not_ask_about_an_imported_delivery(shop, load, tmp_path, note):
    load(COMPLETED)
    path = write_lines(tmp_path, "sku,quantity,note", f"MUG,2,{note}")
    shop.at(11).import_file(path, kind="receive")
    shop.at(12)
    load(f"{ORDER},MUG,3,,voided")
    assert shop.mugs == 22
