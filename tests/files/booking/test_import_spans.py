"""An import asks if it cannot order a row and a count, and the true answer gives the true stock."""

import os
from datetime import timedelta

import pytest
from attrs import evolve
from support.dated_shop import DatedShop, hour
from support.overwrites import send_overwrite

from distinv import AnswerNeeded, InvalidRequest, Layout, calls
from distinv.files.booking.time_checks import RECOUNT

DELIVERY = "sku,quantity\nMUG,5\n"
LIST = "sku,on_hand\nMUG,20\n"
DAYS_SALES = "reference,sku,quantity,Date\n17,MUG,5,2026-03-02\n"


class Shop(DatedShop):
    def load(self, kind, text=None, **options):
        """Import a text, or else the file as it is."""
        if text is not None:
            self.file.write_text(text)
        return self.import_file(self.file, kind=kind, **options)

    def question(self, kind, text=None, **options):
        """Return the only question about a file, of which nothing may be booked."""
        before = list(self.iter_levels())
        with pytest.raises(AnswerNeeded) as asked:
            self.load(kind, text, **options)
        assert list(self.iter_levels()) == before
        (question,) = asked.value.questions
        return question

    def answer(self, words, kind, text=None, **options):
        """Import a file with the only answer whose label has these words."""
        answers = self.question(kind, text, **options).answers
        (answer,) = [each for each in answers if words in each.label]
        return self.load(kind, **answer.added_to(options))


@pytest.fixture
def shop(tmp_path):
    with Shop() as opened:
        opened.file = tmp_path / "file.csv"
        yield opened


# --- When did these goods move? -----------------------------------------------------------------


@pytest.mark.parametrize(("counted", "side"), [(25, "them before"), (20, "them after")])
def test_undated_delivery_asks_for_its_side_of_a_count(shop, counted, side):
    shop.at(12).count_mugs(counted)
    shop.at(20).answer(side, "receive", DELIVERY)
    assert shop.mugs == 25


def test_undated_delivery_is_not_compared_with_a_count_of_over_14_days_ago(shop):
    shop.at(12).count_mugs(20)
    shop.at(15 * 24).load("receive", DELIVERY)
    assert shop.mugs == 25


def test_delivery_can_lie_between_the_counts_of_its_items(shop):
    shop.put_item("CUP")
    shop.at(8).count_mugs(20)
    shop.at(12).set_on_hand("CUP", 3, force=True)
    shop.at(20).answer("between", "receive", DELIVERY + "CUP,3\n")
    assert (shop.mugs, shop.level("CUP").on_hand) == (25, 3)


def test_report_that_a_count_divides_is_booked_only_after_a_recount(shop):
    report = "sku,quantity\nMUG,5\n"
    shop.at(12).count_mugs(17)
    with pytest.raises(InvalidRequest, match="divides the lines of 'MUG'"):
        shop.at(20).answer("partly", "orders", report, unnumbered_sales=True)
    assert shop.mugs == 17
    shop.count_mugs(15)
    shop.at(21).answer("them before", "orders", report, unnumbered_sales=True)
    assert shop.mugs == 15


def test_undated_sales_begin_where_the_previous_report_ended(shop):
    shop.at(7).count_mugs(20)
    shop.at(20).answer("them after", "orders", "sku,quantity\nMUG,5\n", unnumbered_sales=True)
    shop.at(44).load("orders", "sku,quantity\nMUG,3\n", unnumbered_sales=True)
    assert shop.mugs == 12


def test_days_on_either_side_of_a_count_ask_nothing(shop):
    shop.at(12).count_mugs(18)
    sales = "reference,sku,quantity,Date\n1,MUG,2,2026-03-01\n2,MUG,3,2026-03-03\n"
    shop.at(60).load("orders", sales)
    assert shop.mugs == 15


@pytest.mark.parametrize(("counted_at", "counted"), [(7, 20), (19, 15)])
def test_saved_opening_hours_settle_a_count_outside_them(shop, counted_at, counted):
    shop.at(counted_at).count_mugs(counted)
    assert shop.at(22).question("orders", DAYS_SALES).kind == "moved"
    layout = shop.load("orders", hours="09:00-18:00", dry_run=True).layout
    shop.load("orders", layout=Layout.from_toml(layout.to_toml()))
    assert shop.mugs == 15


def test_count_at_closing_time_precedes_the_next_undated_report(shop):
    options = {"unnumbered_sales": True, "hours": "09:00-18:00"}
    shop.at(18).count_mugs(15)
    shop.at(22).load("orders", "sku,quantity\nMUG,5\n", **options)
    shop.at(24 + 22).load("orders", "sku,quantity\nMUG,3\n", **options)
    assert shop.mugs == 12


@pytest.mark.parametrize(
    ("imported_at", "counted", "hours"), [(22, 15, "08:00-22:00"), (8.5, 12, "09:00-24:00")]
)
def test_offered_hours_settle_a_morning_count_between_undated_reports(
    shop, imported_at, counted, hours
):
    options = {"unnumbered_sales": True}
    shop.at(imported_at).load("orders", "sku,quantity\nMUG,5\n", **options)
    shop.at(24 + 8).count_mugs(counted)
    shop.at(24 + imported_at).answer(hours, "orders", "sku,quantity\nMUG,3\n", **options)
    assert shop.mugs == 12


def test_evening_import_offers_no_hours_that_begin_with_it(shop):
    shop.at(8).count_mugs(20)
    question = shop.at(22).question("orders", "sku,quantity\nMUG,3\n", unnumbered_sales=True)
    offered = [each.options["hours"] for each in question.answers if "hours" in each.options]
    assert offered == ["00:00-08:00"]


def test_count_during_the_opening_hours_still_asks(shop):
    shop.at(12).count_mugs(20)
    shop.at(22).answer("them after", "orders", DAYS_SALES, hours="09:00-18:00")
    assert shop.mugs == 15


def test_answer_does_not_cover_a_later_count(shop):
    shop.at(8).count_mugs(20)
    after = shop.at(10).question("receive", DELIVERY).answers[1]
    shop.at(12).count_mugs(25)
    shop.at(20).answer("them before", "receive", **after.options)
    assert shop.mugs == 25


def test_delivery_before_a_count_of_a_minute_ago_is_not_added_to_it(shop):
    shop.at(12).count_mugs(25)
    shop.at(12 + 1 / 60).answer("them before", "receive", DELIVERY)
    assert shop.mugs == 25


@pytest.mark.parametrize(
    "options", [{"hours": "9-18"}, {"hours": "18:00-09:00"}, {"moved": {"undated": "soon"}}]
)
def test_invalid_answer_is_rejected(shop, options):
    with pytest.raises(InvalidRequest, match="must"):
        shop.load("receive", DELIVERY, **options)


def test_corrected_delivery_keeps_the_span_of_its_original(shop):
    note = "delivery note,sku,quantity\n7,MUG,{}\n"
    shop.at(8).load("receive", note.format(50))
    shop.at(12).count_mugs(25)
    shop.at(20).answer("difference", "receive", note.format(5))
    assert shop.mugs == 25


def test_difference_of_a_later_report_begins_when_the_earlier_one_was_booked(shop):
    report = "Date,sku,quantity\n2026-03-02,MUG,{}\n"
    options = {"unnumbered_sales": True, "sales_reports": "cumulative"}
    shop.at(7).count_mugs(20)
    shop.at(12).answer("them after", "orders", report.format(3), **options)
    shop.at(15).load("orders", report.format(5), **options)
    assert shop.mugs == 15
    shop.at(19).count_mugs(14)
    shop.at(20).answer("them before", "orders", report.format(6), **options)
    assert shop.mugs == 14


def test_rejected_lines_of_a_list_keep_the_time_that_now_stood_for(shop):
    rest = shop.file.with_name("rest.csv")
    options = {"occurred_at": "now", "on_error": "skip", "refused_to": rest}
    shop.at(8).load("set", "sku,on_hand\nCUP,1\nJUG,2\nMUG,ten\n", create=True, **options)
    shop.at(12).ship({"MUG": 4})
    shop.at(20).load("set", rest.read_text("utf-8-sig").replace("ten", "10"))
    assert shop.mugs == 6


# --- Did the count include these goods? ---------------------------------------------------------


@pytest.mark.parametrize(("counted", "side"), [(25, "includes them"), (20, "leave them")])
def test_back_dated_count_asks_about_a_delivery_that_was_booked_since(shop, counted, side):
    shop.at(15).load("receive", DELIVERY)
    sheet = f"sku,on_hand\nMUG,{counted}\n"
    shop.at(20).answer(side, "set", sheet, occurred_at=hour(12))
    assert shop.mugs == 25


def test_preview_of_a_back_dated_count_shows_the_effect_of_the_answer(shop):
    shop.at(15).load("receive", DELIVERY)
    sheet = "sku,on_hand\nMUG,24\n"
    report = shop.at(20).answer("includes them", "set", sheet, occurred_at=hour(12), dry_run=True)
    assert [(change.before, change.after) for change in report.largest_changes] == [(25, 24)]
    assert shop.mugs == 25


def test_back_dated_count_names_the_day_in_doubt_and_all_items_to_count_again(shop):
    skus = [f"CUP-{number}" for number in range(7)]
    shop.execute([calls.put_item(sku) for sku in skus])
    rows = [f"2026-03-0{day},{sku},1\n" for day in (2, 3) for sku in skus]
    shop.at(50).load("receive", "Delivered on,sku,quantity\n" + "".join(rows))
    sheet = "sku,on_hand\n" + "".join(f"{sku},1\n" for sku in skus)
    text = shop.question("set", sheet, occurred_at=hour(12)).text
    assert "booked as of 2026-03-02 23:59" in text
    assert all(sku in text for sku in skus)


def test_back_dated_stocktake_asks_too(shop):
    shop.at(15).load("receive", DELIVERY)
    count = shop.at(20).open_count()
    shop.answer(
        "includes them", "count", "sku,on_hand\nMUG,25\n", count=count, occurred_at=hour(12)
    )
    shop.apply_count(count)
    assert shop.mugs == 25


def test_back_dated_count_does_not_ask_about_an_exact_time(shop):
    shop.at(15).load("receive", DELIVERY, occurred_at=hour(14))
    shop.at(20).load("set", LIST, occurred_at=hour(12))
    assert shop.mugs == 25


# --- When were these figures true? --------------------------------------------------------------


def write_list_at_eight_and_sell(shop):
    shop.file.write_text(LIST)
    os.utime(shop.file, (hour(8).timestamp(),) * 2)
    shop.at(12).ship({"MUG": 4})
    shop.at(20)


@pytest.mark.parametrize(("words", "shelf"), [("true now", 20), ("was saved", 16)])
def test_undated_list_asks_for_its_time(shop, words, shelf):
    write_list_at_eight_and_sell(shop)
    shop.answer(words, "set")
    assert shop.mugs == shelf


@pytest.mark.parametrize(("time", "shelf"), [("now", 20), ("file", 16)])
def test_layout_gives_a_feed_its_time(shop, time, shelf):
    write_list_at_eight_and_sell(shop)
    layout = evolve(shop.load("set", occurred_at="now", dry_run=True).layout, time=time)
    report = shop.load("set", layout=Layout.from_toml(layout.to_toml()))
    assert (shop.mugs, report.layout.time) == (shelf, time)


def test_first_lists_of_a_program_ask_nothing(shop):
    for cups in 9, 7:
        shop.load("set", f"sku,on_hand\nCUP,{cups}\n", create=True)
    assert shop.level("CUP").on_hand == 7


def test_first_list_is_asked_about_once_when_earlier_sales_arrive(shop):
    shop.at(24 + 8).load("set", "sku,on_hand\nCUP,9\n", create=True)  # It was true on day 1.
    sales = "reference,sku,quantity,Date\n1,CUP,2,2026-02-28\n2,CUP,3,2026-03-02\n"
    question = shop.at(24 + 20).question("orders", sales)
    assert question.kind == "figures_time"
    shop.load("orders", list_times={question.subject: hour(-4).isoformat()})
    assert shop.level("CUP").on_hand == 6
    shop.load("orders", "reference,sku,quantity,Date\n3,CUP,1,2026-03-02\n")
    assert shop.level("CUP").on_hand == 5


@pytest.mark.usefixtures("paid_at_till")
def test_answer_about_a_list_keeps_the_goods_of_an_order_that_was_cancelled_since(shop):
    headings = "reference,sku,quantity,occurred_at,status\n"
    order = f"1,MUG,3,{hour(8).isoformat()}"
    shop.at(9).load("orders", f"{headings}{order},paid\n")
    send_overwrite(shop.at(10), "MUG", 17)
    shop.at(11).load("orders", f"{headings}{order},cancelled\n")
    assert shop.mugs == 20
    shop.at(20).answer("when they were entered", "receive", delivery_at(9))
    assert shop.mugs == 20


@pytest.mark.parametrize("answers", [{}, {"list_times": {"by-hand": "entered"}}])
def test_open_stocktake_does_not_hide_the_count_that_has_followed_a_list(shop, answers):
    send_overwrite(shop.at(10), "MUG", 17)
    shop.at(12).count_mugs(22)
    shop.at(14).record_count(shop.open_count(), {"MUG": 22})
    text = delivery_at(9) + f"MUG,2,{hour(11).isoformat()}\n"
    assert not shop.at(20).load("receive", text, dry_run=True, **answers).largest_changes
    shop.load("receive", **answers)
    assert shop.mugs == 22


def test_answer_about_a_list_does_not_hide_a_later_line_of_an_open_stocktake(shop):
    send_overwrite(shop.at(-20), "MUG", 17)
    shop.at(12).record_count(shop.open_count(), {"MUG": 12})
    options = {"list_times": {"by-hand": "entered"}}
    question = shop.at(30).question("receive", "sku,quantity,Date\nMUG,5,2026-03-02\n", **options)
    assert question.kind == "moved"


def test_count_before_the_import_is_no_reason_to_count_again(shop):
    shop.at(12).count_mugs(20)
    report = shop.at(20).load("receive", DELIVERY, occurred_at="now")
    assert RECOUNT not in report.notes


def delivery_at(number):
    return f"sku,quantity,occurred_at\nMUG,5,{hour(number).isoformat()}\n"


# --- distinv's own exports ----------------------------------------------------------------------


def export_and_sell(shop, **options):
    shop.execute([calls.put_item("PLATE"), calls.receive({"PLATE": 777})])
    shop.at(8).export(shop.file, **options)
    shop.at(12).ship({"MUG": 4})
    shop.at(20)


@pytest.mark.parametrize(
    ("name", "options"), [("a.csv", {}), ("a.csv", {"for_excel": True}), ("a.jsonl", {})]
)
def test_only_the_edited_figures_of_an_export_are_counts(shop, name, options):
    shop.file = shop.file.with_name(name)
    export_and_sell(shop, **options)
    shop.file.write_bytes(shop.file.read_bytes().replace(b"777", b"775"))
    report = shop.answer("true now", "set", guess=False)
    assert (report.applied, shop.mugs, shop.level("PLATE").on_hand) == (1, 16, 775)
    shop.ship({"MUG": 1}, occurred_at=hour(7))  # No count of the mugs hides this sale.
    assert shop.mugs == 15


@pytest.mark.parametrize(("words", "shelf"), [("keep", 16), ("restore", 20)])
@pytest.mark.parametrize("name", ["a.csv", "a.xlsx"])
def test_unedited_export_asks_whether_to_restore_it(shop, name, words, shelf):
    shop.file = shop.file.with_name(name)
    export_and_sell(shop)
    shop.answer(words, "set")
    assert shop.mugs == shelf


def test_unedited_export_of_the_present_stock_changes_nothing(shop):
    shop.export(shop.file)
    report = shop.at(20).load("set")
    assert (report.applied, report.errors, shop.mugs) == (0, (), 20)


def test_export_of_an_earlier_moment_has_that_time(shop):
    shop.at(12).ship({"MUG": 4})
    shop.at(20).export(shop.file, at=hour(12) - timedelta(minutes=1))
    assert shop.question("set").kind == "unedited_figures"
