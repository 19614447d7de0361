"""`distinv items put` defines kits."""

from pathlib import Path

import pytest
from support.cli.command_line import CommandLine, stocked


@pytest.mark.slow
def test_items_put_defines_and_ends_a_kit(shop: CommandLine) -> None:
    stocked(shop, "kit-cup")
    shop("items", "put", "kit-tea", "--unit", "kg", "--scale", "3")
    put = "items", "put", "kit-set", "--component", "kit-cup=4", "--component"
    assert shop(*put, "kit-tea=25").status == 2  # This could mean grams or kilograms.
    assert "twice" in shop(*put, "kit-cup=1").err
    assert "kit-cup=4, kit-tea=250" in shop(*put, "kit-tea=0.25kg").out
    levels = shop("receive", "kit-set=2", "--json").json["levels"]
    assert [level["on_hand"] for level in levels] == [18, 500]
    assert shop("items", "put", "kit-set", "--name", "Set", "--json").json["components"]
    assert shop("items", "put", "kit-set", "--no-components", "--json").json["components"] == {}


@pytest.mark.parametrize(
    ("action", "part", "text"),
    [("show", "a=1", "only with put"), ("put", "a=1@back", "no location")],
)
def test_items_refuses_a_misplaced_component(
    shop: CommandLine, action: str, part: str, text: str
) -> None:
    ran = shop("items", action, "kit", "--component", part)
    assert ran.status == 2
    assert text in ran.err


@pytest.mark.slow
def test_kit_in_use_changes_only_as_a_correction(shop: CommandLine, tmp_path: Path) -> None:
    stocked(shop, "fix-can")
    put = "items", "put", "fix-case", "--component"
    shop(*put, "fix-can=2")
    shop("ship", "fix-case=1")
    assert "new SKU" in shop(*put, "fix-can=3").err
    assert "fix-can=3" in shop(*put, "fix-can=3", "--reason", "correction").out

    path = tmp_path / "items.json"
    path.write_text('[{"sku": "fix-case", "components": {"fix-can": 4}}]')
    load = "import", str(path), "--kind", "items"
    assert "--changed-kits correct" in shop(*load).err
    assert shop(*load, "--changed-kits", "correct").status == 0
    assert "fix-can=4" in shop("items", "show", "fix-case").out
