"""The example that buys goods, sells them in advance, and restocks a branch."""

import runpy
from contextlib import nullcontext
from pathlib import Path

from distinv import InventoryStore

EXAMPLE = Path(__file__).parents[2] / "examples" / "buying.py"


def test_example_buys_sells_and_restocks(capsys):
    main = runpy.run_path(str(EXAMPLE))["main"]
    with InventoryStore() as store:
        main.__globals__["InventoryClient"] = lambda *_, **__: nullcontext(store)
        main()
    assert capsys.readouterr().out.splitlines() == [
        "preorder-1: 4 vases are promised",
        "preorder-2: refused, because too few vases are coming",
        "truck-3: {'VASE': 12} left for hamburg",
        "main: 14 available, 20 incoming",
        "hamburg: 12 available, 0 incoming",
    ]
