"""A journal that is copied or replaced after its process was killed."""

import os
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from itertools import permutations
from pathlib import Path

import pytest

from distinv import ConfigError, InventoryStore, StorageError
from distinv.sync import Till

sys.path.insert(0, str(Path(__file__).parents[1] / "releases"))

from released import RELEASES, extract

PAGE_BYTES = 4096
STOPS = (1, 150, 260, 400, 700)
RELEASED_TILL = f"""
import os, shutil, sys, distinv, distinv.sync
till = distinv.sync.Till(distinv.InventoryStore(), "till-7", journal="till.db", background=False)
for number in range(1, {STOPS[-1]} + 1):
    till.sell(number, dict(MUG=1))
    if number in {STOPS}:
        for suffix in ("", "-wal"):
            shutil.copy("till.db" + suffix, str(number) + suffix)
os._exit(0)
"""


@pytest.fixture
def open_till():
    with InventoryStore() as store:
        store.put_item("MUG")
        store.receive({"MUG": 1000})
        yield lambda path, name="till-7": Till(store, name, journal=path, background=False)


@pytest.fixture
def path(tmp_path):
    return tmp_path / "till #7?.db" if os.name == "posix" else tmp_path / "till.db"


@pytest.fixture
def place(tmp_path_factory):
    """Return a function that writes a journal and a log into a new folder."""

    def place(content, log=None, suffix="-wal"):
        path = tmp_path_factory.mktemp("spare") / "till.db"
        if content is not None:
            path.write_bytes(content)
        if log is not None:
            Path(f"{path}{suffix}").write_bytes(log)
        return path

    return place


@pytest.fixture
def count_open(open_till):
    def count_open(path):
        with open_till(path) as till:
            count = len(till.unbooked())
            till.sell("next", {"MUG": 1})
        with closing(sqlite3.connect(path)) as database:
            assert database.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return count

    return count_open


def files_of(path):
    """Return the journal and its log, as a kill would leave them."""
    return path.read_bytes(), Path(f"{path}-wal").read_bytes()


def kept_beside(path):
    return [file.read_bytes() for file in path.parent.glob("*.unused-*")]


def sell(till, numbers):
    for number in numbers:
        till.sell(number, {"MUG": 1})


def checkpointed(path):
    with closing(sqlite3.connect(path)) as database:
        database.execute("PRAGMA wal_checkpoint")
    return path.read_bytes()


def torn_files(before, after):
    """Yield each state in which a kill can leave a checkpoint."""
    for end in range(PAGE_BYTES, len(after) + 1, PAGE_BYTES):
        yield after[:end] + before[end:]


def test_copy_of_the_one_file_has_the_receipts_and_decisions(path, open_till, place, count_open):
    with open_till(path) as till:
        assert count_open(place(path.read_bytes())) == 0
        sell(till, range(3))
        assert count_open(place(path.read_bytes())) == 3
        till.dismiss(1)
        assert count_open(place(path.read_bytes())) == 2


@pytest.mark.slow
def test_log_is_applied_only_to_its_own_file(path, open_till, place, count_open, caplog):
    states = []
    with open_till(path) as till:
        for first in (0, 2, 4):
            sell(till, [first, first + 1])
            assert till.sync()
            states.append(files_of(path))
    for content, log in states:
        assert count_open(place(content, log)) == 0
    assert not caplog.text
    for (content, _), (_, log) in permutations(states, 2):
        spare = place(content, log)
        assert count_open(spare) == 2
        assert kept_beside(spare) == [log]
    assert "may hold receipts" in caplog.text


def test_start_after_a_kill_checks_the_receipts_once(path, open_till, place, monkeypatch):
    with open_till(path) as till:
        sell(till, range(3))
        till.sync()
        spare = place(*files_of(path))
    statements = []
    connect = sqlite3.connect

    def connect_traced(*arguments, **options):
        database = connect(*arguments, **options)
        database.set_trace_callback(statements.append)
        return database

    monkeypatch.setattr(sqlite3, "connect", connect_traced)
    open_till(spare).close()
    assert sum("integrity_check" in statement for statement in statements) == 1
    assert sum("revision" in statement for statement in statements) == 1


@pytest.mark.parametrize("content", [None, b""])
def test_log_without_a_journal_is_kept(place, count_open, content):
    spare = place(content, b"receipts" * 100)
    assert count_open(spare) == 0
    assert kept_beside(spare) == [b"receipts" * 100]


@pytest.mark.slow
def test_rollback_journal_is_applied_only_to_its_own_file(path, open_till, place, count_open):
    with open_till(path) as till:
        sell(till, [0])
        older = path.read_bytes()
        sell(till, range(1, 60))
    with closing(sqlite3.connect(path)) as database:
        database.executescript("PRAGMA journal_mode = DELETE; PRAGMA cache_size = 1")
        database.execute("UPDATE receipts SET sale = zeroblob(3000)")
        torn = path.read_bytes()
        log = Path(f"{path}-journal").read_bytes()
    assert count_open(place(older, log, "-journal")) == 1
    assert count_open(place(torn, log, "-journal")) == 60


@pytest.mark.slow
def test_reader_only_postpones_the_checkpoint(path, open_till, place, count_open, caplog):
    with open_till(path) as till:
        with closing(sqlite3.connect(path)) as backup:
            backup.execute("BEGIN")
            backup.execute("SELECT * FROM receipts").fetchall()
            sell(till, range(40))
            before, log = files_of(path)
        assert caplog.text.count("only in its -wal file") == 1
        till.unbooked()
        after = path.read_bytes()
    assert count_open(place(after)) == 40
    for torn in torn_files(before, after):
        assert count_open(place(torn, log)) == 40
    with pytest.raises(StorageError, match="not a complete journal"):
        open_till(place(after[:-PAGE_BYTES]))


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("strace") is None, reason="strace is not installed")
def test_sale_costs_four_syncs_and_booking_almost_none(tmp_path):
    program = (
        "import os, distinv, distinv.sync\n"
        "store = distinv.InventoryStore()\n"
        "store.put_item('MUG')\n"
        "store.receive({'MUG': 100})\n"
        "till = distinv.sync.Till(store, 'till-7', journal='till.db', background=False)\n"
        "till.sync()\n"
        "os.chdir('.')\n"
        "for number in range(100): till.sell(number, {'MUG': 1})\n"
        "os.chdir('.')\n"
        "assert till.sync()\n"
    )
    command = ["strace", "-e", "fsync,fdatasync,chdir", sys.executable, "-c", program]
    trace = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    _, selling, booking = trace.stderr.split("chdir(")
    assert 100 <= selling.count("sync(") <= 400
    assert booking.count("sync(") <= 10


# --- format 1, which keeps receipts in its log --------------------------------------------------


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    """The files of a running till of 0.7.0, by its number of receipts."""
    environment = dict(os.environ, PYTHONPATH=str(extract(RELEASES[7], tmp_path_factory)))
    folder = tmp_path_factory.mktemp("released")
    subprocess.run([sys.executable, "-c", RELEASED_TILL], cwd=folder, env=environment, check=True)
    return {count: files_of(folder / str(count)) for count in STOPS}


@pytest.mark.slow
@pytest.mark.parametrize("count", STOPS)
def test_released_journal_opens_whole_with_its_log(released, place, count_open, count):
    before, log = released[count]
    for content in (before, *torn_files(before, checkpointed(place(before, log)))):
        spare = place(content, log)
        assert count_open(spare) == count
        assert not kept_beside(spare)


@pytest.mark.slow
def test_refused_released_journal_is_unchanged(released, place, open_till):
    content, log = released[150]
    for other_log in (None, b"", released[700][1], bytes(32) + log[32:]):
        spare = place(content, other_log)
        with pytest.raises(StorageError, match="also copy the original's -wal file"):
            open_till(spare)
        assert other_log is None or files_of(spare) == (content, other_log)
    spare = place(content, log)
    with pytest.raises(ConfigError):
        open_till(spare, "till-8")
    assert files_of(spare) == (content, log)


@pytest.mark.slow
def test_copy_of_a_released_journal_warns_of_its_log(released, place, count_open, caplog):
    assert 0 < count_open(place(released[400][0])) < 400
    assert "lacks the latest receipts" in caplog.text


@pytest.mark.slow
def test_released_log_of_another_time_loses_nothing(released, place, count_open):
    for copied, killed in permutations(STOPS, 2):
        log = released[killed][1]
        spare = place(checkpointed(place(*released[copied])), log)
        outcome = count_open(spare), kept_beside(spare)
        assert outcome in [(copied, [log]), (max(copied, killed), [])]


@pytest.mark.slow
def test_log_of_another_format_is_not_applied(released, place, open_till, count_open):
    old_content = checkpointed(place(*released[1]))
    path = place(old_content)
    with open_till(path) as till:
        sell(till, [2])
        till.sync()
        new_content, new_log = files_of(path)
    assert count_open(place(old_content, new_log)) == 1
    assert count_open(place(new_content, released[150][1])) == 2
