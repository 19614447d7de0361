"""Files, purchase orders and goods in transit."""

import csv
from datetime import UTC, datetime, timedelta

import pytest

from distinv import TRANSIT, AnswerNeeded, InvalidRequest, InventoryStore
from distinv.files.booking.jobs import batching


@pytest.fixture
def shop():
    with InventoryStore() as shop:
        for sku in "MUG", "CUP", "TEA":
            shop.put_item(sku)
        shop.put_location("north")
        shop.receive({"MUG": 50, "CUP": 50})
        yield shop


@pytest.fixture(params=["order", "shipment"])
def expected(request, shop):
    """A record `R-1` that expects 10 mugs and 4 cups at `north`."""
    if request.param == "order":
        shop.expect({"MUG": 10, "CUP": 4}, location="north", reference="R-1")
    else:
        shop.dispatch({"MUG": 10, "CUP": 4}, "main", "north", reference="R-1")


@pytest.fixture
def deliver(shop, tmp_path):
    def deliver(*rows, headings="delivery note,sku,quantity", **options):
        path = tmp_path / "note.csv"
        path.write_text("\n".join([headings, *rows, ""]))
        return shop.import_file(path, kind="receive", **options)

    return deliver


@pytest.fixture
def small_batches(monkeypatch):
    monkeypatch.setattr(batching, "BATCH_ROWS", 1)


def received(shop, reference="R-1"):
    return {line.sku: line.received for line in shop.get_incoming(reference).lines if line.received}


def stock(shop, location="north"):
    levels = shop.list_levels(location=location)
    return {level.sku: level.on_hand for level in levels if level.on_hand}


def changes(undo):
    return [(line.sku, line.location, line.quantity) for line in undo.changes]


@pytest.mark.parametrize("batch_rows", [1, 500])
@pytest.mark.parametrize("import_id", [None, "monday"])
def test_delivery_is_matched_recognized_and_undone(
    shop, expected, deliver, monkeypatch, batch_rows, import_id
):
    monkeypatch.setattr(batching, "BATCH_ROWS", batch_rows)
    rows = "R-1,MUG,10", "R-1,CUP,4"
    preview = deliver(*rows, dry_run=True, import_id=import_id)
    report = deliver(*rows, import_id=import_id)
    assert preview.totals == report.totals == {"north": {"each": 14}}
    assert stock(shop) == received(shop) == {"MUG": 10, "CUP": 4}
    for dry_run in True, False:
        again = deliver(*rows, import_id=import_id, dry_run=dry_run)
        assert (again.applied, again.replayed, again.errors) == (0, 2, ())
    assert deliver(*reversed(rows)).replayed == 2

    for dry_run in True, False:
        undo = shop.undo_import(report.import_id, dry_run=dry_run)
        assert changes(undo) == [("CUP", "north", -4), ("MUG", "north", -10)]
        assert undo.remaining == ()
    assert stock(shop) == received(shop) == {}
    assert deliver(*rows, import_id=import_id).applied == 2
    assert shop.get_incoming("R-1").state == "received"


def test_undo_leaves_what_is_sold(shop, expected, deliver):
    report = deliver("R-1,MUG,10", "R-1,CUP,4")
    shop.ship({"MUG": 3}, location="north")
    undo = shop.undo_import(report.import_id)
    assert [(each.sku, each.location) for each in undo.remaining] == [("MUG", "north")]
    assert received(shop) == {"MUG": 3}
    deliver("R-1,MUG,10", "R-1,CUP,4", after_undo="rest")
    assert received(shop) == {"MUG": 10, "CUP": 4}


def test_undo_after_a_count_corrects_the_record(shop, expected, deliver):
    report = deliver("R-1,MUG,10")
    shop.set_on_hand("MUG", 10, location="north", reason="count", force=True)
    shop.undo_import(report.import_id)
    assert (stock(shop), received(shop)) == ({"MUG": 10}, {})
    deliver("R-1,MUG,10", after_undo="rest")
    assert (stock(shop), received(shop)) == ({"MUG": 10}, {"MUG": 10})


def test_undo_leaves_a_partly_sold_item_of_two_records(shop, expected, deliver):
    shop.expect({"MUG": 5}, location="north", reference="R-2")
    report = deliver("R-1,MUG,10", "R-1,CUP,4", "R-2,MUG,5")
    shop.ship({"MUG": 1}, location="north")
    undo = shop.undo_import(report.import_id)
    assert changes(undo) == [("CUP", "north", -4)]
    assert [each.sku for each in undo.remaining] == ["MUG"]


def test_undo_in_parts_takes_an_item_that_also_came_without_a_record(shop, expected, deliver):
    report = deliver("R-1,MUG,10", "R-1,CUP,4", "N-9,MUG,5")
    shop.ship({"CUP": 1}, location="north")
    undo = shop.undo_import(report.import_id)
    assert changes(undo) == [("CUP", "north", -3), ("MUG", "main", -5), ("MUG", "north", -10)]


def test_count_at_the_records_location_is_asked_about(shop, expected, deliver):
    shop.set_on_hand("MUG", 10, location="north", reason="count", force=True)
    with pytest.raises(AnswerNeeded) as asked:
        deliver("R-1,MUG,10", occurred_at="ask")
    assert asked.value.questions[0].kind == "moved"


@pytest.mark.parametrize("import_id", [None, "monday"])
def test_surplus_follows_the_batch_that_completes_an_order(shop, deliver, small_batches, import_id):
    shop.expect({"MUG": 10}, location="north", reference="R-1")
    rows = "R-1,MUG,12", "R-1,TEA,1"
    report = deliver(*rows, import_id=import_id)
    assert stock(shop) == received(shop) == {"MUG": 12, "TEA": 1}
    assert deliver(*rows, import_id=import_id).replayed == 2
    shop.undo_import(report.import_id)
    assert stock(shop) == received(shop) == {}


def test_interrupted_import_with_a_surplus_is_resumed(shop, deliver, small_batches):
    shop.expect({"MUG": 5}, location="north", reference="R-1")
    rows = ["R-1,MUG,1"] * 12

    def interrupt(done, total):
        if done:
            raise KeyError

    with pytest.raises(KeyError):
        deliver(*rows, progress=interrupt)
    assert 0 < received(shop)["MUG"] < 12
    assert deliver(*rows).errors == ()
    assert received(shop) == {"MUG": 12}


@pytest.mark.parametrize("dry_run", [True, False])
def test_shipment_takes_no_surplus(shop, deliver, dry_run):
    shop.dispatch({"MUG": 10, "CUP": 4}, "main", "north", reference="R-1")
    report = deliver("R-1,MUG,11", "R-1,CUP,4", on_error="skip", dry_run=dry_run)
    assert [error.line for error in report.errors] == [2]
    assert "as a transfer" in report.errors[0].message
    assert report.totals == {"north": {"each": 4}}


@pytest.mark.parametrize("dry_run", [True, False])
@pytest.mark.parametrize("row", ["R-1,MUG,10", "R-1,MUG,12", "N-9,MUG,1"])
def test_delivery_of_next_week_is_rejected(shop, deliver, row, dry_run):
    shop.expect({"MUG": 10}, location="north", reference="R-1")
    options = {"occurred_at": datetime.now(UTC) + timedelta(days=7), "dry_run": dry_run}
    (error,) = deliver(row, on_error="skip", **options).errors
    assert "24 hours ahead" in error.message
    assert deliver(row, happened=True, **options).errors == ()


@pytest.mark.parametrize("row", ["R-1,MUG,6", "R-1,TEA,8"])
def test_corrected_note_is_never_a_negative_difference(shop, expected, deliver, row):
    report = deliver("R-1,MUG,8")
    with pytest.raises(InvalidRequest, match="replace its import"):
        deliver(row, documents={"R-1": "replace"})
    assert stock(shop) == received(shop) == {"MUG": 8}
    shop.undo_import(report.import_id)
    assert deliver(row).applied == 1


@pytest.mark.parametrize("headings", ["delivery note,sku,quantity", "remark,sku,quantity"])
@pytest.mark.parametrize(("row", "units"), [("R-1,MUG,6", {"MUG": 6}), ("R-1,CUP,3", {"CUP": 3})])
def test_figures_of_a_record_follow_a_replacement(shop, expected, deliver, headings, row, units):
    wrong = deliver("R-1,MUG,10", "R-1,CUP,4")
    for dry_run in True, False, False:
        assert not deliver(row, headings=headings, replaces=wrong.import_id, dry_run=dry_run).errors
    assert stock(shop) == received(shop) == units
    assert shop.get_incoming("R-1").state == "open"


def test_note_that_grows_beyond_its_order_books_only_the_new_rows(shop, deliver):
    shop.expect({"MUG": 10}, location="north", reference="R-1")
    deliver("R-1,MUG,10")
    shop.receive({"CUP": 1}, against="R-1", happened=True)
    rows = "R-1,MUG,10", "R-1,CUP,1"
    with pytest.raises(AnswerNeeded) as asked:
        deliver(*rows)
    deliver(*rows, **asked.value.questions[0].answers[1].options)
    assert received(shop) == {"MUG": 10, "CUP": 2}


@pytest.mark.parametrize(("choice", "mugs"), [("skip", 4), ("book", 8)])
def test_goods_received_by_hand_are_asked_about(shop, expected, deliver, choice, mugs):
    shop.receive({"MUG": 4}, against="R-1")
    deliver("R-1,CUP,4", import_id="cups")  # This must not hide the delivery of mugs.
    with pytest.raises(AnswerNeeded, match="received by hand"):
        deliver("R-1,MUG,4", import_id="mugs")
    for _ in range(2):
        assert deliver("R-1,MUG,4", import_id="mugs", documents={"R-1": choice}).errors == ()
    assert stock(shop)["MUG"] == received(shop)["MUG"] == mugs


def test_further_imported_delivery_is_asked_about_only_if_it_is_too_much(shop, expected, deliver):
    deliver("R-1,MUG,4", import_id="first")
    deliver("R-1,MUG,4", import_id="second")
    with pytest.raises(AnswerNeeded, match="more than is outstanding"):
        deliver("R-1,MUG,4", import_id="third")


@pytest.mark.parametrize(("choice", "location"), [(1, "north"), (2, "main")])
def test_suppliers_number_moves_no_goods_without_a_question(shop, deliver, choice, location):
    shop.expect({"TEA": 10}, location="north", reference="1001")
    with pytest.raises(AnswerNeeded, match="supplier's own") as asked:
        deliver("1001,TEA,3")
    report = deliver("1001,TEA,3", **asked.value.questions[0].answers[choice].options)
    assert report.totals == {location: {"each": 3}}
    assert received(shop, "1001") == ({"TEA": 3} if location == "north" else {})


def test_own_location_wins_and_settles_the_record(shop, expected, deliver):
    shop.put_location("south")
    deliver("R-1,MUG,3,south", headings="reference,sku,quantity,location")
    assert stock(shop, "south") == received(shop) == {"MUG": 3}


def test_returns_and_other_items_are_not_matched(shop, expected, deliver):
    report = deliver("R-1,MUG,1,returned", "R-1,TEA,1,", headings="reference,sku,quantity,reason")
    assert report.totals == {"main": {"each": 2}}
    assert received(shop) == {}


def test_own_stock_list_skips_goods_in_transit_and_a_copy_rejects_them(shop, tmp_path):
    shop.dispatch({"MUG": 10}, "main", "north", reference="R-1")
    path = tmp_path / "stock.csv"
    shop.export(path)
    report = shop.import_file(path, kind="set")
    assert report.errors == ()
    assert any("with goods in transit" in note for note in report.notes)
    assert stock(shop, TRANSIT) == {"MUG": 10}
    with InventoryStore() as copy:
        (error,) = copy.import_file(path, kind="set", dry_run=True).errors
    assert "cannot be copied" in error.message


def test_undo_keeps_what_a_reorder_point_needs(shop, tmp_path):
    path = tmp_path / "stock.csv"
    path.write_text("sku,location,on_hand\nJAM,south,3\n")
    report = shop.import_file(path, kind="set", create=True)
    shop.set_reorder_point("JAM", 5, location="south")
    for dry_run in True, False:
        undo = shop.undo_import(report.import_id, dry_run=dry_run)
        assert (undo.deleted_items, undo.deleted_locations) == ((), ())


def test_report_and_past_levels_follow_the_goods_in_transit(shop, tmp_path):
    def exported(**options):
        shop.export(tmp_path / "a.csv", **options)
        with (tmp_path / "a.csv").open() as file:
            return {row["location"]: row for row in csv.DictReader(file) if row["sku"] == "MUG"}

    shop.expect({"MUG": 7}, reference="PO-1")
    shop.set_reorder_point("MUG", 5, location="north", up_to=20)
    sent = shop.dispatch({"MUG": 10}, "main", "north", reference="R-1")
    shop.receive({"MUG": 8}, against="R-1")
    shop.close_incoming("R-1", goods="lost")
    shop.close_incoming("PO-1")
    past = {name: row["on_hand"] for name, row in exported(at=sent.seq).items()}
    assert past == {"main": "40", TRANSIT: "10"}
    columns = "received", "transferred", "adjusted", "closing"
    rows = exported(what="report", by_location=True)
    assert {name: [row[each] for each in columns] for name, row in rows.items()} == {
        "main": ["50", "-10", "0", "40"],
        "north": ["0", "8", "0", "8"],
        TRANSIT: ["0", "2", "-2", "0"],
    }
