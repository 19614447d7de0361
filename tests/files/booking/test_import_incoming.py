"""Files, purchase orders and goods in transit."""

import csv
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest

from distinv import TRANSIT, AnswerNeeded, InvalidRequest, InventoryStore
from distinv.api import query_builders
from distinv.files.booking.documents import records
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


def asked(deliver, *rows, **options):
    with pytest.raises(AnswerNeeded) as raised:
        deliver(*rows, **options)
    return raised.value.questions[0]


def offered(question):
    return [answer.options["against"] for answer in question.answers]


def test_note_without_a_record_is_offered_the_best_overlap_first(shop, expected, deliver):
    shop.expect({"MUG": 1}, reference="PO-1")
    shop.expect({"MUG": 9, "CUP": 9}, reference="PO-2")
    shop.expect({"TEA": 9}, reference="PO-3")
    assert offered(asked(deliver, "77,MUG,3", "77,CUP,1")) == ["PO-2", "PO-1", "auto", "none"]
    assert offered(asked(deliver, "77,MUG,10", "77,CUP,4"))[:2] == ["PO-2", "R-1"]
    assert deliver("77,MUG,3", against="none").layout.against is None
    assert received(shop, "PO-1") == received(shop, "PO-2") == {}


@pytest.mark.parametrize("batch_rows", [1, 500])
@pytest.mark.parametrize("import_id", [None, "monday"])
@pytest.mark.parametrize("number", ["77", ""])
def test_delivery_with_against_is_recognized_without_it(
    shop, expected, deliver, monkeypatch, batch_rows, import_id, number
):
    monkeypatch.setattr(batching, "BATCH_ROWS", batch_rows)
    rows = f"{number},MUG,6", f"{number},CUP,4"
    report = deliver(*rows, against="R-1", import_id=import_id)
    assert report.incoming[0].lines == shop.get_incoming("R-1").lines
    assert report.layout.against is None
    for against in None, "R-1", "auto":
        assert deliver(*rows, against=against, import_id=import_id).replayed == 2
    assert stock(shop) == received(shop) == {"MUG": 6, "CUP": 4}
    shop.undo_import(report.import_id)
    assert stock(shop) == received(shop) == {}


@pytest.mark.parametrize("batch_rows", [1, 500])
@pytest.mark.parametrize(("choice", "mugs_at_main"), [(0, 0), (1, 6)])
def test_unnumbered_note_of_a_branch_is_asked_about_if_it_is_saved_anew(
    shop, expected, deliver, monkeypatch, batch_rows, choice, mugs_at_main
):
    monkeypatch.setattr(batching, "BATCH_ROWS", batch_rows)
    before = stock(shop, "main")["MUG"]
    options = {"headings": "sku,quantity"}
    deliver("MUG,6", "CUP,4", against="R-1", **options)
    deliver("MUG,4", against="R-1", documents={"file": "book"}, **options)
    assert deliver("MUG,6", "CUP,3", dry_run=True, **options).outcome == "previewed"
    question = asked(deliver, "CUP,4", "MUG,6", **options)
    assert question.subject == "R-1"
    deliver("CUP,4", "MUG,6", **options, **question.answers[choice].options)
    assert stock(shop) == received(shop) == {"MUG": 10, "CUP": 4}
    assert stock(shop, "main")["MUG"] == before + mugs_at_main


def test_many_notes_take_no_list_of_records_each(shop, deliver, monkeypatch):
    shop.expect({"MUG": 50, "CUP": 50}, reference="PO-1")
    listing = Mock(wraps=query_builders.list_incoming)
    monkeypatch.setattr(query_builders, "list_incoming", listing)
    deliver(*[f"DN-{number},MUG,{number}" for number in range(1, 10)], against="auto")
    assert received(shop, "PO-1") == {"MUG": 45}
    assert listing.call_count <= 3


def test_further_notes_with_against_are_no_goods_by_hand(shop, expected, deliver):
    for row in "71,MUG,3", "72,CUP,1", "73,MUG,5":
        deliver(row, against="R-1")
    assert received(shop) == {"MUG": 8, "CUP": 1}
    shop.receive({"CUP": 2}, against="R-1")
    assert asked(deliver, "74,CUP,2", against="R-1").subject == "R-1"


@pytest.mark.parametrize("number", ["77", ""])
def test_replacement_keeps_against_unless_it_names_another(shop, expected, deliver, number):
    shop.expect({"MUG": 20}, reference="PO-2")
    first = deliver(f"{number},MUG,10", f"{number},CUP,4", against="R-1")
    second = deliver(f"{number},MUG,7", replaces=first.import_id)
    assert stock(shop) == received(shop) == {"MUG": 7}
    deliver(f"{number},MUG,8", replaces=second.import_id, against="PO-2")
    assert (received(shop), received(shop, "PO-2")) == ({}, {"MUG": 8})


@pytest.mark.parametrize("against", [None, "none", "auto", "PO-2"])
def test_note_with_against_is_never_a_negative_difference(shop, deliver, against):
    shop.expect({"MUG": 20}, reference="PO-2")
    deliver("77,MUG,10", against="PO-2")
    with pytest.raises(InvalidRequest, match="cannot be reduced"):
        deliver("77,MUG,8", repeated_file="replace", against=against)
    assert received(shop, "PO-2") == {"MUG": 10}


def test_against_wins_over_a_suppliers_number(shop, deliver):
    shop.expect({"MUG": 5}, reference="77", location="north")
    shop.expect({"MUG": 5}, reference="PO-2")
    deliver("77,MUG,5", against="PO-2")
    assert (received(shop, "77"), received(shop, "PO-2")) == ({}, {"MUG": 5})


def test_auto_takes_the_only_fitting_record_and_is_saved(shop, deliver, tmp_path):
    shop.expect({"MUG": 5}, reference="PO-1")
    shop.expect({"TEA": 5}, reference="PO-2")
    report = deliver("71,MUG,3", "72,CUP,1", against="auto")
    assert [received(shop, name) for name in ("PO-1", "PO-2")] == [{"MUG": 3}, {}]
    assert "the delivery '72' has no order or shipment" in report.notes
    report.layout.save(tmp_path / "layout.toml")
    deliver("74,MUG,2", layout=tmp_path / "layout.toml")
    assert shop.get_incoming("PO-1").state == "received"


def answered(deliver, *rows, choices, **options):
    """Import a file, and answer each of its questions with the record that `choices` gives."""
    with pytest.raises(AnswerNeeded) as raised:
        deliver(*rows, **options)
    for question, choice in zip(raised.value.questions, choices, strict=True):
        by_choice = {each.options["documents"][question.subject]: each for each in question.answers}
        options = by_choice[choice].added_to(options)
    return deliver(*rows, **options)


@pytest.mark.parametrize("number", ["77", ""])
@pytest.mark.parametrize("dry_run", [True, False])
def test_auto_asks_about_a_note_with_an_unordered_item(shop, deliver, number, dry_run):
    shop.expect({"MUG": 50}, reference="PO-1")
    rows = f"{number},TEA,1", f"{number},MUG,50"
    report = answered(deliver, *rows, choices=["PO-1"], against="auto", dry_run=dry_run)
    assert [record.state for record in report.incoming] == ["received"]
    assert report.layout.against == "auto"


def test_auto_asks_about_each_note_that_no_single_record_fits(shop, deliver):
    shop.expect({"MUG": 5}, reference="PO-1")
    shop.expect({"TEA": 5}, reference="PO-2")
    shop.expect({"TEA": 5}, reference="PO-3")
    rows = "71,MUG,3", "72,TEA,1", "73,MUG,3", "74,TEA,2"
    answered(deliver, *rows, choices=["PO-3", "PO-1", "none"], against="auto")
    settled = [received(shop, name) for name in ("PO-1", "PO-2", "PO-3")]
    assert settled == [{"MUG": 6}, {}, {"TEA": 1}]
    assert deliver(*rows, against="auto").replayed == 4


def test_auto_counts_the_notes_that_name_their_record(shop, deliver):
    shop.expect({"MUG": 5}, reference="PO-1")
    deliver("PO-1,MUG,5", "72,MUG,3", against="auto")
    assert received(shop, "PO-1") == {"MUG": 5}


def test_auto_asks_about_a_branchs_packing_list_but_not_about_its_items(shop, expected, deliver):
    assert deliver("76,MUG,1", against="auto").totals == {"main": {"each": 1}}
    answered(deliver, "77,MUG,10", "77,CUP,4", choices=["R-1"], against="auto")
    assert stock(shop) == received(shop) == {"MUG": 10, "CUP": 4}


@pytest.mark.parametrize("heading", ["Delivered", "Date"])
@pytest.mark.parametrize("spelling", ["%F", "%F 00:00:01"])
def test_auto_asks_about_a_note_that_is_older_than_its_record(shop, deliver, heading, spelling):
    shop.expect({"TEA": 60}, reference="PO-1")
    today = shop.get_incoming("PO-1").created_at.astimezone()
    options = {"headings": f"delivery note,sku,quantity,{heading}", "against": "auto"}
    old = f"71,TEA,48,{today - timedelta(days=1):{spelling}}"
    assert "dated before" in asked(deliver, old, **options).text
    answered(deliver, old, choices=["none"], **options)
    deliver(f"72,TEA,7,{today:{spelling}}", **options)
    assert received(shop, "PO-1") == {"TEA": 7}


@pytest.mark.parametrize("is_undone", [True, False])
def test_auto_gives_no_record_to_the_correction_of_a_note_without_one(shop, deliver, is_undone):
    first = deliver("77,TEA,10", against="auto")
    shop.expect({"TEA": 60}, reference="PO-1")
    options = {"replaces": first.import_id} if is_undone else {"repeated_file": "replace"}
    deliver("77,TEA,12", against="auto", **options)
    assert (shop.available("TEA"), received(shop, "PO-1")) == (12, {})


@pytest.mark.parametrize(("choice", "mugs"), [("skip", 10), ("book", 20)])
def test_note_that_equals_a_record_finished_by_hand(shop, expected, deliver, choice, mugs):
    shop.receive({"MUG": 10}, against="R-1")
    shop.receive({"CUP": 4}, against="R-1")
    options = {"headings": "delivery note,sku,quantity,location"}
    rows = "77,MUG,10,north", "77,CUP,4,north"
    assert asked(deliver, rows[1], **options).subject == "R-1"
    assert asked(deliver, *rows, against="auto", **options).subject == "R-1"
    assert deliver("77,MUG,9,north", dry_run=True, **options).outcome == "previewed"
    deliver(*rows, documents={"R-1": choice}, **options)
    assert stock(shop)["MUG"] == mugs


@pytest.mark.parametrize("numbers", ["Delivery note,PO number", "Lieferschein,Bestellung"])
def test_note_with_its_own_number_and_the_orders_can_keep_both(shop, expected, deliver, numbers):
    options = {"headings": f"{numbers},sku,quantity"}
    options |= asked(deliver, "71,R-1,MUG,3", **options).answers[-1].options
    for row in "71,R-1,MUG,3", "72,R-1,MUG,5":
        deliver(row, **options)
    assert stock(shop) == received(shop) == {"MUG": 8}


def test_column_against_splits_a_note(shop, expected, deliver):
    shop.expect({"MUG": 5}, reference="PO-2")
    options = {"headings": "delivery note,sku,quantity,against"}
    assert deliver("77,MUG,1,PO-9", dry_run=True, **options).refused == 1
    rows = "77,MUG,6,R-1", "77,MUG,2,PO-2", "77,MUG,1,none"
    report = deliver(*rows, **options)
    assert deliver(*rows, **options).replayed == 3
    assert (received(shop), received(shop, "PO-2")) == ({"MUG": 6}, {"MUG": 2})
    assert stock(shop) == {"MUG": 6}
    assert not shop.undo_import(report.import_id).remaining
    assert received(shop) == received(shop, "PO-2") == {}


@pytest.mark.parametrize(
    ("title", "number"),
    [
        ("Purchase order PO-7", "PO-7"),
        ("Order confirmation OC-5531", "OC-5531"),
        ("PURCHASE ORDER 7", "7"),
        ("Bestellung Nr. B2027/14 - Tonwerk", "B2027/14"),
    ],
)
def test_title_of_an_order_offers_to_expect_it(shop, deliver, tmp_path, title, number):
    question = asked(deliver, "TEA,5", headings=f"{title}\n\nsku,quantity")
    shop.import_file(tmp_path / "note.csv", **question.answers[0].options)
    assert shop.get_incoming(number).lines[0].outstanding == 5
    assert shop.available("TEA") == 0


@pytest.mark.parametrize("heading", ["Expected delivery", "Due date", "Liefertermin"])
def test_future_delivery_dates_are_asked_about(shop, deliver, heading):
    today = datetime.now(UTC).date()
    options = {"headings": f"sku,quantity,{heading}"}
    row = f"TEA,5,{today + timedelta(days=9)}"
    expect, arrived = asked(deliver, row, **options).answers
    assert expect.options == {"kind": "expect"}
    assert not deliver(row, f"MUG,1,{today - timedelta(days=2)}", dry_run=True, **options).refused
    assert deliver(row, **options, **arrived.options).applied == 1


@pytest.mark.parametrize("heading", ["Best before", "Expiry date", "Payment due"])
def test_future_dates_of_expiry_or_payment_do_not_count(deliver, heading):
    day = datetime.now(UTC).date() + timedelta(days=30)
    assert deliver(f"TEA,5,{day}", headings=f"sku,quantity,{heading}").applied == 1


def test_expect_records_each_order_once_and_asks_before_a_change(shop, tmp_path):
    def order(*rows, **options):
        path = tmp_path / "orders.csv"
        path.write_text("\n".join(["PO number,sku,quantity,location,Supplier,Due date", *rows]))
        return shop.import_file(path, kind="expect", **options)

    rows = "PO-1,MUG,5,north,Clay,2031-02-01", "PO-1,CUP,2,north,Clay,", "PO-2,TEA,1,north,,"
    assert order(*rows, dry_run=True).outcome == "previewed"
    assert not shop.list_incoming().items
    assert order(*rows).applied == order(*rows).replayed == 3
    first = shop.get_incoming("PO-1")
    assert (first.location, first.supplier, str(first.due)) == ("north", "Clay", "2031-02-01")
    assert asked(order, "PO-1,MUG,6,,,").subject == "PO-1"
    for choice, units in ("skip", [2, 5]), ("book", [2, 6]), ("replace", [6]):
        order("PO-1,MUG,6,,,", documents={"PO-1": choice})
        assert sorted(line.expected for line in shop.get_incoming("PO-1").lines) == units
    for wrong in ",MUG,1,,,", "PO-3,MUG,-1,,,", "PO-3,MUG,1,,,soon", "PO-3,JUG,1,,,":
        assert order(wrong, on_error="skip").refused == 1
    assert stock(shop) == {}


def rules(shop):
    found = [each for place in (None, "north") for each in shop.list_reorders(location=place)]
    return [(e.sku, e.location, e.reorder_point, e.up_to, e.multiple) for e in found]


RULE_HEADINGS = "sku,reorder_point,reorder_up_to,reorder_multiple,reorder_location,Supplier\n"


def test_list_of_items_sets_reorder_rules_and_suppliers_and_is_undone(shop, tmp_path):
    shop.put_item("MUG", attributes={"color": "red"})
    shop.set_reorder_point("CUP", 2, location="north", multiple=3)
    shop.set_reorder_point("MUG", 1)
    before = rules(shop)
    path = tmp_path / "items.csv"
    path.write_text(RULE_HEADINGS + "MUG,5,20,6,,Clay\nMUG,1,,,north,\nCUP,4,8,,north,\nJUG,1,2,,,")
    report = shop.import_file(path, kind="items")
    assert rules(shop) == [
        ("JUG", None, 1, 2, 1),
        ("MUG", None, 5, 20, 6),
        ("CUP", "north", 4, 8, 3),
        ("MUG", "north", 1, None, 1),
    ]
    assert shop.get_item("MUG").attributes == {"color": "red", "supplier": "Clay"}
    assert not shop.undo_import(report.import_id).remaining
    assert rules(shop) == before
    assert shop.get_item("MUG").attributes == {"color": "red"}
    assert "JUG" not in [item.sku for item in shop.list_items()]


@pytest.mark.parametrize("row", ["MUG,5,4,,,", "MUG,,9,,,", "MUG,5,,0,,", "MUG,5,,,south,"])
def test_invalid_reorder_rule_rejects_its_line(shop, tmp_path, row):
    path = tmp_path / "items.csv"
    path.write_text(RULE_HEADINGS + row)
    assert shop.import_file(path, kind="items", dry_run=True).refused == 1


@pytest.mark.parametrize("name", ["items.csv", "items.jsonl", "items.xlsx"])
def test_export_of_reorder_rules_imports_again_unchanged(shop, tmp_path, name):
    shop.put_item("RICE", name="Rice", unit="kg", scale=3, attributes={"supplier": "Mill"})
    shop.set_reorder_point("RICE", 1500, up_to=9000, multiple=2500)
    shop.set_reorder_point("RICE", 500, location="north", multiple=250)
    shop.set_reorder_point("MUG", 3, location="north")
    shop.export(tmp_path / name, what="items")
    before = rules(shop)
    with InventoryStore() as copy:
        for store in shop, copy:
            store.import_file(tmp_path / name, kind="items")
            assert rules(store) == before
            rice = store.get_item("RICE")
            assert (rice.name, rice.attributes) == ("Rice", {"supplier": "Mill"})


def test_note_is_compared_only_with_the_records_of_its_items(shop, deliver, monkeypatch):
    for number in range(5):
        shop.expect({"TEA": 1}, reference=f"TEA-{number}")
    shop.expect({"MUG": 5, "CUP": 5}, reference="PO-1")
    compare = Mock(wraps=records.Balance)
    monkeypatch.setattr("distinv.files.booking.documents.expected.Balance", compare)
    deliver("DN-1,MUG,2", "DN-1,CUP,3", against="auto")
    assert received(shop, "PO-1") == {"MUG": 2, "CUP": 3}
    compared = {call.args[0].reference for call in compare.call_args_list}
    assert compared == {"PO-1"}
