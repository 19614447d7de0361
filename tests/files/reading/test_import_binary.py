"""Binary data is named as such, and text with control characters is still read."""

import gzip
import lzma
from random import Random

import pytest

from distinv import InventoryStore, Layout
from distinv.errors import InvalidRequest

TEXT = b"sku,on_hand\nTEA,3\n"
FILES = {
    "Excel 2": b"\x09\0\x04\0\x02\0\x10\0" + TEXT,
    "Excel 3": b"\x09\x02\x06\0\0\0\x10\0\0\0" + TEXT,
    "Excel 4": b"\x09\x04\x06\0\0\0\0\x01\0\0" + TEXT,
    "gzip": gzip.compress(TEXT, mtime=0),
    "xz": lzma.compress(TEXT),
    "PDF": b"%PDF-1.4\n1 0 obj\n",
    "zeros": bytes(500),
    "random": Random(1).randbytes(5_000),
}
LAYOUT = Layout(kind="set", columns={"sku": "sku", "on_hand": "on_hand"})


@pytest.mark.parametrize("options", [{}, {"layout": LAYOUT}, {"columns": ["sku"]}])
@pytest.mark.parametrize("name", FILES)
def test_binary_file_is_named(tmp_path, name, options):
    (tmp_path / "file").write_bytes(FILES[name])
    cause = "Excel 2 to 4" if "Excel" in name else "binary data"
    with InventoryStore() as store, pytest.raises(InvalidRequest, match=cause):
        store.import_file(tmp_path / "file", kind="set", **options)


@pytest.mark.parametrize("encoding", ["utf-8", "cp1252", "utf-16", "utf-16-be", "utf-32"])
def test_control_characters_in_a_cell_are_not_binary_data(tmp_path, encoding):
    (tmp_path / "file").write_text("sku,on_hand,Zubehör\nTEA,3,a\0\1\2\3\4\n", encoding)
    with InventoryStore() as store:
        assert store.import_file(tmp_path / "file", kind="set", encoding=encoding).applied == 1
