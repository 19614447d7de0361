"""Reports and Reordering count an imported row on its own date, but never across a count."""

import csv
from datetime import datetime, time, timedelta, timezone

import anyio
import pytest
from support.files.deliveries import DAY_US, NOTE, DeliveryShop

from distinv import AnswerNeeded
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.files.booking.jobs.importing import RunOptions, UploadOptions
from distinv.files.import_export import import_file
from distinv.import_options import ImportOptions
from distinv.model import datetime_of
from distinv.web.page.buying.recent_sales import SalesReader

DATED = f"Date,{NOTE}"
ORDERS = "Order,Order date,Status,SKU,Quantity"


@pytest.fixture
def shop(tmp_path):
    with DeliveryShop(tmp_path) as store:
        store.now.now_us += 60 * DAY_US
        yield store


def day(shop, days_ago):
    return datetime_of(shop.now.now_us).astimezone().date() - timedelta(days=days_ago)


def noon(shop, days_ago):
    return datetime.combine(day(shop, days_ago), time(12)).astimezone()


def figures(shop, days_ago, *columns):
    """Return A's figures in the report of one day."""
    path = shop.folder / "report.csv"
    period = {"since": day(shop, days_ago), "until": day(shop, days_ago)}
    shop.export(path, what="report", dated_by="event", **period)
    row = next(csv.DictReader(path.read_text().splitlines()))
    return [int(row[column]) for column in columns]


def answered(call, label):
    with pytest.raises(AnswerNeeded) as asked:
        call()
    answers = asked.value.questions[0].answers
    return call(**next(each for each in answers if label in each.label).options)


def count(shop, units, days_ago, **options):
    when = noon(shop, days_ago)
    shop.set_on_hand("A", units, force=True, reason="count", occurred_at=when, **options)


@pytest.mark.parametrize(("kind", "column"), [("receive", "received"), ("adjust", "adjusted")])
def test_plain_date_is_the_day_in_the_report(shop, kind, column):
    shop.deliver(DATED, f"{day(shop, 35)},7,A,30", kind)
    assert figures(shop, 36, column, "closing") == [0, 100]
    assert figures(shop, 35, column, "closing") == [30, 130]
    assert figures(shop, 0, column, "opening") == [0, 130]


def test_order_date_of_a_delivery_is_not_its_own(shop):
    shop.deliver(f"Order date,{NOTE}", f"{day(shop, 35)},7,A,30")
    assert figures(shop, 0, "received") == [30]


@pytest.mark.parametrize("answer", ["replaces", "repeated_file"])
def test_correction_keeps_the_date_of_its_original(shop, answer):
    wrong = shop.deliver(DATED, f"{day(shop, 35)},7,A,30")
    shop.deliver(NOTE, "7,A,28", **{answer: wrong.import_id if answer == "replaces" else "replace"})
    assert figures(shop, 35, "received") == [28]
    assert figures(shop, 0, "received", "closing") == [0, 128]


@pytest.mark.parametrize(("side", "days_ago", "stock"), [("before", 35, 90), ("after", 0, 120)])
def test_own_date_stays_on_the_answered_side_of_a_count(shop, side, days_ago, stock):
    count(shop, 90, 20)
    answered(lambda **options: shop.deliver(DATED, f"{day(shop, 35)},7,A,30", **options), side)
    assert figures(shop, days_ago, "received") == [30]
    assert figures(shop, 20, "received", "closing") == [0, 90]
    assert shop.level("A").on_hand == stock


@pytest.mark.parametrize(("side", "stock"), [("before", 90), ("after", 120)])
def test_own_date_does_not_cross_a_count_that_is_entered_later(shop, side, stock):
    shop.deliver(DATED, f"{day(shop, 35)},7,A,30")
    shop.now.now_us += DAY_US
    answered(lambda **options: count(shop, 90, 20, **options), side)
    assert figures(shop, 10, "closing") == [90]
    assert figures(shop, 1, "received", "closing") == [30, stock]


def test_typed_note_gives_no_date(shop):
    imported = shop.deliver(DATED, f"{day(shop, 35)},7,A,30")
    (entry,) = shop.iter_ledger(since=imported.seq)
    shop.receive({"A": 5}, note=entry.note)
    assert figures(shop, 0, "received") == [5]


@pytest.mark.parametrize("hours", [-5, 9])
@pytest.mark.parametrize(
    ("kind", "headings", "row", "days_ago", "column"),
    [
        ("receive", DATED, "{},7,A,3", 5, "received"),
        ("receive", f"Delivered,{NOTE}", "{},7,A,3", 5, "received"),
        ("orders", "Receipt,Date,SKU,Quantity", "1,{},A,3", 5, "sold"),
        ("orders", "Order,Ship date,SKU,Quantity", "1,{},A,3", 5, "sold"),
        ("orders", ORDERS, "1,{},completed,A,3", 5, "sold"),
        ("orders", ORDERS, "1,{},completed,A,3", 20, "sold"),
    ],
)
def test_day_is_kept_in_another_time_zone(shop, hours, kind, headings, row, days_ago, column):
    path = shop.folder / "upload.csv"
    path.write_text(f"{headings}\n{row.format(day(shop, days_ago))}\n")
    zone = timezone(noon(shop, days_ago).utcoffset() + timedelta(hours=hours))
    unused = dict.fromkeys(["layout", "import_id", "progress", "count", "refused_to"])
    run = RunOptions(
        kind=kind, on_error="stop", dry_run=False, upload=UploadOptions(zone=zone), **unused
    )
    run_now(import_file(backend_of(shop), path, ImportOptions(), run))
    assert figures(shop, days_ago, column) == [3]


def test_return_does_not_take_the_date_of_its_sale(shop):
    shop.load(f"{ORDERS},returned_quantity", f"1,{day(shop, 5)},completed,A,3,1")
    assert figures(shop, 5, "sold", "returned") == [3, 0]


def test_orders_that_were_gone_at_a_count_keep_their_dates(shop):
    count(shop, 20, 1)
    rows = " ".join(f"{days},{day(shop, days)},completed,A,1" for days in range(9, 29))
    gone = {"orders": f"before {noon(shop, 1).isoformat()}"}
    assert shop.load(ORDERS, rows, moved=gone).applied == 20
    assert figures(shop, 9, "sold") == [1]
    assert figures(shop, 1, "sold", "closing") == [0, 20]
    sales = anyio.run(SalesReader().read, backend_of(shop), shop.now.now_us)
    assert sales.idle_days("main") == 9
