"""Corrected files: the option `replaces`, and the question for those who forget it."""

from datetime import datetime, timedelta
from random import Random
from unittest.mock import AsyncMock, Mock

import pytest
from support.files.deliveries import DAY_US, NOTE, PLAIN, DeliveryShop
from support.files.order_imports import WEEKS_US

from distinv import AnswerNeeded, ImportRejected, InvalidRequest, Line, NotFound
from distinv.files.booking.documents import deliveries, screening
from distinv.files.booking.history.booked_rows import rows_in
from distinv.files.booking.history.marks import read_mark
from distinv.files.booking.jobs import batching
from distinv.files.booking.jobs.batches import BatchImport
from distinv.model import datetime_of

DATED = f"date,{NOTE}"
HOUR_US = DAY_US // 24


@pytest.fixture
def shop(tmp_path):
    with DeliveryShop(tmp_path) as store:
        store.now.now_us += WEEKS_US
        yield store


def day(shop, days_ago):
    return f"{datetime_of(shop.now.now_us).astimezone() - timedelta(days=days_ago):%F}"


def last_entry(shop):
    return list(shop.iter_ledger())[-1]


@pytest.mark.parametrize("kind", ["receive", "adjust"])
@pytest.mark.parametrize(
    ("rows", "received"), [("A,12", [12, 0, 0]), ("C,120", [0, 0, 120]), ("A,0", [0, 0, 0])]
)
def test_replacement_leaves_only_the_corrected_rows(shop, kind, rows, received):
    wrong = shop.deliver(PLAIN, "A,120", kind)
    preview = shop.deliver(PLAIN, rows, kind, replaces=wrong.import_id, dry_run=True)
    assert shop.received() == [120, 0, 0]
    report = shop.deliver(PLAIN, rows, kind, replaces=wrong.import_id)
    assert preview.totals == report.totals == {"main": {"each": sum(received) - 120}}
    assert preview.largest_changes == report.largest_changes
    assert not shop.deliver(PLAIN, rows, kind, replaces=wrong.import_id).applied
    assert shop.received() == received


@pytest.mark.parametrize("is_difference", [False, True])
def test_report_shows_only_the_corrected_delivery(shop, is_difference):
    start = last_entry(shop).seq
    wrong = shop.deliver(NOTE, "7,A,120")
    answer = {"repeated_file": "replace"} if is_difference else {"replaces": wrong.import_id}
    shop.deliver(NOTE, "7,A,12", **answer)
    path = shop.folder / "report.jsonl"
    shop.export(path, what="report", since=start + 1)
    (line,) = [line for line in path.read_text().splitlines() if '"A"' in line]
    assert '"received":12,' in line.replace(" ", "")
    assert "108" not in line


def test_preview_warns_of_goods_that_were_sold_but_never_came(shop):
    shop.put_item("NEW")
    wrong = shop.deliver(PLAIN, "NEW,10")
    shop.ship({"NEW": 7})
    for dry_run in True, False:
        report = shop.deliver(PLAIN, "NEW,4", replaces=wrong.import_id, dry_run=dry_run)
        assert report.new_shortfalls == (Line("NEW", 3, "main"),)
    assert shop.level("NEW").shortfall == 3


@pytest.mark.parametrize("reason", ["count", None])
def test_replacement_after_a_count_keeps_the_counted_stock(shop, reason):
    wrong = shop.deliver(PLAIN, "A,120")
    shop.now.now_us += HOUR_US
    shop.set_on_hand("A", 40, force=True, reason=reason)
    shop.now.now_us += HOUR_US
    shop.deliver(PLAIN, "A,12 B,3", replaces=wrong.import_id)
    assert shop.level("A").on_hand == 40
    assert shop.received()[1] == 3


def test_each_note_of_a_file_keeps_its_own_time(shop):
    def spans_of(report):
        return {
            entry.sku: (read_mark(entry.note).document.since_us, entry.occurred_at or entry.at)
            for entry in shop.iter_ledger(since=report.seq)
        }

    first, second = day(shop, 5), day(shop, 2)
    wrong = shop.deliver(DATED, f"{first},7,A,10 {second},8,B,10")
    spans = spans_of(wrong)
    assert spans["A"] != spans["B"]
    shop.now.now_us += HOUR_US
    right = shop.deliver(DATED, f"{first},7,A,1 {second},8,B,1", replaces=wrong.import_id)
    assert spans_of(right) == spans


TITLED = f"Delivery note of {{day}},\n{PLAIN}", "A,{quantity}"
DELIVERED = f"Delivered on,{PLAIN}", "{day},A,{quantity}"


@pytest.mark.parametrize(
    ("form", "days_ago", "keeps_time"),
    [
        (TITLED, 4, True),  # Goods can arrive after the day on which their note was written.
        (TITLED, 3, True),
        (TITLED, 2, False),
        (DELIVERED, 4, False),
        (DELIVERED, 3, True),
        (DELIVERED, 2, False),
    ],
)
def test_replacement_keeps_a_time_that_its_date_allows(shop, form, days_ago, keeps_time):
    def deliver(stated, quantity, **options):
        headings, row = [part.format(day=stated, quantity=quantity) for part in form]
        return shop.deliver(headings, row, **options)

    arrived = datetime.fromisoformat(f"{day(shop, 3)} 10:00").astimezone()
    wrong = deliver(day(shop, 3), 12, occurred_at=arrived)
    deliver(day(shop, days_ago), 10, replaces=wrong.import_id)
    entry = last_entry(shop)
    assert (entry.occurred_at == arrived) == keeps_time
    assert (read_mark(entry.note).document.since_us is None) == keeps_time


def test_corrected_file_keeps_the_number_and_the_source(shop):
    wrong = shop.deliver(NOTE, "7,A,120", source="Clay Works")
    shop.deliver(PLAIN, "A,12", replaces=wrong.import_id)
    assert last_entry(shop).reference == "7"
    assert shop.deliver(NOTE, "7,A,12", source="Clay Works").replayed == 1


def test_interrupted_replacement_is_finished_by_a_rerun(shop, monkeypatch):
    def interrupt(done, total):
        if done:
            raise KeyError

    monkeypatch.setattr(batching, "BATCH_ROWS", 1)
    wrong = shop.deliver(PLAIN, "A,120 B,60")
    rows = "A,1 " * 12 + "B,6"
    with pytest.raises(KeyError):
        shop.deliver(PLAIN, rows, replaces=wrong.import_id, progress=interrupt)
    assert shop.received()[1] == 0
    shop.deliver(PLAIN, rows, replaces=wrong.import_id)
    assert shop.received() == [12, 6, 0]


def test_invalid_corrected_file_undoes_nothing(shop):
    wrong = shop.deliver(PLAIN, "A,120")
    with pytest.raises(ImportRejected):
        shop.deliver(PLAIN, "A,12 UNKNOWN,1", replaces=wrong.import_id)
    assert shop.received() == [120, 0, 0]


def test_import_is_replaced_only_once(shop):
    wrong = shop.deliver(PLAIN, "A,120")
    second = shop.deliver(PLAIN, "A,12", replaces=wrong.import_id)
    with pytest.raises(InvalidRequest, match=f"import {second.import_id} has already replaced"):
        shop.deliver(PLAIN, "A,11", replaces=wrong.import_id)
    shop.deliver(PLAIN, "A,11", replaces=second.import_id)
    assert shop.received() == [11, 0, 0]


def test_replacements_that_cannot_work_are_refused(shop):
    shop.deliver(PLAIN, "A,120", import_id="monday")
    with pytest.raises(InvalidRequest, match="cannot replace itself"):
        shop.deliver(PLAIN, "A,12", import_id="monday", replaces="monday")
    with pytest.raises(InvalidRequest, match="only deliveries and adjustments"):
        shop.deliver(PLAIN, "A,12", "set", replaces="monday")
    with pytest.raises(NotFound, match="no import with the id"):
        shop.deliver(PLAIN, "A,12", replaces="tuesday")
    listed = shop.deliver(PLAIN, "B,5", "set", occurred_at="now")
    with pytest.raises(InvalidRequest, match="neither deliveries nor adjustments"):
        shop.deliver(PLAIN, "B,12", replaces=listed.import_id)


def test_import_whose_undo_would_leave_goods_is_not_replaced(shop):
    shop.put_item("OLD")
    wrong = shop.deliver(PLAIN, "A,120 OLD,5")
    shop.ship({"OLD": 5})
    shop.delete_item("OLD")
    with pytest.raises(InvalidRequest, match="'OLD' would stay booked"):
        shop.deliver(PLAIN, "A,12", replaces=wrong.import_id)
    assert shop.received() == [120, 0, 0]


@pytest.mark.parametrize(
    ("rows", "received"),
    [
        ("{today},9,A,120 {today},9,B,6", [120, 6, 0]),
        ("{yesterday},7,A,120 {yesterday},7,B,6", [120, 6, 0]),
        ("{today},7,A,10 {today},7,B,1", [10, 1, 0]),
        ("{today},7,A,0 {today},7,B,0", [0, 0, 0]),
    ],
    ids=["number", "date", "quantities", "zeros"],
)
def test_forgotten_option_is_asked_about(shop, rows, received):
    days = {"today": day(shop, 1), "yesterday": day(shop, 2)}
    shop.deliver(DATED, "{today},7,A,120 {today},7,B,6".format(**days))
    shop.answer(DATED, rows.format(**days), "book the difference")
    assert shop.received() == received


@pytest.mark.parametrize(
    ("label", "received"),
    [("skip", [120, 0, 0]), ("book the difference", [0, 120, 0]), ("book them", [120, 120, 0])],
)
def test_corrected_sku_of_the_only_row_is_asked_about(shop, label, received):
    shop.deliver(PLAIN, "A,120")
    shop.answer(PLAIN, "B,120", label)
    assert shop.received() == received


@pytest.mark.parametrize("answer_for_all", ["skip", "replace"])
def test_answer_for_all_documents_does_not_settle_a_guess(shop, answer_for_all):
    shop.deliver(PLAIN, "A,1 B,2")
    with pytest.raises(AnswerNeeded, match=r"may be a correction of 'note\.csv'"):
        shop.deliver(PLAIN, "A,3 B,4", repeated_file=answer_for_all)


def test_wrong_number_is_found_in_a_file_of_several_notes(shop):
    shop.deliver(NOTE, "7,A,120 8,B,6")
    shop.answer(NOTE, "7,A,120 9,B,5", "book the difference")
    assert shop.received() == [120, 5, 0]


@pytest.mark.parametrize(
    ("headings", "number", "is_replaced"),
    [(PLAIN, "", False), (PLAIN, "", True), (NOTE, "7,", False)],
)
def test_small_note_does_not_load_a_large_one(shop, monkeypatch, headings, number, is_replaced):
    def large(quantity):
        return " ".join(f"{number}{sku},{quantity}" for sku in "ABCDEFG")

    async def recording(backend, entries):
        loaded.extend(entries)
        return await rows_in(backend, entries)

    for sku in "DEFG":
        shop.put_item(sku)
    first = shop.deliver(headings, large(10))
    if is_replaced:
        shop.deliver(headings, large(4), replaces=first.import_id)
    loaded = []
    monkeypatch.setattr(deliveries, "rows_in", recording)
    assert shop.deliver(NOTE, "8,A,3").applied
    assert loaded == []


def test_correction_is_found_behind_many_sales(shop):
    shop.deliver(NOTE, "7,A,120")
    for _ in range(110):
        shop.ship({"A": 1})
    shop.answer(NOTE, "9,A,120", "book the difference")
    assert shop.received() == [10, 0, 0]


@pytest.mark.parametrize(
    ("kind", "headings", "rows"),
    [
        ("receive", PLAIN, "A,1"),
        ("set", f"{PLAIN},note", "A,1,shelf"),
        ("orders", f"order,{PLAIN}", "1001,A,1"),
    ],
)
@pytest.mark.parametrize(
    ("given", "recorded"),
    [(None, "note.csv"), ("", None), ("März (2); import x.csv",) * 2, ("😀" * 99, "😀" * 16)],
)
def test_ledger_records_the_name_of_the_file(shop, kind, headings, rows, given, recorded):
    report = shop.deliver(headings, rows, kind, file_name=given, occurred_at="now")
    mark = read_mark(last_entry(shop).note)
    assert (mark.import_id, mark.document.file.name) == (report.import_id, recorded)


@pytest.mark.parametrize(
    ("kind", "headings"), [("receive", PLAIN), ("set", PLAIN), ("items", "sku,name")]
)
def test_renamed_file_is_still_a_retry(shop, kind, headings):
    options = {"import_id": "monday"} | ({} if kind == "items" else {"occurred_at": "now"})
    shop.deliver(headings, "A,5", kind, **options)
    again = shop.deliver(headings, "A,5", kind, file_name="copy.csv", **options)
    assert (again.applied, again.replayed) == (0, 1)


def test_nightly_job_with_one_file_name_is_never_asked(shop):
    random = Random(1)
    start_us = shop.now.now_us
    layout = None
    delivered = [0, 0, 0]
    for night in range(30):
        shop.now.now_us = start_us + night * DAY_US + random.randint(-HOUR_US, HOUR_US)
        units = [10 * number + night for number in (1, 5, 9)]
        rows = " ".join(f"{sku},{each}" for sku, each in zip("ABC", units))
        layout = shop.deliver(PLAIN, rows, layout=layout).layout
        delivered = [before + each for before, each in zip(delivered, units)]
    assert shop.received() == delivered


def test_correction_is_not_compared_with_the_deliveries_before_its_original(shop):
    shop.deliver(PLAIN, "A,36")
    shop.now.now_us += DAY_US
    wrong = shop.answer(PLAIN, "A,45", "book them")
    for _ in range(2):
        shop.deliver(PLAIN, "A,36", replaces=wrong.import_id)
    assert shop.received() == [72, 0, 0]


def test_correction_that_was_booked_as_further_goods_is_not_booked_again(shop):
    wrong = shop.deliver(PLAIN, "A,45")
    shop.answer(PLAIN, "A,36", "book them")
    shop.now.now_us += DAY_US
    shop.answer(PLAIN, "A,36", "skip", replaces=wrong.import_id)
    assert shop.received() == [36, 0, 0]


def test_large_note_is_no_correction_of_a_small_one_that_it_contains(shop):
    shop.deliver(NOTE, "7,A,1")
    shop.deliver(NOTE, "8,A,1 8,B,2 8,C,3")
    assert shop.received() == [2, 2, 3]


@pytest.mark.parametrize(("sales_after", "queries"), [((), 1), ((3,), 2), ((2, 3), 3)])
def test_consecutive_notes_are_screened_with_one_query(shop, monkeypatch, sales_after, queries):
    for number in range(1, 7):
        shop.deliver(NOTE, f"{number},A,{number} {number},B,{number}")
        if number in sales_after:
            shop.ship({"A": 1})
    of_seq = Mock(wraps=screening.brief_entries_of)
    since = Mock(wraps=screening.brief_entries_since)
    monkeypatch.setattr(screening, "brief_entries_of", of_seq)
    monkeypatch.setattr(screening, "brief_entries_since", since)
    assert shop.deliver(NOTE, "7,A,7 7,B,7").applied
    assert of_seq.call_count + since.call_count == queries
    for number in range(1, 7):  # Each note is still found as the original of a correction.
        with pytest.raises(AnswerNeeded, match="may be a correction"):
            shop.deliver(NOTE, f"9,A,{number} 9,B,{number}")


def test_late_correction_of_a_number_asks_if_the_day_is_the_same(shop):
    headings = f"Delivered on,Delivery note,{PLAIN}"
    delivered = day(shop, 1)
    shop.deliver(headings, f"{delivered},7,A,120")
    shop.now.now_us += 3 * DAY_US
    shop.answer(headings, f"{delivered},9,A,120", "book the difference")
    assert shop.received() == [120, 0, 0]


def test_late_correction_under_an_order_number_asks_if_the_day_is_the_same(shop):
    headings = f"Delivered on {day(shop, 1)},,\nPO,{PLAIN}"
    shop.deliver(headings, "7,A,100 7,B,60")
    shop.now.now_us += 3 * DAY_US
    shop.answer(headings, "7,A,10 7,B,6", "book the difference")
    assert shop.received() == [10, 6, 0]


# --- rows that are left out ---------------------------------------------------------------------


def test_corrected_note_is_not_taken_for_goods_that_were_received_by_hand(shop):
    shop.expect({"A": 100}, reference="PO-7")
    wrong = shop.deliver(NOTE, "7,A,50", against="PO-7")
    shop.receive({"A": 20}, against="PO-7", reference="8")
    report = shop.deliver(NOTE, "7,A,48", replaces=wrong.import_id)
    assert (report.replaces, shop.received()) == (wrong.import_id, [68, 0, 0])


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize("rows", ["7,A,48", "9,A,48", "7,A,48 9,A,5"])
def test_answer_that_skips_the_corrected_note_undoes_nothing(shop, rows, dry_run):
    shop.expect({"A": 100}, reference="PO-7")
    wrong = shop.deliver(NOTE, "7,A,50", against="PO-7")
    options = {"against": "PO-7", "documents": {"PO-7": "skip"}, "dry_run": dry_run}
    with pytest.raises(InvalidRequest, match="line 2 is skipped"):
        shop.deliver(NOTE, rows, replaces=wrong.import_id, **options)
    assert shop.received() == [50, 0, 0]


@pytest.mark.parametrize("rows", ["7,A,4B 7,B,3", "7,X,48 7,B,3"])
def test_rejection_of_a_corrected_row_undoes_nothing(shop, rows):
    wrong = shop.deliver(NOTE, "7,A,50 7,B,3")
    with pytest.raises(InvalidRequest):
        shop.deliver(NOTE, rows, replaces=wrong.import_id, on_error="skip")
    assert shop.received() == [50, 3, 0]


def test_corrected_adjustment_that_lacks_stock_undoes_nothing(shop):
    wrong = shop.deliver(PLAIN, "A,-5", "adjust")
    with pytest.raises(InvalidRequest, match="not enough stock"):
        shop.deliver(PLAIN, "A,-500", "adjust", replaces=wrong.import_id, on_error="skip")
    assert shop.received() == [-5, 0, 0]


@pytest.mark.parametrize(
    ("headings", "original", "corrected", "options"),
    [
        (PLAIN, "A,20 A,48", "A,20 A,4B", {"on_error": "skip"}),
        (f"{PLAIN},location", "A,20,main A,48,north", "A,70,main A,48,nroth", {"on_error": "skip"}),
        (f"{PLAIN},name", "A,20,a B,48,b", "A,21,a ,48,b", {"missing_skus": "skip"}),
        (PLAIN, "A,20 B,48", "A,21 Later, B,48", {"statuses": {"Later (subheading)": "skip"}}),
    ],
)
def test_line_that_is_left_out_loses_no_units(shop, headings, original, corrected, options):
    shop.put_location("north")
    wrong = shop.deliver(headings, original)
    before = shop.received()
    with pytest.raises(InvalidRequest, match="delete the line from the file"):
        shop.deliver(headings, corrected, replaces=wrong.import_id, **options)
    assert shop.received() == before


def test_total_zero_and_footer_do_not_keep_a_correction_from_lowering(shop):
    wrong = shop.deliver(PLAIN, "A,50 B,3")
    shop.deliver(PLAIN, "A,48 B,0 Total,48 Thanks,", replaces=wrong.import_id)
    assert shop.received() == [48, 0, 0]


@pytest.mark.parametrize("units", [50, 52])
def test_line_can_be_rejected_if_no_units_are_lost(shop, units):
    wrong = shop.deliver(NOTE, "7,A,50 7,B,x", on_error="skip")
    shop.deliver(NOTE, f"7,A,{units} 7,B,x", replaces=wrong.import_id, on_error="skip")
    assert shop.received() == [units, 0, 0]


def test_corrected_note_is_no_repeat_of_another_file(shop):
    wrong = shop.deliver(NOTE, "7,A,50")
    shop.deliver(f"{NOTE},note", "7,A,48,pallet", repeated_file="book")
    shop.deliver(NOTE, "7,A,48", replaces=wrong.import_id)
    assert shop.received() == [96, 0, 0]


def test_further_note_of_a_corrected_file_is_still_screened(shop):
    shop.deliver(NOTE, "8,A,5 8,C,9")
    wrong = shop.deliver(NOTE, "7,A,50 7,B,3")
    shop.deliver(NOTE, "7,A,48 8,A,5 8,C,9", replaces=wrong.import_id)
    assert shop.received() == [53, 0, 9]


def test_note_of_another_import_replaces_nothing(shop):
    shop.deliver(f"{NOTE},note", "8,C,9,pallet")
    wrong = shop.deliver(NOTE, "7,A,50")
    with pytest.raises(InvalidRequest, match="is skipped"):
        shop.deliver(NOTE, "8,C,9", replaces=wrong.import_id)
    assert shop.received() == [50, 0, 9]


def test_rejected_lines_complete_their_import_despite_replaces(shop):
    rest = shop.folder / "rest.csv"
    first = shop.deliver(NOTE, "7,A,5 7,B,3O", on_error="skip", refused_to=rest)
    rejected = rest.read_text()
    rest.write_text(rejected.replace("3O", "30"))
    second = shop.import_file(rest, kind="receive", replaces=first.import_id)
    assert (second.replaces, shop.received()) == (None, [5, 30, 0])
    rest.write_text(rejected.replace("3O", "3"))
    shop.import_file(rest, kind="receive", replaces=second.import_id)
    assert shop.received() == [5, 3, 0]


def test_line_that_is_added_to_rejected_lines_corrects_nothing(shop):
    rest = shop.folder / "rest.csv"
    first = shop.deliver(NOTE, "7,A,50 7,B,3O", on_error="skip", refused_to=rest)
    rest.write_text(rest.read_text().replace("3O", "30") + "7,A,5,,\n")
    with pytest.raises(InvalidRequest, match="line 3 is not one of the rejected lines"):
        shop.import_file(rest, kind="receive", replaces=first.import_id)
    assert shop.received() == [50, 0, 0]


def test_rejected_lines_of_a_replaced_import_are_refused(shop):
    rest = shop.folder / "rest.csv"
    first = shop.deliver(NOTE, "7,A,5 7,B,3O", on_error="skip", refused_to=rest)
    whole = shop.deliver(NOTE, "7,A,5 7,B,30", replaces=first.import_id)
    rest.write_text(rest.read_text().replace("3O", "30"))
    for replaces in None, first.import_id, whole.import_id:
        with pytest.raises(InvalidRequest, match=f"{whole.import_id} has replaced"):
            shop.import_file(rest, kind="receive", replaces=replaces)
    assert shop.received() == [5, 30, 0]


def test_rejected_lines_of_a_corrected_file_complete_it(shop):
    rest = shop.folder / "rest.csv"
    wrong = shop.deliver(NOTE, "7,A,5")
    shop.deliver(NOTE, "7,A,6 7,B,3O", replaces=wrong.import_id, on_error="skip", refused_to=rest)
    rest.write_text(rest.read_text().replace("3O", "30"))
    shop.import_file(rest, kind="receive")
    assert shop.received() == [6, 30, 0]


# --- the original comes again -------------------------------------------------------------------


@pytest.mark.parametrize("days", [0, 3])
@pytest.mark.parametrize("import_id", [None, "monday"])
def test_replaced_import_counts_as_booked_while_a_successor_stands(shop, import_id, days):
    latest = shop.deliver(NOTE, "7,A,50", import_id=import_id)
    for units in 48, 47:
        latest = shop.deliver(NOTE, f"17,A,{units}", replaces=latest.import_id)
        shop.now.now_us += days * DAY_US
        # As with any booked file that the ledger no longer shows, a later repeat is asked about.
        skips = {"repeated_file": "skip"} if days and not import_id else {}
        report = shop.deliver(NOTE, "7,A,50", import_id=import_id, **skips)
        assert (report.replayed, shop.received()) == (1, [units, 0, 0])
        assert any(f"{latest.import_id} has replaced" in note for note in report.notes)
    shop.undo_import(latest.import_id)
    shop.deliver(NOTE, "7,A,50", import_id=import_id)
    assert shop.received() == [50, 0, 0]


@pytest.mark.parametrize(("label", "units"), [("skip", 48), ("book", 98)])
def test_replaced_file_without_a_number_may_later_be_further_goods(shop, label, units):
    shop.deliver(PLAIN, "A,48", replaces=shop.deliver(PLAIN, "A,50").import_id)
    shop.now.now_us += 7 * DAY_US
    shop.answer(PLAIN, "A,50", label)
    assert shop.received() == [units, 0, 0]


def test_id_of_a_replaced_import_is_refused_for_other_rows(shop):
    shop.deliver(NOTE, "7,A,50", import_id="monday")
    shop.deliver(NOTE, "7,A,48", replaces="monday")
    with pytest.raises(ImportRejected, match="already used for different rows"):
        shop.deliver(NOTE, "8,B,1", import_id="monday")


@pytest.mark.parametrize("import_id", [None, "monday"])
@pytest.mark.parametrize("dry_run", [False, True])
def test_replaced_delivery_of_an_order_is_not_booked_again(shop, import_id, dry_run):
    shop.expect({"A": 100}, reference="PO-7")
    options = {"against": "auto", "import_id": import_id}
    shop.deliver(NOTE, "7,A,48", replaces=shop.deliver(NOTE, "7,A,50", **options).import_id)
    assert shop.deliver(NOTE, "7,A,50", dry_run=dry_run, **options).replayed == 1
    assert shop.received() == [48, 0, 0]


@pytest.mark.parametrize("import_id", [None, "monday"])
def test_interrupted_import_is_not_resumed_after_its_replacement(shop, monkeypatch, import_id):
    monkeypatch.setattr(batching, "BATCH_ROWS", 1)
    with monkeypatch.context() as patch:
        patch.setattr(BatchImport, "_create_items", AsyncMock(side_effect=[None, InterruptedError]))
        with pytest.raises(InterruptedError):
            shop.deliver(NOTE, "7,A,50 7,B,3", import_id=import_id)
    shop.deliver(NOTE, "7,A,48 7,B,3", replaces=read_mark(last_entry(shop).note).import_id)
    shop.deliver(NOTE, "7,A,50 7,B,3", import_id=import_id)
    assert shop.received() == [48, 3, 0]


def test_original_can_replace_its_successor(shop):
    shop.deliver(NOTE, "7,A,50", import_id="monday")
    corrected = shop.deliver(NOTE, "7,A,48", replaces="monday")
    shop.deliver(NOTE, "7,A,50", import_id="monday", replaces=corrected.import_id)
    shop.deliver(NOTE, "7,A,50", import_id="monday")
    assert shop.received() == [50, 0, 0]


def test_replacement_that_has_been_replaced_is_not_booked_again(shop):
    wrong = shop.deliver(NOTE, "7,A,50")
    second = shop.deliver(NOTE, "7,A,48", replaces=wrong.import_id)
    third = shop.deliver(NOTE, "7,A,47", replaces=second.import_id)
    with pytest.raises(InvalidRequest, match=f"{third.import_id} has already replaced"):
        shop.deliver(NOTE, "7,A,48", replaces=wrong.import_id)


def test_undo_of_a_corrected_file_says_that_neither_version_stays(shop):
    wrong = shop.deliver(NOTE, "7,A,50")
    assert not shop.undo_import(wrong.import_id, dry_run=True).notes
    corrected = shop.deliver(NOTE, "7,A,48", replaces=wrong.import_id)
    (note,) = shop.undo_import(corrected.import_id, dry_run=True).notes
    assert "neither version" in note
