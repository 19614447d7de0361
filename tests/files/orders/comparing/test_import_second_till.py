"""A till gets a name only when its files are first mistaken for those of another."""

import pytest
from support.dated_shop import DatedShop
from support.files.reports import report_of

from distinv import AnswerNeeded

DAYS = "Day,SKU,Qty"
MONDAY = "2026-03-02"
TUESDAY = "2026-03-03"


class Shop(DatedShop):
    def sell(self, *lines, **options):
        self.file.write_text("\n".join(lines))
        options["unnumbered_sales"] = "Receipt" not in lines[0]
        return report_of(self.import_file, self.file, kind="orders", **options)

    def answer(self, words, *lines, **options):
        with pytest.raises(AnswerNeeded) as asked:
            self.sell(*lines, **options)
        (question,) = asked.value.questions
        answer = next(each for each in question.answers if each.label.startswith(words))
        self.sell(*lines, **answer.added_to(options))


@pytest.fixture
def shop(tmp_path):
    with Shop() as opened:
        opened.file = tmp_path / "sales.csv"
        yield opened


def test_timed_day_from_before_the_name_is_not_booked_again(shop):
    monday = f"{MONDAY} 10:00,MUG,3"
    shop.at(20).sell("Date,SKU,Qty", monday)
    shop.at(44).sell("Date,SKU,Qty", monday, f"{TUESDAY} 11:00,MUG,1", source="till 2")
    assert shop.mugs == 16


@pytest.mark.parametrize(("words", "mugs"), [("skip", 16), ("book them", 13)])
def test_short_day_from_before_the_name_may_be_equal_by_chance(shop, words, mugs):
    shop.at(20).sell(DAYS, f"{MONDAY},MUG,3")
    shop.at(44).answer(words, DAYS, f"{MONDAY},MUG,3", f"{TUESDAY},MUG,1", source="till 2")
    assert shop.mugs == mugs


def test_report_from_before_the_name_can_grow(shop):
    options = {"source": "till 2", "sales_reports": "cumulative"}
    shop.at(12).sell(DAYS, f"{MONDAY},MUG,3")
    shop.at(15).answer("book the difference", DAYS, f"{MONDAY},MUG,5", **options)
    shop.at(20).sell(DAYS, f"{MONDAY},MUG,6", **options)
    assert shop.mugs == 14


def test_named_till_is_not_compared_with_later_reports_without_a_name(shop):
    shop.at(20).sell(DAYS, f"{MONDAY},MUG,1", source="till 2")
    shop.at(43).sell(DAYS, f"{TUESDAY},MUG,2")
    shop.at(44).sell(DAYS, f"{TUESDAY},MUG,3", source="till 2")
    assert shop.mugs == 14


def test_receipts_with_booked_numbers_can_be_from_a_second_till(shop):
    headings = "Receipt,Date,SKU,Qty"
    shop.at(20).sell(headings, f"1,{MONDAY} 10:00,MUG,3")
    other = headings, f"1,{MONDAY} 11:00,MUG,2"
    (question,) = shop.sell(*other).questions
    (answer,) = [each for each in question.answers if "second till" in each.label]
    shop.sell(*other, **answer.options)
    assert shop.mugs == 15


def test_very_same_file_from_before_the_name_is_not_booked_again(shop):
    lines = "Date,SKU,Qty", f"{MONDAY} 10:00,MUG,3"
    shop.at(20).sell(*lines)
    shop.at(44).sell(*lines, source="till 2")
    assert shop.mugs == 17


def test_equal_files_of_two_tills_stay_two_reports(shop):
    shop.at(12).sell(DAYS, f"{MONDAY},MUG,3")
    shop.at(13).answer("book them", DAYS, f"{MONDAY},MUG,3", source="till 2")
    shop.at(15).answer("book the difference", DAYS, f"{MONDAY},MUG,5", source="till 2")
    shop.at(20).answer("book the difference", DAYS, f"{MONDAY},MUG,7", source="till 2")
    assert shop.mugs == 10
