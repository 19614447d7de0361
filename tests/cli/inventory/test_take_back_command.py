"""`distinv take-back` books the return of an order."""

import pytest
from support.cli.command_line import CommandLine

pytestmark = pytest.mark.slow


def test_weighed_goods_come_back_in_their_unit(shop: CommandLine) -> None:
    shop("items", "put", "back-tea", "--unit", "kg", "--scale", "3")
    shop("receive", "back-tea=5kg")
    shop("ship", "back-tea=2kg", "--reference", "back-1")

    def on_hand_after(*arguments: str) -> list[int]:
        levels = shop("take-back", "back-1", *arguments, "--json").json["levels"]
        return [level["on_hand"] for level in levels]

    assert shop("take-back", "back-1", "back-tea=25").status == 2  # Grams or kilograms?
    assert on_hand_after("back-tea=0.25kg") == [3250]
    assert on_hand_after("back-tea=0.5") == [3750]
    assert shop("take-back", "back-1", "back-tea=1kg", "--no-restock").status == 0
    assert "fewer units left" in shop("take-back", "back-1", "back-tea=1kg").err
    assert on_hand_after() == [4000]
    assert "no shipment" in shop("take-back", "back-2").err
