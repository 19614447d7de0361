"""The questions about a file whose required columns have unknown headings."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.files.text_imports import TextImporter

from distinv import AnswerNeeded, InventoryStore

pytestmark = pytest.mark.usefixtures("current_files")

TILL_REPORT = "SKU;Sold;Takings\nCUP;3;28,50\nJUG;1;12,00\n"


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[TextImporter]:
    with InventoryStore() as store:
        store.put_item("CUP")
        store.put_item("JUG")
        yield TextImporter(store, tmp_path / "file.csv", create=True)


def offered(shop: TextImporter, kind: str, text: str) -> dict[str, list[Any]]:
    """Return the column mappings that the answers offer, for each missing role."""
    with pytest.raises(AnswerNeeded) as raised:
        shop.run(text, kind)
    return {
        question.subject: [answer.options.get("columns") for answer in question.answers]
        for question in raised.value.questions
    }


@pytest.mark.parametrize("title", ["", "Purchase order 7;;;\n"])
def test_data_row_with_a_known_word_is_not_the_heading_row(shop, title):
    text = title + "Ours;Description;Wanted;Unit\nCUP;Blue cup;24;pcs\nJUG;Red jug;12;pcs\n"
    answers = offered(shop, "expect", text)
    assert answers["sku"][0] == {"Ours": "sku"}
    assert answers["quantity"][0] == {"Wanted": "quantity"}


def test_heading_row_with_a_number_wins_over_a_narrower_title(shop):
    answers = offered(shop, "set", "Stock list;North;\nSKU;Colour;2026\nCUP;blue;3\n")
    assert answers["on_hand"][0] == {"2026": "on_hand"}


def test_abbreviated_article_number_is_offered_first_as_the_sku(shop):
    text = "What it is;Art. no.;Counted\nBlue cup;CUP;3\nJug;JUG;2\n"
    assert offered(shop, "set", text)["sku"][0] == {"Art. no.": "sku"}


def test_takings_are_not_offered_as_the_quantity(shop):
    assert offered(shop, "adjust", TILL_REPORT)["quantity"] == [{"Sold": "quantity"}]
