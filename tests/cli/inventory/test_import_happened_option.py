"""`distinv import --happened`."""

import pytest
from support.cli.command_line import stocked
from support.files.text_imports import write_lines


@pytest.mark.slow
def test_import_and_its_undo_take_happened(shop, tmp_path):
    stocked(shop, "REPORTED", 1)
    path = str(write_lines(tmp_path, "sku,quantity", "REPORTED,2"))
    shop("import", path, "--kind", "receive", "--import-id", "reported")
    write_lines(tmp_path, "sku,quantity", "REPORTED,-8")
    assert "with --happened" in shop("import", path, "--kind", "adjust").out
    assert "new shortfalls: 5 of" in shop("import", path, "--kind", "adjust", "--happened").out
    assert "new shortfalls: 2 of" in shop("import", "--undo", "reported", "--happened").out
    shop("receive", "REPORTED=7")  # The server is shared, so it must not stay short.
