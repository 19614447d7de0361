"""A delivery note that is entered by hand, and then imported from its file."""

import pytest

from distinv import AnswerNeeded, InventoryStore
from distinv.files.booking.jobs import batching

SKIP = {"received:DN-1": "skip"}
BOOK = {"received:DN-1": "book"}


@pytest.fixture
def shop():
    with InventoryStore() as shop:
        for sku in "MUG", "CUP":
            shop.put_item(sku)
        shop.put_location("north")
        yield shop


@pytest.fixture
def deliver(shop, tmp_path):
    def deliver(*rows, headings="delivery note,sku,quantity", **options):
        path = tmp_path / "note.csv"
        path.write_text("\n".join([headings, *rows, ""]))
        return shop.import_file(path, kind="receive", **options)

    return deliver


def stock(shop, location="main"):
    levels = shop.list_levels(location=location)
    return {level.sku: level.on_hand for level in levels if level.on_hand}


def asked(deliver, *rows, **options):
    with pytest.raises(AnswerNeeded) as raised:
        deliver(*rows, **options)
    (question,) = raised.value.questions
    return question


@pytest.mark.parametrize(
    "options",
    [{}, {"dry_run": True}, {"happened": True}, {"import_id": "monday"}, {"against": "none"}],
)
def test_import_asks_about_a_note_received_by_hand(shop, deliver, options):
    shop.receive({"MUG": 50}, reference="DN-1")
    question = asked(deliver, "DN-1,MUG,50", **options)
    assert [answer.options["documents"] for answer in question.answers] == [SKIP, BOOK]
    assert asked(deliver, "DN-1,MUG,60", **options).subject == question.subject


@pytest.mark.parametrize("batch_rows", [1, 500])
@pytest.mark.parametrize("import_id", [None, "monday"])
@pytest.mark.parametrize(("documents", "mugs"), [(SKIP, 53), (BOOK, 103)])
def test_answer_covers_only_the_items_received_by_hand(
    shop, deliver, monkeypatch, batch_rows, import_id, documents, mugs
):
    monkeypatch.setattr(batching, "BATCH_ROWS", batch_rows)
    shop.receive({"MUG": 50}, reference="DN-1")
    rows = "DN-1,MUG,50", "DN-1,CUP,4", "DN-2,MUG,3"
    for _ in range(2):
        assert deliver(*rows, documents=documents, import_id=import_id).errors == ()
        assert stock(shop) == {"MUG": mugs, "CUP": 4}


@pytest.mark.parametrize("against", ["PO-1", "auto"])
@pytest.mark.parametrize(("documents", "mugs"), [(SKIP, 10), (BOOK, 20)])
def test_note_received_by_hand_for_an_order_is_asked_about_once(
    shop, deliver, against, documents, mugs
):
    shop.expect({"MUG": 30}, reference="PO-1")
    shop.receive({"MUG": 10}, against="PO-1", reference="DN-1")
    assert asked(deliver, "DN-1,MUG,10", against=against).subject == "received:DN-1"
    deliver("DN-1,MUG,10", against=against, documents=documents)
    assert stock(shop)["MUG"] == shop.get_incoming("PO-1").lines[0].received == mugs


def test_arrival_of_a_shipment_counts_as_received_by_hand(shop, deliver):
    shop.receive({"MUG": 10})
    shop.dispatch({"MUG": 10}, "main", "north", reference="T-1")
    shop.receive({"MUG": 6}, against="T-1", reference="DN-1")
    assert asked(deliver, "DN-1,MUG,6").subject == "received:DN-1"


def test_other_entries_under_a_notes_number_raise_no_question(shop, deliver):
    shop.reverse(shop.receive({"MUG": 50}, reference="DN-1").seq, reason="correction")
    shop.receive({"MUG": 2}, reference="DN-1", reason="returned")
    shop.ship({"MUG": 1}, reference="DN-1")
    shop.receive({"CUP": 4}, reference="DN-1")
    assert deliver("DN-1,MUG,50").applied == 1


def test_skip_keeps_the_row_of_another_location(shop, deliver):
    shop.receive({"MUG": 5}, location="north", reference="DN-1")
    rows = "DN-1,MUG,5,north", "DN-1,MUG,7,main"
    deliver(*rows, headings="delivery note,sku,quantity,location", documents=SKIP)
    assert (stock(shop, "north"), stock(shop)) == ({"MUG": 5}, {"MUG": 7})


def test_skip_leaves_the_imported_rows_of_a_corrected_note(shop, deliver):
    deliver("DN-1,MUG,48", "DN-1,CUP,1")
    shop.receive({"MUG": 2}, reference="DN-1")
    rows = "DN-1,MUG,50", "DN-1,CUP,3"
    assert asked(deliver, *rows, repeated_file="replace").subject == "received:DN-1"
    deliver(*rows, repeated_file="replace", documents=SKIP)
    assert stock(shop) == {"MUG": 50, "CUP": 3}


def test_replacement_is_not_asked_about_the_items_of_its_original(shop, deliver):
    shop.receive({"MUG": 50}, reference="DN-1")
    second_pallet = deliver("DN-1,MUG,50", documents=BOOK)
    deliver("DN-1,MUG,48", replaces=second_pallet.import_id)
    assert stock(shop) == {"MUG": 98}
