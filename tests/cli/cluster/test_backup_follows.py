"""`distinv backup --follows` gives its name only to a backup that continues the last one."""

from pathlib import Path

import pytest

from distinv import InventoryStore
from distinv.runtime.maintenance import succession
from distinv.runtime.maintenance.backup import back_up, back_up_store
from distinv.runtime.maintenance.restore import restore

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def last_backup(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with InventoryStore("db") as store:
        store.put_item("MUG")
        store.receive({"MUG": 1})
        store.backup("last")


def new_files():
    return [file.name for file in Path().glob("new*")]


def assert_rejected(ran, reason):
    assert (ran.status, new_files()) == (1, ["new.doubtful"])
    assert reason in ran.err


@pytest.mark.parametrize("last", [(), ("last",)])
def test_follows_accepts_a_first_backup_and_an_unchanged_seq(distinv, last):
    ran = distinv("backup", "new", "--store", "db", "--follows", *last)
    assert (ran.status, new_files()) == (0, ["new"])


def test_follows_rejects_a_lower_seq(distinv):
    with InventoryStore("wiped") as store:
        store.put_item("MUG")
    ran = distinv("backup", "new", "--store", "wiped", "--follows", "last")
    assert_rejected(ran, "from 2 to 1")


def test_follows_rejects_another_cluster_of_the_same_name(distinv):
    for name in "office", "branch":
        restore(Path("last"), Path(name), cluster_name="shop")
    back_up(Path("office"), Path("office.backup"))
    ran = distinv("backup", "new", "--data", "branch", "--follows", "office.backup")
    assert_rejected(ran, "cluster id")
    assert "mv new.doubtful new" in ran.err


@pytest.mark.parametrize("last", ["missing", "truncated", "empty", "."])
def test_follows_rejects_a_backup_that_it_cannot_compare(distinv, last):
    Path("truncated").write_bytes(Path("last").read_bytes()[:5_000])
    Path("empty").touch()
    ran = distinv("backup", "new", "--store", "db", "--follows", last)
    assert_rejected(ran, "cannot be compared")


def test_follows_never_overwrites_a_file(distinv):
    Path("new").write_text("precious")
    assert distinv("backup", "new", "--store", "db", "--follows", "last").status == 2
    assert (new_files(), Path("new").read_text()) == (["new"], "precious")


def test_crash_before_the_comparison_leaves_no_accepted_backup():
    def write_and_crash(path):
        back_up_store(Path("db"), path)
        raise SystemExit

    with pytest.raises(SystemExit):
        succession.back_up_after(Path("last"), Path("new"), write_and_crash)
    assert new_files() == ["new.doubtful"]
