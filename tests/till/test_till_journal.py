"""The arguments of `Till`, and its journal as a file."""

import gc
import sqlite3
import subprocess
import sys
from contextlib import closing
from datetime import timedelta
from functools import partial

import pytest
from support.till_shop import HOUR

from distinv import ConfigError, InvalidRequest, InventoryStore, Line, StorageError
from distinv.sync import InventoryClient, Till


@pytest.fixture
def path(tmp_path):
    return tmp_path / "till.db"


@pytest.fixture
def open_till(shop, path):
    return partial(Till, inventory=shop.store, name="till-7", journal=path, background=False)


@pytest.mark.parametrize(
    ("number", "lines"),
    [
        *[(number, {"MUG": 1}) for number in ("", None, True, 1.5, "x" * 129, "\0", "\ud800")],
        *[(1, {"MUG": units}) for units in (0, -1, 1.5, "1", 10**13)],
        (1, {}),
        (1, {"": 1}),
        (1, "MUG"),
        (1, [Line("MUG", 1, "york")]),
        (1, [Line("MUG", 10**12), Line("MUG", 1)]),
    ],
    ids=lambda value: ascii(value)[:30],
)
def test_sell_refuses_a_malformed_call(open_till, number, lines):
    with open_till() as till:
        with pytest.raises(InvalidRequest):
            till.sell(number, lines)
        assert till.unbooked() == []


def test_longest_name_and_number_can_be_booked(shop, open_till):
    shop.stock(MUG=2)
    with open_till(name="ä" * 100) as till:
        till.sell("ü" * 128, {"MUG": 1})
        till.sell("ü" * 127, {"MUG": 1})
        assert till.sync()
    assert shop.on_hand() == 0


def test_equal_call_is_a_retry_and_another_receipt_is_refused(shop, open_till, caplog):
    with open_till() as till:
        sale = till.sell(1, {"MUG": 2, "VASE": 1})
        assert till.sell("1", [Line("VASE", 1), Line("MUG", 1), Line("MUG", 1, "main")]) == sale
        assert not caplog.text
        with pytest.raises(InvalidRequest, match="never repeat"):
            till.take_back(1, {"MUG": 2, "VASE": 1})
        assert len(till.unbooked()) == 1


@pytest.mark.parametrize("method", ["sell", "take_back"])
@pytest.mark.parametrize("is_booked", [False, True])
def test_equal_receipt_with_another_time_is_refused(shop, open_till, method, is_booked):
    shop.stock(MUG=10)
    with open_till() as till:
        record = getattr(till, method)
        reference = record(1, {"MUG": 1})
        at = till.unbooked()[0].at
        if is_booked:
            assert till.sync()
        shop.wait(HOUR - 60)
        assert record(1, {"MUG": 1}) == reference
        shop.wait(120)
        for other in None, at - timedelta(hours=2):
            with pytest.raises(InvalidRequest, match="over an hour"):
                record(1, {"MUG": 1}, occurred_at=other)
        assert record(1, {"MUG": 1}, occurred_at=at) == reference


def test_sell_syncs_although_the_progress_before_it_was_not_synced(shop, open_till):
    shop.stock(MUG=2)
    with open_till() as till:
        till.sell(1, {"MUG": 1})
        till.sync()
        database = till._register.file._database
        assert database.execute("PRAGMA synchronous").fetchone() == (1,)
        till.sell(2, {"MUG": 1})
        assert database.execute("PRAGMA synchronous").fetchone() == (2,)


@pytest.mark.slow
def test_journal_has_one_process_and_survives_its_kill(path, open_till):
    program = (
        "import sys, distinv, distinv.sync\n"
        "till = distinv.sync.Till(distinv.InventoryStore(), 'till-7', journal=sys.argv[1])\n"
        "print(till.sell(1, {'MUG': 2}), flush=True)\n"
        "input()"
    )
    command = [sys.executable, "-c", program, path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline().strip() == b"distinv-till:till-7:1"
        with pytest.raises(StorageError, match=r"in use by another Till \(pid"):
            open_till()
        process.kill()
    with open_till() as till:
        assert [receipt.lines for receipt in till.unbooked()] == [{"MUG": 2}]


@pytest.mark.parametrize("setting", ["name", "location", "inventory"])
def test_journal_is_refused_for_another_till_or_shop(open_till, setting):
    open_till(inventory=InventoryClient("shop", servers=[])).close()
    other = InventoryClient("drill", servers=[]) if setting == "inventory" else "other"
    with pytest.raises(ConfigError, match="belongs to the till 'till-7' at 'main'"):
        open_till(**{setting: other})
    open_till().close()


def test_journal_of_a_later_release_is_refused(path, open_till):
    open_till().close()
    with closing(sqlite3.connect(path)) as database:
        database.execute("PRAGMA user_version = 99")
    with pytest.raises(StorageError, match="format version 99"):
        open_till()


@pytest.mark.parametrize("is_store", [False, True])
def test_other_file_is_refused_and_left_unchanged(path, open_till, is_store):
    if is_store:
        InventoryStore(path).close()
    else:
        path.write_text("sku,quantity\n" * 50)
    content = path.read_bytes()
    with pytest.raises(StorageError, match=r"till\.db"):
        open_till()
    assert path.read_bytes() == content


@pytest.mark.parametrize("journal", ["", ":memory:", None])
def test_journal_must_be_a_file(open_till, journal):
    with pytest.raises(ConfigError):
        open_till(journal=journal)


@pytest.mark.skipif(sys.platform == "win32", reason="Windows does not delete an open file")
def test_sell_raises_if_the_journal_was_deleted(path, open_till):
    with open_till() as till:
        path.unlink()
        with pytest.raises(StorageError):
            till.sell(1, {"MUG": 1})


@pytest.mark.slow
def test_dropped_till_releases_its_journal(open_till):
    open_till(background=True).sell(1, {"MUG": 1})
    gc.collect()
    with open_till() as till:
        assert len(till.unbooked()) == 1
    with pytest.raises(ConfigError, match="closed"):
        till.sell(2, {"MUG": 1})
