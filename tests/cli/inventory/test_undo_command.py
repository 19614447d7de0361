"""`distinv undo` on a server."""

import pytest
from support.cli.command_line import stocked

pytestmark = pytest.mark.slow


def test_undo_lists_and_then_takes_back_the_commands_of_one_actor(shop):
    stocked(shop, "UNDO-MUG")
    script = "--actor", "price-sync"
    first = shop("receive", "UNDO-MUG=120", *script, "--json").json["seq"]
    assert shop("items", "put", "UNDO-MUG", "--name", "undefined", *script).status == 0
    assert shop("ship", "UNDO-MUG=3").status == 0
    selection = "undo", "--since", str(first), "--by", "price-sync"

    listing = shop(*selection)
    assert listing.status == 0
    assert "2 of 2 commands would be undone" in listing.out
    assert ["UNDO-MUG", "main", "127", "7"] in [line.split() for line in listing.out.splitlines()]
    assert "'undefined'" in listing.out

    done = shop(*selection, "--yes", "--json").json
    assert [command["result"] for command in done["commands"]] == ["undone", "undone"]
    assert [(level["before"], level["after"]) for level in done["stock"]] == [(127, 7)]
    assert [change["after"] for change in done["catalog"]] == ["A thing"]
    again = shop(*selection, "--yes")
    assert again.status == 0
    assert "0 of 2 commands undone" in again.out


def test_undo_fails_if_something_is_left_or_nothing_is_selected(shop):
    stocked(shop, "UNDO-JUG")
    seq = str(shop("receive", "UNDO-JUG=120", "--json").json["seq"])
    assert shop("adjust", "UNDO-JUG=-120").status == 0
    left = shop("undo", seq, "--yes")
    assert left.status == 1
    assert f"left: seq {seq}: " in left.out
    assert "0 of 1 commands undone; left: 1" in left.out
    assert shop("undo", "--since", seq, "--by", "nobody").status == 1
    assert shop("undo", "--since", str(10**9), "--by", "nobody").status == 1
    refused = shop("reverse", seq)
    assert refused.status == 1
    assert "--happened" in refused.err


@pytest.mark.parametrize(
    ("arguments", "advice"),
    [
        ([], "by their SEQ"),
        (["--by", "price-sync"], "by their SEQ"),
        (["--since", "1", "--by", ""], "must not be empty"),
        (["--since", "1", "--yes"], "Add --by"),
    ],
)
def test_undo_refuses_a_selection_that_could_include_real_sales(shop, arguments, advice):
    refused = shop("undo", *arguments)
    assert refused.status != 0
    assert advice in refused.err
