"""`Table` behaves like a sorted dict, and never returns anything else when rows are damaged."""

import sqlite3
from contextlib import suppress
from random import Random
from unittest.mock import patch

import pytest
from support.inventory import sample_table
from support.inventory.sample_table import new_table
from support.sweeps import sweep

from distinv.errors import StoreDamaged
from distinv.inventory.database.scrub import check_table
from distinv.inventory.database.table import Table

database = sample_table.database

KEYS = [(name, number) for name in ("", "a", "ä", b"", b"a") for number in range(4)]
"""All keys in SQLite's order."""
DAMAGE = [
    "DELETE FROM t",
    "UPDATE t SET value = value + 64",
    "UPDATE t SET checksum = NULL",
    "UPDATE t SET previous = NULL",
    "UPDATE t SET previous = x'90'",
    "UPDATE OR REPLACE t SET number = number + 1",
    "UPDATE OR REPLACE t SET number = number - 1",
    "UPDATE OR REPLACE t SET name = 'b'",
]


def random_range(random, model):
    first, last = [random.choice(KEYS)[: random.choice((0, 1, 2, 2, 2))] for _ in "ab"]
    start = min(at for at, key in enumerate(KEYS) if key[: len(first)] == first)
    end = max(at for at, key in enumerate(KEYS) if key[: len(last)] == last)
    return first, last, [model[key] for key in KEYS[start : end + 1] if key in model]


def write(random, table, model):
    if random.random() < 0.8:
        rows = {key: (*key, random.randrange(3)) for key in random.sample(KEYS, 3)}
        table.put(rows.values())
        model.update(rows)
    elif random.random() < 0.5:
        keys = [key for key in KEYS if random.random() < 0.4]
        table.delete_many(keys)
        for key in keys:
            model.pop(key, None)
    else:
        first, last, rows = random_range(random, model)
        assert table.delete(first, last) == rows
        for row in rows:
            del model[row[:2]]


def read(random, table, model):
    first, last, rows = random_range(random, model)
    if step := random.choice((0, 1, -1)):
        # A caller may stop early, so each row must be right when it is yielded.
        found = table.scan(first, last, reverse=step < 0)
        for expected in [*rows[::step], None]:
            assert next(found, None) == expected
    else:
        key = random.choice(KEYS)
        assert table.get(*key) == model.get(key)


@pytest.mark.slow
def test_table_matches_a_dict_before_during_and_after_its_conversion(database):
    for random in map(Random, range(60)):
        table, model = new_table(database, complete=False), {}
        for _ in range(40):
            write(random, table, model)
            if random.random() < 0.4:
                if plain := list(table.after(table.summary.last))[:2]:
                    table.convert(plain)
                table.summary.complete = not plain
            for _ in range(3):
                read(random, table, model)
            assert check_table(table) == table.digest_change


@pytest.mark.parametrize("damage", sweep(DAMAGE, default=2))
def test_damaged_table_returns_no_wrong_row_even_after_more_writes(database, damage):
    refused = 0
    for random in map(Random, range(60)):
        table = new_table(database, complete=True)
        model = {key: (*key, 0) for key in random.sample(KEYS, 10)}
        table.put(model.values())
        database.execute(f"{damage} WHERE name = ? AND number = ?", random.choice(list(model)))
        # After a failed write, the caller must roll back.
        with suppress(StoreDamaged, sqlite3.IntegrityError):
            for _ in range(8):
                for _ in range(10):
                    try:
                        read(random, table, model)
                    except StoreDamaged:
                        refused += 1
                write(random, table, model)
    assert refused > 20


def test_damaged_values_do_not_affect_the_neighboring_keys(database):
    table = new_table(database, complete=True)
    table.put([("a", 1, 0), ("b", 1, 0), ("c", 1, 0)])
    database.execute("UPDATE t SET value = 1 WHERE name = 'b'")
    table.put([("a", 2, 0), ("b", 2, 0)])
    assert list(table.scan(("a",), ("a",))) == [("a", 1, 0), ("a", 2, 0)]
    assert table.get("b", 0) is None
    with pytest.raises(StoreDamaged, match=r"row \('b', 1\) of t does not match its checksum"):
        table.get("b", 1)


def rows_until_error(rows):
    found = []
    try:
        found.extend(rows)
    except (StoreDamaged, sqlite3.Error) as error:
        found.append(str(error))
    return found


@pytest.mark.slow
@pytest.mark.parametrize("damage", [*DAMAGE, "UPDATE t SET value = CAST(x'ff' AS TEXT)"])
def test_bulk_scan_gives_the_rows_and_the_error_of_scan(database, damage):
    for damaged in range(41):  # The last number leaves the table intact.
        table = new_table(database, complete=True)
        table.put([("a", number, 0) for number in range(40)])
        database.execute(f"{damage} WHERE number = ?", (damaged,))
        for first in ((), ("a", 8), ("b",)):
            assert rows_until_error(table.bulk_scan(first)) == rows_until_error(table.scan(first))


def test_bulk_scan_of_an_intact_table_checks_no_row_singly(database):
    table = new_table(database, complete=True)
    rows = [("a", number, 0) for number in range(300)]
    table.put(rows)
    table.checked = pytest.fail
    assert list(table.bulk_scan()) == rows


def test_bulk_find_in_an_intact_table_checks_no_row_singly(database):
    table = new_table(database, complete=True)
    names = ["ä😀", '"\\', "007", "7", "null", ""]
    rows = [(name, 1, 2**63 - 1 - at) for at, name in enumerate(names)]
    table.put([*rows, ("7", 2, 0), ("other", 1, 0)])
    table.find_many = pytest.fail
    assert list(table.bulk_find(["absent", *names], 1)) == rows
    assert list(table.bulk_find(names, 3)) == []


@pytest.mark.parametrize("value", ["1", "0.0", "'0'", "NULL", "x'ff'", "9e999"])
def test_bulk_find_reports_a_damaged_value(database, value):
    table = new_table(database, complete=True)
    table.put([("a", 1, 0), ("b", 1, 0)])
    database.execute(f"UPDATE t SET value = {value} WHERE name = 'b'")
    with pytest.raises(StoreDamaged, match=r"row \('b', 1\)"):
        table.bulk_find(["a", "b"], 1)


@pytest.mark.parametrize("key", [("b", 1), ("a", 2)])
def test_bulk_find_reports_a_damaged_key(database, key):
    table = new_table(database, complete=True)
    table.put([("a", 1, 0)])
    database.execute("UPDATE t SET name = ?, number = ?", key)
    with pytest.raises(StoreDamaged):
        table.bulk_find(["a", "b"], key[1])


@pytest.mark.parametrize("lacking", ["checksums", "json"])
def test_bulk_find_works_without(database, lacking):
    table = new_table(database, complete=lacking != "checksums")
    rows = [("a", 1, 5), ("b", 1, 6)]
    table.put(rows)
    if lacking == "json":
        database.execute("CREATE TABLE json_each (unused)")  # This hides the function.
    assert list(table.bulk_find(["a", "b", "c"], 1)) == rows


def test_check_table_hashes_each_row_once(database):
    table = new_table(database, complete=True)
    table.put([(*key, 1) for key in KEYS])
    with patch.object(Table, "hash_of", autospec=True, side_effect=Table.hash_of) as hash_of:
        check_table(table)
    assert hash_of.call_count == len(KEYS)
