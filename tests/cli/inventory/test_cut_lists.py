"""Every command that cuts a list says so, and how to get the rest."""

import argparse

import pytest
from support.cli.command_line import CommandLine, stocked

from distinv import InventoryStore
from distinv.cli.main import make_parser


def paged_commands(parser):
    """Yield the parsers whose `--limit` cuts the output by default."""
    limit = parser.get_default("limit")
    if isinstance(limit, int) and limit > 0:
        yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for command in action.choices.values():
                yield from paged_commands(command)


def check_notice(run: CommandLine, *words: str) -> None:
    whole = run(*words, "--limit", "0", "--json")
    (key,) = whole.json.keys() - {"as_of"}
    rows = whole.json[key]
    assert len(rows) > 1, f"give {words} two rows to list"
    assert "--limit" not in whole.err
    assert "--limit" not in run(*words, "--limit", str(len(rows))).err
    table = run(*words, "--limit", "1")
    as_json = run(*words, "--limit", "1", "--json")
    for cut in table, as_json:
        assert cut.status == 0
        assert "more rows than the 1 shown; use --limit 0" in cut.err, words
        assert "--limit" not in cut.out
    assert as_json.json.keys() == {key, "as_of"}
    assert len(as_json.json[key]) == 1


@pytest.mark.slow
def test_every_paged_command_says_that_its_list_is_cut(shop):
    shop("locations", "put", "cut")
    for sku in "CUT-1", "CUT-2":
        stocked(shop, sku)
        shop("ship", f"{sku}=1@cut", "--happened")
        shop("reorder-point", f"{sku}=50")
        shop("expect", f"{sku}=1", "--reference", f"PO-{sku}")
        shop("release", str(shop("reserve", f"{sku}=1", "--json").json["id"]))
    opening = "count", "open", "--location", "cut", "--json"
    shop("count", "discard", str(shop(*opening).json["id"]))
    operands = {"count": str(shop(*opening).json["id"])}
    parsers = list(paged_commands(make_parser()))
    assert len(parsers) >= 7
    for parser in parsers:
        given = [operands[action.dest] for action in parser._actions if action.dest in operands]
        check_notice(shop, *parser.prog.split()[1:], *given)
    shop("count", "discard", operands["count"])
    shop("receive", "CUT-1=2@cut", "CUT-2=2@cut")
    shop("reorder-point", "CUT-1=none", "CUT-2=none")
    for sku in "CUT-1", "CUT-2":
        shop("incoming", "close", f"PO-{sku}")


@pytest.mark.slow
@pytest.mark.parametrize("entries", [100, 101])
def test_ledger_of_a_file_says_that_it_is_cut(distinv, tmp_path, entries):
    path = str(tmp_path / "shop.db")
    with InventoryStore(path) as store:
        store.put_item("MUG")
        for _ in range(entries):
            store.receive({"MUG": 1})
    check_notice(distinv, "ledger", "--file", path)
    listed = distinv("ledger", "--file", path)
    assert listed.out.count("MUG") == 100
    assert ("--limit 0" in listed.err) == (entries > 100)
