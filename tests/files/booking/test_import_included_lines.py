"""Returns, cancellations and late lines that a count or an overwrite may already include."""

import pytest
from support.dated_shop import DatedShop, hour
from support.files.reports import report_of
from support.files.text_imports import write_lines
from support.inventory.archiving import archive_up_to
from support.overwrites import overwrite_call, send_overwrite

from distinv import AnswerNeeded, calls
from distinv.api.backend import backend_of
from distinv.files.booking.counts import overwrites
from distinv.files.reading.saved.review import confirmed

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("paid_at_till")]

ORDERS = "reference,sku,quantity,returned_quantity,status"
DATED = "reference,sku,quantity,occurred_at"


@pytest.fixture
def shop():
    with DatedShop() as shop:
        yield shop


@pytest.fixture
def doubt(shop, tmp_path):
    """A function that imports lines, and returns the text of the only doubt, or ""."""

    def load(*lines, kind="orders", **options):
        report = shop.import_file(write_lines(tmp_path, *lines), kind=kind, **options)
        assert report.errors == ()
        assert report.doubts == ()
        assert confirmed(report).layout == report.layout
        return "".join(each.text for each in report.doubts)

    return load


def question_of(load, *lines, **options):
    with pytest.raises(AnswerNeeded) as asked:
        load(*lines, **options)
    (question,) = asked.value.questions
    return question


@pytest.mark.parametrize("line", ["1,MUG,3,3,paid", "1,MUG,3,,returned", "1-R,MUG,-3,,paid"])
@pytest.mark.parametrize(("counted", "side"), [(20, 0), (17, 1)])
def test_undated_return_asks_for_its_side_of_a_count(shop, doubt, line, counted, side):
    doubt(ORDERS, "1,MUG,3,,paid")
    shop.at(10).count_mugs(counted)
    shop.at(12)
    answer = question_of(doubt, ORDERS, line).answers[side]
    assert not doubt(ORDERS, line, **answer.options)
    assert not doubt(ORDERS, line)
    assert shop.mugs == 20


def test_old_returns_in_a_first_export_share_one_question(shop, doubt):
    shop.at(10).count_mugs(20)
    shop.at(20)
    old = [f"{number},MUG,3,{hour(number)},1" for number in (1, 2, 3)]
    lines = f"{DATED},returned_quantity", *old, f"4,MUG,3,{hour(15)},1"
    doubt(*lines, **question_of(doubt, *lines).answers[0].options)
    assert shop.mugs == 18


@pytest.mark.parametrize("is_open", [False, True])
@pytest.mark.parametrize("is_left_out", [False, True])
@pytest.mark.parametrize(
    ("line", "back"), [("1,MUG,3,,cancelled", 3), ("1,MUG,3,2,paid", 2), ("1,MUG,1,,paid", 2)]
)
def test_cancellation_after_a_count_asks(shop, doubt, tmp_path, line, back, is_left_out, is_open):
    doubt(ORDERS, "1,MUG,3,,paid")
    count = shop.at(10).open_count()
    shop.record_count(count, {"MUG": 17 if is_left_out else 17 + back})
    if not is_open:
        shop.apply_count(count)
    lines = "reference,sku,quantity,cancelled_quantity,status", line
    path = write_lines(tmp_path, *lines)
    (question,) = report_of(
        shop.at(12).import_file, path, kind="orders", changed_orders="update"
    ).questions
    truth = question.answers[0 if is_left_out else 1]
    assert not doubt(*lines, changed_orders="update", **truth.options)
    assert not doubt(*lines, changed_orders="update")
    if is_open:
        shop.apply_count(count)
    assert shop.mugs == 17 + back


def test_cancellation_and_return_of_a_later_sale_cause_no_doubt(shop, doubt):
    shop.at(10).count_mugs(20)
    shop.at(12).ship({"MUG": 2}, reference="2")
    doubt(ORDERS, "1,MUG,3,,paid", occurred_at="now")
    lines = "1,MUG,3,,cancelled", "2,MUG,2,1,paid", "3,MUG,2,1,paid"
    assert not doubt(ORDERS, *lines, occurred_at="now")


@pytest.mark.parametrize(("kind", "sign"), [("orders", -1), ("receive", 1), ("adjust", 1)])
@pytest.mark.parametrize(("true_at", "units"), [(8, 4), (9.5, 1)])
def test_line_before_an_overwrite_asks_for_its_time(shop, doubt, kind, sign, true_at, units):
    send_overwrite(shop.at(10), "MUG", 20)
    shop.at(12)
    lines = DATED, f"1,MUG,1,{hour(11)}", f"2,MUG,3,{hour(9)}"
    times = {question_of(doubt, *lines, kind=kind).subject: hour(true_at).isoformat()}
    assert not doubt(*lines, kind=kind, list_times=times)
    assert not doubt(*lines, kind=kind)
    assert shop.mugs == 20 + sign * units


def test_overwrite_that_a_count_has_replaced_is_not_asked_about(shop, doubt):
    send_overwrite(shop.at(10), "MUG", 12)
    shop.at(11).count_mugs(15)
    shop.at(12)
    assert not doubt(DATED, f"1,MUG,3,{hour(9)}")
    assert shop.mugs == 15


def test_undone_overwrite_causes_no_doubt(shop, doubt, tmp_path):
    path = write_lines(tmp_path, "sku,on_hand", "CUP,5")
    shop.at(10).put_item("CUP")
    report = shop.at(10).import_file(path, kind="set")
    shop.at(11).undo_import(report.import_id)
    assert not doubt(DATED, f"1,CUP,3,{hour(9)}", kind="receive")


def test_line_from_an_archived_time_asks_about_an_overwrite(shop, doubt):
    archive_up_to(shop.at(1_000), shop.seq)
    send_overwrite(shop, "MUG", 15)
    question = question_of(doubt, "sku,quantity", "MUG,3", kind="receive", occurred_at=hour(-100))
    assert question.kind == "figures_time"


def test_stock_list_behind_a_long_ledger_is_found_with_few_queries(shop, tmp_path, monkeypatch):
    skus = [f"S{number}" for number in range(500)]
    shop.execute([calls.put_item(sku) for sku in skus])
    monkeypatch.setattr(overwrites, "_HISTORY_LINES_MIN", 0)
    for _ in range(1_100):
        shop.at(10).receive({"MUG": 1})
    shop.at(11).execute([overwrite_call(sku, 100) for sku in skus])
    backend = backend_of(shop)
    query = backend.query
    queries = []
    monkeypatch.setattr(backend, "query", lambda asked: queries.append(asked) or query(asked))
    path = write_lines(tmp_path, "sku,quantity", *[f"{sku},1" for sku in skus])
    question = question_of(shop.import_file, path, kind="receive", occurred_at=hour(9))
    assert question.kind == "figures_time"
    assert len(queries) < 40
