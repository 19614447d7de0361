"""Which columns an answer proposes as the quantity."""

import pytest
from attrs import evolve
from support.files.text_imports import TextImporter

from distinv import AnswerNeeded, InventoryStore


@pytest.fixture
def shop(tmp_path):
    with InventoryStore() as store:
        yield TextImporter(store, tmp_path / "list.csv", kind="set")


def proposed(shop, text, **options):
    """Return the columns that the answers would read as stock."""
    with pytest.raises(AnswerNeeded) as caught:
        shop.run(text, **options)
    return {
        label
        for question in caught.value.questions
        for answer in question.answers
        for label, role in answer.options.get("columns", {}).items()
        if role.startswith("on_hand")
    }


@pytest.mark.parametrize("heading", ["Price", "Total €", "SEO Score", "seo_score", "Review count"])
def test_prices_and_scores_are_no_rivals_of_the_stock(shop, heading):
    shop.run(f"SKU,Stock,{heading}\nA,8,51\nB,9,2\nC,,70")
    assert shop.stock == {"A": 8, "B": 9}


@pytest.mark.parametrize("heading", ["Anna", "Monday", "Check", "Seen", "New", "2nd round"])
@pytest.mark.parametrize(
    "rows",
    [
        pytest.param("A,8,7\nB,9,9\nC,20,22", id="close"),
        pytest.param("A,0,7\nB,0,9\nC,0,22", id="books of zero"),
        pytest.param("A,800,7\nB,1,90\nC,-5,22", id="books far off"),
        pytest.param("A,8,51\nB,,9\nC,,22", id="sparse books"),
        pytest.param("A,8,\nB,9,\nC,20,0", id="sparse count"),
        pytest.param("A,8,ok\nB,9,ok\nC,20,3", id="ticked off"),
    ],
)
def test_count_under_an_unknown_heading_is_proposed(shop, heading, rows):
    assert heading in proposed(shop, f"SKU,Stock,{heading}\n{rows}")
    assert shop.stock == {}


@pytest.mark.parametrize("rows", ["A,8,7\nB,9,30", "A,0,7\nB,0,30", "A,8,\nB,,30"])
def test_heading_that_may_be_a_count_is_proposed_unless_its_numbers_are_far_off(shop, rows):
    assert "Review count" in proposed(shop, f"SKU,Stock,Review count\n{rows}")


def test_missing_quantity_is_not_sought_among_prices_and_scores(shop):
    text = "SKU,Price,SEO Score,Total,Anna\nA,3,51,7,7\nB,4,60,9,8"
    assert proposed(shop, text) == {"Total", "Anna"}


def test_score_is_not_the_stock_of_a_location(shop):
    shop.store.put_location("north")
    shop.run("SKU,main,north,SEO Score\nA,3,4,51")
    assert shop.stock == {"A": 3, "A@north": 4}


def test_price_does_not_replace_the_quantity_of_a_layout(shop):
    layout = shop.run("SKU,Stock\nA,3").layout
    assert proposed(shop, "SKU,Price,Anna\nA,5,4", layout=layout) == {"Anna"}


def test_score_can_be_chosen_as_the_quantity(shop):
    shop.run("SKU,Score\nA,3", columns={"Score": "on_hand"})
    assert shop.stock == {"A": 3}


def test_price_is_not_proposed_as_the_quantity_of_scans(shop):
    layout = shop.run("SKU,Price\nA,\nA,", columns={"Price": ""}).layout
    guessed = evolve(layout, decided={}, guessed={"scans": True, "columns.Price": "ignore"})
    assert proposed(shop, "SKU,Price\nA,5\nB,9", layout=guessed) == set()


@pytest.mark.parametrize("heading", ["Menge VK", "Qty (PU)", "Stock Costa Mesa"])
def test_only_column_of_quantities_is_proposed_despite_a_word_for_money(shop, heading):
    assert proposed(shop, f"SKU,{heading}\nA,8\nB,9") == {heading}
