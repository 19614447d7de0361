"""A released till's journal opens whole."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from distinv import InvalidRequest, InventoryStore
from distinv.sync import Till
from distinv.till.records import JournalMark, ReceiptProgress, Sale, Stamp, TillPosition

CLASSES = {
    "SELECT position FROM till": TillPosition,
    "SELECT sale FROM receipts": Sale,
    "SELECT stamp FROM receipts": Stamp,
    "SELECT progress FROM receipts": ReceiptProgress,
    "SELECT mark FROM marks": JournalMark,
}


@pytest.fixture(params=[1, 2])
def version(request):
    return request.param


@pytest.fixture
def journal(tmp_path, version):
    dump = Path(__file__).with_name(f"till_journal_{version}.sql")
    path = tmp_path / "till.db"
    with closing(sqlite3.connect(path)) as database:
        database.executescript(dump.read_text("utf-8"))
    return path


def test_journal_keeps_its_open_receipts_and_its_numbers(journal, version):
    # The short sale has a claim in format 1. In format 2, it was booked, and then voided offline.
    short_sale = ("stock", {"VASE": 1}) if version == 1 else ("servers", {"VASE": 3})
    with (
        InventoryStore() as store,
        Till(store, "till-1", journal=journal, background=False) as till,
    ):
        assert [(each.reference, each.waits_for, each.lines) for each in till.unbooked()] == [
            ("distinv-till:till-1:3", *short_sale),
            ("distinv-till:till-1:4", "catalog", {"LAMP": 1}),
            ("distinv-till:till-1:6", "servers", {"MUG": 1}),
        ]
        with pytest.raises(InvalidRequest, match="already has another receipt"):
            till.sell(1, {"MUG": 9})


def test_no_stored_field_is_ignored(journal):
    with closing(sqlite3.connect(journal)) as database:
        for query, kind in CLASSES.items():
            for (text,) in database.execute(query):
                value = msgspec.json.decode(text, type=kind)
                assert json.loads(msgspec.json.encode(value)) == json.loads(text)
