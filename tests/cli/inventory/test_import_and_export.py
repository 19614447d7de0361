"""Tests for `distinv import`, `export` and `verify`."""

import csv
import sqlite3
from collections.abc import Callable
from pathlib import Path
from typing import TypeAlias

import pytest
from support.cli.command_line import CommandLine, stocked

from distinv import ImportReport, InventoryStore, LineError
from distinv.cli.files.report import summary_of

Write: TypeAlias = Callable[..., str]


@pytest.fixture
def write(tmp_path: Path) -> Write:
    """Return a function that writes lines to a file and returns its path."""

    def write(name: str, *lines: str) -> str:
        path = tmp_path / name
        path.write_text("\n".join(lines), "utf-8")
        return str(path)

    return write


@pytest.mark.slow
def test_importing_a_file_twice_applies_it_once(shop: CommandLine, write: Write) -> None:
    stocked(shop, "imp-1")
    file = write("came.csv", "sku,quantity", "imp-1,5")
    import_id, summary = shop("import", file, "--kind", "receive").out.splitlines()
    assert summary == "1 lines, 1 applied"
    again = shop("import", file, "--kind", "receive")
    assert (again.status, again.out) == (
        0,
        f"{import_id}\n"
        "1 lines, 0 applied, 1 already applied by an earlier run. To apply them again, use a "
        "different --import-id\n",
    )
    assert shop("level", "imp-1", "--json").json["on_hand"] == 15


@pytest.mark.slow
def test_import_format_defaults_to_the_file_extension(shop: CommandLine, write: Write) -> None:
    stocked(shop, "imp-2")
    file = write("came.jsonl", '{"sku": "imp-2", "quantity": 5}')
    assert shop("import", file, "--kind", "receive").status == 0
    assert shop("import", file, "--kind", "receive", "--format", "csv").status == 2


@pytest.mark.slow
def test_import_dry_run_shows_quantities_in_their_unit(shop: CommandLine, write: Write) -> None:
    file = write("weighed.csv", "sku,on_hand,unit", "imp-rice,1.5,kg")
    options = "--kind", "set", "--occurred-at", "now", "--new-item-scale", "3", "--dry-run"
    assert "0.000 kg  1.500 kg" in shop("import", file, *options).out


@pytest.mark.slow
def test_import_tells_used_columns_from_unused_ones(shop: CommandLine, write: Write) -> None:
    stocked(shop, "imp-dated")
    file = write("note.csv", "sku,quantity,Received on,Price", "imp-dated,7,2026-01-05,1.20")
    lines = shop("import", file, "--kind", "receive", "--dry-run").out.splitlines()
    assert "column 'Received on' dates the lines" in lines
    assert "unused columns: Price" in lines


@pytest.mark.slow
def test_import_dry_run_shows_what_would_change(shop: CommandLine, write: Write) -> None:
    stocked(shop, "imp-4")
    stocked(shop, "imp-unlisted")
    file = write("count.csv", "Code,Stock,Price", "imp-4,7,1.20", "imp-5,3,2.00", "imp-6,,0.10")
    tried = shop("import", file, "--kind", "set", "--occurred-at", "now", "--dry-run")
    assert tried.status == 0
    unlisted, *lines = tried.out.splitlines()
    assert unlisted.startswith("note: these items have no quantity in the list, and keep their")
    assert lines == [
        "note: ignored 1 line without a quantity (see line 4)",
        "columns: Code as sku, Stock as on_hand",
        "unused columns: Price",
        "new items: imp-5",
        "2 levels would change; the largest changes:",
        "sku    location  before  after",
        "-----  --------  ------  -----",
        "imp-4  main          10      7",
        "imp-5  main           0      3",
        "3 lines, 1 without effect, 0 would be rejected",
    ]
    assert shop("level", "imp-4", "--json").json["on_hand"] == 10
    file = write("one.csv", "Code,Stock", "imp-4,7")
    tried = shop("import", file, "--kind", "set", "--occurred-at", "now", "--dry-run")
    assert "1 level would change" in tried.out


@pytest.mark.slow
def test_import_heading_mapping_can_be_saved_and_reused(
    shop: CommandLine, write: Write, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    stocked(shop, "imp-7")
    file = write("first.csv", "Ding,Zahl", "imp-7,5")
    assert "--map" in shop("import", file, "--kind", "receive").err
    message = ("--map", "Ding=sku", "--map", "Zahl=quantity", "--remember", "supplier")
    assert shop("import", file, "--kind", "receive", *message).status == 0
    file = write("next.csv", "Ding,Zahl", "imp-7,6")
    job = ("import", file, "--kind", "receive", "--remember", "supplier")
    assert "--document file=book" in shop(*job).err
    assert shop(*job, "--document", "file=book").status == 0
    assert shop("import", file, "--kind", "receive", "--remember", "other").status == 2
    assert shop("import", file, "--kind", "receive", "--map", "Ding").status == 2
    assert shop("level", "imp-7", "--json").json["on_hand"] == 21


@pytest.mark.slow
def test_import_asks_about_a_note_received_by_hand(shop: CommandLine, write: Write) -> None:
    stocked(shop, "imp-hand")
    file = write("note.csv", "reference,sku,quantity", "PO-imp-hand,imp-hand,10")
    job = ("import", file, "--kind", "receive")
    assert "--document received:PO-imp-hand=skip" in shop(*job).err
    assert shop(*job, "--document", "received:PO-imp-hand=skip").status == 0
    assert shop("level", "imp-hand", "--json").json["on_hand"] == 10


@pytest.mark.slow
def test_rejected_lines_can_be_corrected_and_imported_separately(
    shop: CommandLine, write: Write, tmp_path: Path
) -> None:
    stocked(shop, "imp-8")
    file = write("partly.csv", "sku,quantity", "imp-8,5", "imp-8,2.5")
    rest = tmp_path / "rest.csv"
    ran = shop("import", file, "--kind", "receive", "--skip-errors", "--refused", str(rest))
    assert (ran.status, ran.out.splitlines()[-1]) == (
        1,
        "2 lines, 1 applied, 1 rejected. Import the rejected lines from a separate file",
    )
    rest.write_text(rest.read_text("utf-8-sig").replace("2.5", "2"), "utf-8")
    assert shop("import", str(rest), "--kind", "receive").status == 0
    assert shop("level", "imp-8", "--json").json["on_hand"] == 17


@pytest.mark.slow
def test_count_import_records_scans(shop: CommandLine, write: Write) -> None:
    stocked(shop, "4006381333931")
    count = str(shop("count", "open", "--json").json["id"])
    file = write("scans.txt", "4006381333931", "4006381333931")
    assert (
        shop("count", "import", count, file, "--occurred-at", "now").out.splitlines()[-1]
        == "2 lines, 2 applied"
    )
    assert shop("count", "show", count, "--json").json["lines"][0]["counted"] == 2
    again = write("more.txt", "4006381333931", "4006381333931", "4006381333931")
    assert "was counted already" in shop("count", "import", count, again).out
    shop("count", "discard", count)


@pytest.mark.slow
def test_invalid_line_stops_an_import_before_any_change(shop: CommandLine, write: Write) -> None:
    stocked(shop, "imp-3")
    file = write("invalid.csv", "sku,quantity", "imp-3,5", "imp-3,2.5")
    rehearsed = shop("import", file, "--kind", "receive", "--dry-run")
    assert (rehearsed.status, rehearsed.out.splitlines()[-1]) == (1, "2 lines, 1 would be rejected")
    stopped = shop("import", file, "--kind", "receive")
    assert stopped.status == 1
    assert stopped.out.splitlines()[2].split()[:2] == ["3", "invalid_quantity"]
    assert "Correct the file" in stopped.out
    assert shop("level", "imp-3", "--json").json["on_hand"] == 10


def test_partial_import_advises_resuming_with_the_same_file() -> None:
    """A corrected file would be a new import, and would repeat the lines already applied."""
    wrong = (LineError(4, "insufficient_stock", "9 wanted"),)
    nothing = ImportReport("x", lines=9, applied=0, replayed=0, refused=1, errors=wrong, seq=0)
    part = ImportReport("x", lines=9, applied=2, replayed=0, refused=1, errors=wrong, seq=7)
    every = ImportReport("x", lines=1, applied=0, replayed=0, refused=1, errors=wrong, seq=0)
    assert "Correct the file" in summary_of(nothing)
    assert "Correct the file" in summary_of(every)
    assert "the unchanged file with --skip-errors" in summary_of(part)


@pytest.mark.slow
def test_export_writes_a_file_and_reports_its_seq_and_digest(
    shop: CommandLine, tmp_path: Path
) -> None:
    stocked(shop, "export-1", 7)
    file = tmp_path / "stock.csv"
    reported = shop("export", str(file), "--json").json
    assert reported["digest"] == shop("digest", "--json").json["digest"]
    # Other tests add locations to this shop, and an unsellable one adds a column to the file.
    with file.open(encoding="utf-8", newline="") as lines:
        (row,) = (row for row in csv.DictReader(lines) if row["sku"] == "export-1")
    assert (row["location"], row["on_hand"]) == ("main", "7")
    assert f"{reported['rows']} rows at seq {reported['seq']}" in shop("export", str(file)).out
    assert shop("export", "-").status == 2


@pytest.mark.slow
def test_verify_passes_an_intact_store_and_fails_a_damaged_one(
    distinv: CommandLine, tmp_path: Path
) -> None:
    path = tmp_path / "stock.sqlite3"
    with InventoryStore(path) as store:
        store.put_item("MUG")
        store.receive({"MUG": 3})
    sound = distinv("verify", str(path))
    assert (sound.status, sound.out) == (0, f"{path}, seq 2: 2 ledger rows, no differences\n")
    database = sqlite3.connect(path)
    with database:
        database.execute("UPDATE levels SET on_hand = 4")
    database.close()
    damaged = distinv("verify", str(path))
    assert damaged.status == 1
    assert "this store is damaged" in damaged.out
    reported = distinv("verify", str(path), "--json").json
    assert reported["verdict"] == "damaged"
    assert any("level ('MUG', 'main')" in problem for problem in reported["problems"])


def test_verify_rejects_a_directory_without_a_store(distinv: CommandLine, tmp_path: Path) -> None:
    ran = distinv("verify", str(tmp_path))
    assert ran.status == 2
    assert "not a server's data directory" in ran.err


@pytest.mark.slow
def test_undo_takes_an_import_back_and_lists_the_rest(shop: CommandLine, write: Write) -> None:
    stocked(shop, "imp-undo")
    file = write("wrong.csv", "sku,on_hand", "imp-undo,100")
    imported = shop("import", file, "--kind", "set", "--occurred-at", "now")
    wrong = imported.out.splitlines()[0].split()[-1]
    shop("ship", "imp-undo=15")
    preview = shop("import", "--undo", wrong, "--dry-run", "--json")
    assert (preview.status, preview.json["changes"][0]["quantity"]) == (1, -85)
    ran = shop("import", "--undo", wrong)
    assert ran.status == 1
    assert ran.out.splitlines()[3].split()[:4] == ["imp-undo", "main", "-5", "sold"]
    assert ran.out.endswith(f"import {wrong}: 1 levels and 0 items changed back, 1 left\n")
    assert "no import with the id 'nope'" in shop("import", "--undo", "nope").err
    assert shop("import", "--undo", wrong, "--kind", "set").status == 2
    assert "--kind is required" in shop("import", file).err


@pytest.mark.slow
def test_undo_shows_quantities_in_their_unit(shop: CommandLine, write: Write) -> None:
    shop("items", "put", "imp-undo-kg", "--unit", "kg", "--scale", "3")
    file = write("flour.csv", "sku,quantity,unit", "imp-undo-kg,2,kg")
    assert shop("import", file, "--kind", "receive", "--import-id", "undo-kg").status == 0
    assert shop("ship", "imp-undo-kg=0.5kg").status == 0
    preview = shop("import", "--undo", "undo-kg", "--dry-run").out
    assert "-1.500 kg" in preview
    assert "-0.500 kg" in preview


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["receive", "set"])
def test_undone_import_cannot_be_reversed(shop: CommandLine, write: Write, kind: str) -> None:
    stocked(shop, f"imp-twice-{kind}")
    file = write("wrong.csv", "sku,quantity", f"imp-twice-{kind},3")
    wrong = shop("import", "--kind", kind, file, "--occurred-at", "now", "--json").json
    undo = shop("import", "--undo", wrong["import_id"], "--json").json
    ran = shop("reverse", str(wrong["seq"]))
    assert (ran.status, "was reversed" in ran.err) == (1, True)
    assert shop("reverse", str(undo["seq"])).status == 0
