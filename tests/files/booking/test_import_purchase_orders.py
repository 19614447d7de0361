"""The quantities, statuses, shared cells and due dates in files of purchase orders."""

import pytest

from distinv import AnswerNeeded, ImportRejected, InvalidRequest, InventoryStore


@pytest.fixture
def shop():
    with InventoryStore() as shop:
        for sku in "MUG", "CUP", "JUG":
            shop.put_item(sku)
        shop.put_location("north")
        yield shop


@pytest.fixture
def order(shop, tmp_path):
    def order(*lines, **options):
        path = tmp_path / "order.csv"
        path.write_text("\n".join([*lines, ""]))
        return shop.import_file(path, kind="expect", **options)

    return order


ALL_IS_BOOKED = {"documents": {"PO-7": "replace"}}


def outstanding(shop, reference="PO-7"):
    lines = shop.get_incoming(reference).lines
    return {line.sku: line.outstanding for line in lines if line.outstanding}


def question_of(order, *lines, **options):
    with pytest.raises((AnswerNeeded, ImportRejected)) as raised:
        order(*lines, **options)
    error = raised.value
    return (error.report if isinstance(error, ImportRejected) else error).questions[0]


@pytest.mark.parametrize(
    "headings", ["Qty Ordered,Qty Received", "ordered_qty,RECEIVED", "Qty,Received"]
)
def test_received_units_are_not_expected(shop, order, headings):
    lines = (
        f"Purchase Order Number,SKU,{headings}",
        "PO-7,MUG,50,20",
        "PO-7,CUP,30,",
        ",Total,80,20",
    )
    assert order(*lines, **ALL_IS_BOOKED).applied == order(*lines).replayed == 2
    assert outstanding(shop) == {"MUG": 30, "CUP": 30}
    assert shop.level("MUG").on_hand == 0


@pytest.mark.parametrize(("in_file", "rest"), [(0, 40), (10, 40), (20, 30), (60, 0)])
def test_larger_of_the_received_units_counts(shop, order, in_file, rest):
    shop.expect({"MUG": 50}, reference="PO-7")
    shop.receive({"MUG": 10}, against="PO-7")
    lines = "PO,SKU,Ordered,Received", f"PO-7,MUG,50,{in_file}"
    order(*lines, documents={"PO-7": "replace"})
    assert (shop.level("MUG").incoming, shop.level("MUG").on_hand) == (rest, 10)
    assert order(*lines).replayed == 1


def test_received_units_are_converted_like_the_ordered_ones(shop, order):
    shop.put_item("SET", components={"CUP": 6})
    shop.put_item("TEA", unit="kg", scale=3)
    lines = "PO-7,SET,5,2,1", "PO-7,TEA,2.5,0.5,", "PO-7,MUG,4,1,12"
    order("PO,SKU,Ordered,Received,pack_size", *lines, **ALL_IS_BOOKED)
    assert outstanding(shop) == {"CUP": 18, "TEA": 2000, "MUG": 36}


def test_only_open_lines_are_expected(shop, order):
    rows = "PO-7,MUG,5,Open", "PO-7,CUP,3,Cancelled", "PO-6,CUP,3,Received", "PO-6,OLD,1,Received"
    assert order("PO,SKU,Qty,Status", *rows).without_effect == 2
    assert [record.reference for record in shop.list_incoming()] == ["PO-7"]
    assert outstanding(shop) == {"MUG": 5}


def test_cancelled_order_is_closed_after_a_question(shop, order):
    shop.expect({"MUG": 5}, reference="PO-7")
    lines = "PO,SKU,Qty,Status", "PO-7,MUG,5,Cancelled"
    order(*lines, **question_of(order, *lines).answers[0].options)
    assert shop.get_incoming("PO-7").state == "closed"
    assert order(*lines).replayed == 1


def test_meaning_of_an_unknown_status_is_asked_for_and_saved(shop, order, tmp_path):
    lines = "PO,SKU,Qty,Status", "PO-7,MUG,5,Open", "PO-7,CUP,3,Shelved"
    answer = question_of(order, *lines).answers[1]
    order(*lines, dry_run=True, **answer.options).layout.save(tmp_path / "layout.toml")
    order(*lines, layout=tmp_path / "layout.toml")
    assert outstanding(shop) == {"MUG": 5}
    with pytest.raises(InvalidRequest, match="only a purchase order"):
        shop.import_file(tmp_path / "order.csv", kind="receive", **answer.options)


def test_empty_status_below_a_received_first_row_is_a_question(order):
    assert (
        question_of(order, "PO,SKU,Qty,Status", "PO-7,MUG,5,Received", ",CUP,3,").kind == "status"
    )
    assert order("PO,SKU,Qty,Status", "PO-7,MUG,5,Open", ",CUP,3,").applied == 2


def test_empty_status_is_a_question_although_the_number_is_repeated(order):
    lines = "PO,SKU,Qty,Status", "PO-7,MUG,5,Cancelled", "PO-7,CUP,3,"
    assert question_of(order, *lines).kind == "status"


def test_delivery_that_only_the_file_shows_is_not_taken_off_twice(shop, order):
    shop.expect({"MUG": 50}, reference="PO-7")
    lines = "PO,SKU,Ordered,Received", "PO-7,MUG,50,20"
    question = question_of(order, *lines)
    assert "book the delivery first" in question.text
    order(*lines, **question.answers[0].options)
    shop.receive({"MUG": 20}, against="PO-7")
    assert outstanding(shop) == {"MUG": 30}
    assert order(*lines).replayed == 1


def test_new_orders_with_partly_received_lines_are_one_question(shop, order):
    lines = "PO,SKU,Ordered,Received", "PO-7,MUG,50,20", "PO-8,CUP,9,4", "PO-9,JUG,5,5", ",CUP,2,0"
    question = question_of(order, *lines)
    assert question.kind == "partly_received"
    assert "in PO-7, PO-8;" in question.text
    assert shop.level("MUG").incoming == 0
    order(*lines, **question.answers[0].options)
    shop.receive({"MUG": 30}, against="PO-7")
    assert [shop.level(sku).incoming for sku in ("MUG", "CUP", "JUG")] == [0, 7, 0]


@pytest.mark.parametrize("line", ["PO-7,CUPP,30,0", "PO-7,,30,0"])
def test_rejected_line_keeps_its_order_open(shop, order, line):
    shop.expect({"MUG": 50, "CUP": 30}, reference="PO-7")
    lines = "PO,SKU,Ordered,Received", "PO-7,MUG,50,50", line
    order(*lines, on_error="skip", documents={"PO-7": "replace"})
    assert outstanding(shop) == {"MUG": 50, "CUP": 30}
    assert shop.get_incoming("PO-7").state == "open"


def test_yes_under_received_stands_for_the_whole_line(shop, order):
    rows = "PO-7,MUG,50,No,", "PO-7,CUP,30,Yes,6", "PO-7,JUG,8,1,"
    order("PO,SKU,Qty,Received,pack_size", *rows, **ALL_IS_BOOKED)
    assert outstanding(shop) == {"MUG": 50, "JUG": 7}


def test_zero_removes_a_line_and_needs_no_item(shop, order):
    shop.expect({"MUG": 50, "CUP": 30, "JUG": 8}, reference="PO-7")
    order("PO,SKU,Qty", "PO-7,MUG,40", "PO-7,CUP,0", "PO-7,VASE,0", documents={"PO-7": "book"})
    assert outstanding(shop) == {"MUG": 40, "JUG": 8}


def test_details_may_stand_in_the_first_row_only(shop, order):
    rows = "PO-7,Clay,north,2031-02-01,,", ",,,,MUG,5", "PO-7,,,,CUP,3", "PO-8,,main,,JUG,1"
    order("PO,Vendor,Branch,ETA,SKU,Qty", *rows)
    first, second = shop.get_incoming("PO-7"), shop.get_incoming("PO-8")
    assert (first.supplier, first.location, str(first.due)) == ("Clay", "north", "2031-02-01")
    assert (second.supplier, second.location, second.due) == (None, "main", None)
    assert outstanding(shop) == {"MUG": 5, "CUP": 3}


def test_rejected_line_keeps_the_details_of_its_order(order, tmp_path):
    rejected = tmp_path / "rejected.csv"
    lines = "PO,Location,SKU,Qty", "PO-7,north,MUG,5", ",,CUP,many"
    order(*lines, on_error="skip", refused_to=rejected)
    assert "PO-7,north,CUP" in rejected.read_text().replace('"', "")


def test_reference_beside_the_order_number_is_a_question(order):
    assert question_of(order, "PO,Reference,SKU,Qty", "PO-7,x,MUG,5").kind == "competing_columns"


@pytest.mark.parametrize("charge", [",Freight", ",", "FREIGHT,"])
def test_line_that_is_no_item_can_be_skipped(shop, order, charge):
    lines = "PO,SKU,Description,Qty", "PO-7,MUG,Mug,5", f"PO-7,{charge},1"
    report = order(*lines, **question_of(order, *lines).answers[-1].options)
    assert any(note.startswith("ignored 1 line without") for note in report.notes)
    layout = report.layout
    assert outstanding(shop) == {"MUG": 5}
    assert order(*lines, layout=layout).replayed == 1


def test_due_date_with_two_readings_is_asked_about_once(shop, order):
    lines = "PO,SKU,Qty,ETA", "PO-6,MUG,1,2031-03-04", "PO-7,MUG,5,02/01/2031"
    _day_first, month_first = question_of(order, *lines).answers
    layout = order(*lines, dry_run=True, **month_first.options).layout
    order(*lines, layout=layout)
    assert str(shop.get_incoming("PO-7").due) == "2031-02-01"


@pytest.mark.parametrize(
    ("dates", "due"),
    [("13/01/2031,", "2031-01-02"), ("01/13/2031,", "2031-02-01"), (",12/30/2030", "2031-02-01")],
)
def test_another_date_settles_a_due_date(shop, order, dates, due):
    order("PO,SKU,Qty,ETA,Order date", "PO-7,MUG,5,02/01/2031,", f"PO-8,CUP,1,{dates}")
    assert str(shop.get_incoming("PO-7").due) == due
