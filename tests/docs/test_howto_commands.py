"""Run the recipes' shell commands with a count in the middle, and with credentials."""

import csv
import re
import shlex
import time
from datetime import datetime
from pathlib import Path

import pytest
from documents import RECIPES, sections
from keyed_shop import count, open_shop, stock

pytestmark = pytest.mark.slow


def commands(anchor):
    """Return the arguments of each `distinv` command in a section of a recipe."""
    (text,) = [sections(page)[anchor] for page in RECIPES if anchor in sections(page)]
    return [shlex.split(line) for line in re.findall(r"^ *\$ distinv (.*)", text, re.MULTILINE)]


def local(text):
    return datetime.fromisoformat(text).astimezone()


def exported(name):
    rows = csv.DictReader(Path(name).read_text("utf-8-sig").splitlines())
    return {row["sku"]: int(row["on_hand"]) for row in rows}


@pytest.fixture
def set_time(monkeypatch):
    """Return a function that sets the wall clock, because the guides' commands contain dates."""

    def set_time(text):
        offset_ns = int(local(text).timestamp()) * 10**9 - time.monotonic_ns()
        for module in ("time", "distinv.api.backend", "distinv.runtime.maintenance.ledger_archive"):
            monkeypatch.setattr(f"{module}.time_ns", lambda: time.monotonic_ns() + offset_ns)
        monkeypatch.setattr("distinv.runtime.driver.calendar_us", lambda: time.time_ns() // 1_000)

    # The server must notice and accept each jump at once.
    monkeypatch.setattr("distinv.runtime.driver._CLOCK_US", 0)
    monkeypatch.setattr("distinv.core.clocks.WallClock._differ", lambda *_: False)
    set_time("2026-11-22T12:00")
    return set_time


@pytest.fixture
def shop(set_time, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    with open_shop(tmp_path) as shop:
        yield shop


@pytest.fixture
def office(shop):
    office = shop.sign_in("office")
    office.put_item("MUG")
    office.receive({"MUG": 20})
    return office


def test_migration_keeps_a_count_and_a_sale_that_follow_the_export(shop, set_time, capsys):
    products, preview = commands("migrating-from-another-system")
    key = shop.credential("office")
    Path("products.csv").write_text("sku,name\nMUG,Mug\nCUP,Cup\n")
    Path("inventory.csv").write_text("sku,Whse code,on_hand\nMUG,main,20\nCUP,shop,5\n")
    set_time("2026-11-22T23:00")
    assert shop.run(key, *products) == 0
    assert shop.run(key, *preview) == 2
    assert "--map 'Whse code=location'" in capsys.readouterr().err
    booking = [*preview, "--map", "Whse code=location"]
    booking.remove("--dry-run")
    assert shop.run(key, *booking) == 0

    set_time("2026-11-23T23:00")
    office = shop.sign_in("office")
    count(office, {"MUG": 18})
    office.purchase({"CUP": 1}, location="shop")
    Path("inventory.csv").write_text("sku,Whse code,on_hand\nMUG,main,19\nCUP,shop,3\n")
    next_night = [word.replace("11-22", "11-23") for word in booking]
    assert shop.run(key, *next_night) == 0
    assert stock(office, "MUG") == {"main": 18}
    assert stock(office, "CUP") == {"shop": 2}


def test_nightly_import_follows_a_corrected_guess(shop, office, set_time):
    _, monday, _ = commands("nightly-imports")
    correct, confirm = commands("a-column-is-wrong-or-new")
    key = shop.credential("read,receive", "main")
    Path("monday.csv").write_text("Item,Qty,Delivered\nMUG,5,4\n")
    set_time("2026-11-23T18:00")
    for command in (correct, confirm, monday):
        assert shop.run(key, *command) == 0
    assert stock(office, "MUG") == {"main": 24}


def test_nightly_import_adds_a_counted_delivery_once(shop, office, set_time):
    preview, monday, tuesday = commands("nightly-imports")
    key = shop.credential("read,receive", "main")
    for name in ("monday.csv", "tuesday.csv"):
        Path(name).write_text("Item,Qty\nMUG,5\n")
    set_time("2026-11-23T18:00")
    count(office, {"MUG": 25})
    assert shop.run(key, *preview) == 0
    assert shop.run(key, *monday) == 0
    assert stock(office, "MUG") == {"main": 25}
    set_time("2026-11-24T23:00")
    for _ in range(2):
        assert shop.run(key, *tuesday) == 0
        assert stock(office, "MUG") == {"main": 30}


@pytest.mark.parametrize(("counted", "expected"), [(None, 19), (19, 19), (18, 18)])
def test_totals_keep_later_sales_and_counts(shop, office, set_time, counted, expected):
    (totals,) = commands("files-with-totals")
    key = shop.credential("warehouse", "main")
    Path("totals.csv").write_text("sku,on_hand\nMUG,22\n")
    set_time("2026-11-23T23:00")
    office.purchase({"MUG": 3})
    if counted is not None:
        count(office, {"MUG": counted})
    for _ in range(2):
        assert shop.run(key, *totals) == 0
        assert stock(office, "MUG") == {"main": expected}

    office.ship({"MUG": 1}, happened=True, occurred_at=local("2026-11-23T21:00"))
    assert stock(office, "MUG") == {"main": expected}


def test_totals_create_items_only_with_office_rights(shop, office, set_time):
    (totals,) = commands("files-with-totals")
    Path("totals.csv").write_text("sku,on_hand\nCUP,5\n")
    set_time("2026-11-23T23:00")
    assert shop.run(shop.credential("warehouse"), *totals) != 0
    assert shop.run(shop.credential("office"), *totals) == 0
    assert stock(office, "CUP") == {"main": 5}
    assert stock(office, "MUG") == {"main": 20}


def test_closing_a_year_keeps_its_last_count_in_force(shop, office, set_time, capsys):
    export, archive, search = commands("closing-a-year")
    key = shop.credential("read,operate")
    office.purchase({"MUG": 2}, reference="order-1041")
    set_time("2026-12-31T18:00")
    count(office, {"MUG": 23})
    set_time("2027-02-01T12:00")
    office.purchase({"MUG": 1})
    assert shop.run(key, *export) == 0
    assert exported("closing-2026.csv") == {"MUG": 23}
    assert shop.run(key, *archive) == 0
    assert list(office.iter_ledger(reference="order-1041")) == []
    assert shop.run(key, *search) == 0
    assert "order-1041" in capsys.readouterr().out
    office.receive({"MUG": 5}, occurred_at=local("2026-12-30T08:00"))
    assert stock(office, "MUG") == {"main": 22}


def test_erasure_copies_the_counted_stock_without_its_history(shop, office, tmp_path, capsys):
    steps = commands("starting-again-without-the-history")
    office.purchase({"MUG": 2}, reference="Ada Lovelace")
    count(office, {"MUG": 23})
    with open_shop(tmp_path, "shop-2") as new_shop:
        old_key = shop.credential("read").rename("shop.key")
        new_key = new_shop.credential("office").rename("shop-2.key")
        for step in steps[:2]:
            assert shop.run(old_key, *step) == 0
        for step in steps[2:]:
            assert new_shop.run(new_key, *step) == 0
        capsys.readouterr()
        assert shop.run(old_key, "digest") == 0
        assert new_shop.run(new_key, "digest") == 0
        old_digest, new_digest = re.findall(r"[0-9a-f]{16,}", capsys.readouterr().out)
        assert old_digest == new_digest
        new_office = new_shop.sign_in("office")
        assert stock(new_office, "MUG") == {"main": 23}
        assert list(new_office.iter_ledger(reference="Ada Lovelace")) == []

        # The count stays behind, which is why the guide asks for late paperwork first.
        receipt = new_office.receive({"MUG": 5}, occurred_at=local("2026-11-22T08:00"))
        assert not receipt.already_counted
