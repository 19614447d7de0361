"""`distinv import` with orders that wait."""

from datetime import UTC, datetime

import pytest
from support.cli.command_line import stocked
from support.files.text_imports import write_lines

HEADINGS = "reference,sku,quantity,status"


@pytest.mark.slow
def test_orders_are_reserved_shipped_and_undone(shop, tmp_path):
    stocked(shop, "AWAITED", 10)
    options = "--kind", "orders", "--source", "awaited"
    path = str(write_lines(tmp_path, HEADINGS, "1,AWAITED,3,paid"))
    assert "--status paid=waiting" in shop("import", path, *options).err
    skipped = shop("import", path, *options, "--status=paid=waiting", "--unshipped-orders=skip")
    assert "1 without effect" in skipped.out
    reserved = shop("import", path, *options, "--status=paid=waiting", "--import-id=awaited-1")
    assert "units awaiting shipment" in reserved.out
    write_lines(tmp_path, "sku,on_hand", "AWAITED,10")
    assert shop("import", path, "--kind", "set", "--occurred-at", "now").status == 0
    write_lines(tmp_path, HEADINGS, "1,AWAITED,3,shipped")
    assert "--moved 'order:awaited/1=after" in shop("import", path, *options).err
    after = f"--moved=orders=after {datetime.now(UTC).isoformat()}"
    assert "1 applied" in shop("import", path, *options, after, "--import-id=awaited-2").out
    for import_id in "awaited-2", "awaited-1":  # The server is shared, so nothing must stay open.
        assert "units awaiting shipment" in shop("import", "--undo", import_id).out
