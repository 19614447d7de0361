"""An import agrees with the servers' rules for deliveries."""

from datetime import UTC, datetime, timedelta

import pytest

from distinv import AnswerNeeded, InventoryStore
from distinv.files.booking.jobs import batching

LOCATED = "delivery note,sku,quantity,location"


@pytest.fixture
def shop():
    with InventoryStore() as shop:
        for sku in "MUG", "CUP":
            shop.put_item(sku)
        shop.put_location("north")
        shop.expect({"MUG": 100, "CUP": 100}, reference="PO-1")
        yield shop


@pytest.fixture
def deliver(shop, tmp_path):
    def deliver(*rows, headings="delivery note,sku,quantity", against="PO-1", **options):
        path = tmp_path / "note.csv"
        path.write_text("\n".join([headings, *rows, ""]))
        return shop.import_file(path, kind="receive", against=against, **options)

    return deliver


def asked(deliver, *rows, **options):
    with pytest.raises(AnswerNeeded) as raised:
        deliver(*rows, **options)
    (question,) = raised.value.questions
    return question


@pytest.mark.parametrize("options", [{}, {"dry_run": True}, {"happened": True}])
@pytest.mark.parametrize("other", [{"import_id": "tuesday"}, {"source": "pottery"}])
def test_note_that_its_record_already_has_is_asked_about(deliver, options, other):
    deliver("DN-1,MUG,10")
    assert asked(deliver, "DN-1,MUG,10", **other, **options).subject == "received:DN-1"


@pytest.mark.parametrize(("choice", "mugs"), [("skip", 10), ("book", 20)])
def test_answer_about_a_booked_note_also_serves_a_rerun(shop, deliver, choice, mugs):
    deliver("DN-1,MUG,10")
    options = {"import_id": "tuesday", "documents": {"received:DN-1": choice}}
    report = deliver("DN-1,MUG,10", "DN-2,CUP,3", **options)
    assert report.incoming[0].lines == shop.get_incoming("PO-1").lines
    assert deliver("DN-1,MUG,10", "DN-2,CUP,3", **options).errors == ()
    assert (shop.available("MUG"), shop.available("CUP")) == (mugs, 3)


@pytest.mark.parametrize(
    ("rows", "choice"), [(["DN-1,MUG,20"], "replace"), (["DN-1,MUG,6", "DN-1,MUG,4"], "book")]
)
def test_rows_that_an_answer_has_added_are_not_refused_as_a_repeat(shop, deliver, rows, choice):
    deliver("DN-1,MUG,10")
    deliver(*rows, documents={"DN-1": choice})
    assert shop.available("MUG") == 20


@pytest.mark.parametrize("import_id", [None, "tuesday"])
def test_replacement_is_no_repeat_of_its_original(shop, deliver, import_id):
    first = deliver("DN-1,MUG,10")
    for dry_run in True, False:
        options = {"replaces": first.import_id, "import_id": import_id, "dry_run": dry_run}
        assert deliver("DN-1,MUG,10", "DN-2,CUP,1", **options).errors == ()
    assert shop.available("MUG") == 10


@pytest.mark.parametrize("import_id", [None, "monday"])
def test_equal_batches_of_an_interrupted_import_are_no_repeats(
    shop, deliver, monkeypatch, import_id
):
    monkeypatch.setattr(batching, "BATCH_ROWS", 1)
    rows = ["DN-1,MUG,1"] * 12

    def interrupt(done, total):
        if done:
            raise KeyError

    with pytest.raises(KeyError):
        deliver(*rows, import_id=import_id, progress=interrupt)
    assert 0 < shop.available("MUG") < 12
    deliver(*rows, import_id=import_id)
    assert shop.available("MUG") == 12


@pytest.mark.parametrize("dry_run", [True, False])
@pytest.mark.parametrize("units", [100, 101])
def test_promised_goods_for_another_location_are_rejected(shop, deliver, dry_run, units):
    shop.backorder({"MUG": 5}, at_most="incoming")
    rows = "DN-1,CUP,1,main", f"DN-2,MUG,{units},north"
    options = {"headings": LOCATED, "dry_run": dry_run}
    (error,) = deliver(*rows, on_error="skip", **options).errors
    assert (error.line, "Backorders" in error.message) == (3, True)
    assert deliver(rows[1], happened=True, **options).errors == ()


@pytest.mark.parametrize("happened", [True, False])
def test_preview_rejects_an_arrival_before_its_dispatch(shop, deliver, happened):
    now = datetime.now(UTC)
    shop.receive({"MUG": 10}, against="none")
    left_at = now - timedelta(hours=1)
    shop.dispatch({"MUG": 10}, "main", "north", reference="T-1", occurred_at=left_at)
    options = {"against": "T-1", "dry_run": True, "happened": happened}
    (error,) = deliver("DN-1,MUG,10", occurred_at=now - timedelta(hours=2), **options).errors
    assert "before they left" in error.message


@pytest.mark.parametrize("against", ["PO-1", "none"])
@pytest.mark.parametrize("in_stocktake", [True, False])
def test_recent_count_is_a_question_and_no_refusal(shop, deliver, against, in_stocktake):
    if in_stocktake:
        count = shop.open_count()
        shop.record_count(count, {"MUG": 10})
    else:
        shop.set_on_hand("MUG", 10, reason="count", force=True)
    options = {"against": against, "occurred_at": datetime.now(UTC) - timedelta(minutes=3)}
    (confirming,) = asked(deliver, "DN-1,MUG,10", **options).answers
    deliver("DN-1,MUG,10", **confirming.added_to(options))
    if in_stocktake:
        shop.apply_count(count)
    assert shop.available("MUG") == 10


@pytest.mark.parametrize("against", ["PO-1", "none"])
def test_count_can_include_imported_goods_that_are_on_order(shop, deliver, against):
    deliver("DN-1,MUG,10", against=against)
    counted_at = datetime.now(UTC) - timedelta(hours=1)
    options = {"reason": "count", "force": True, "occurred_at": counted_at}
    with pytest.raises(AnswerNeeded) as raised:
        shop.set_on_hand("MUG", 10, **options)
    shop.set_on_hand("MUG", 10, **raised.value.questions[0].answers[0].added_to(options))
    assert shop.available("MUG") == 10
