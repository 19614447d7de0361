"""The dialog of `distinv import`, and its saved layouts when the files change."""

import io
import shlex

import pytest

from distinv import InventoryStore, Layout
from distinv.cli.files import confirming, import_run
from distinv.cli.files.column_table import ROLE_MEANINGS
from distinv.files.formats import workbook
from distinv.files.reading.rows.import_rows import FILE_KINDS

pytestmark = pytest.mark.usefixtures("current_files")


@pytest.fixture
def store():
    with InventoryStore() as store:
        store.put_location("north")
        store.put_location("south")
        store.put_item("MUG")
        store.put_item("CUP")
        store.receive({"MUG": 100, "CUP": 100})
        yield store


@pytest.fixture
def run(store, distinv, tmp_path, monkeypatch):
    """Return a function that imports a text. With `typed` lines, a person is at the terminal."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(import_run, "with_client", lambda options, work: work(store))
    monkeypatch.setattr(confirming, "_wait_for_person", lambda: print("TIME LIMIT"))

    def run(text, options, *typed, encoding="utf-8"):
        monkeypatch.setattr(import_run, "is_attended", lambda options: bool(typed))
        monkeypatch.setattr("sys.stdin", io.StringIO("\n".join([*typed, ""])))
        file = tmp_path / "file.csv"
        file.write_bytes(text if isinstance(text, bytes) else text.encode(encoding))
        common = ["--cluster", "shop", "--repeated-file", "book"]  # No file corrects another.
        return distinv("import", str(file), *common, "--kind", *shlex.split(options))

    return run


def mugs(store, location="main"):
    return store.level("MUG", location=location).on_hand


def save_as_release_0_4(folder, kind, columns):
    (folder / "distinv/layouts").mkdir(parents=True)
    layout = Layout(kind=kind, format="csv", separator=",", columns=columns)
    layout.save(folder / f"distinv/layouts/acme.{kind}.toml")


# --- the dialog ---------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("change", ["", "location=north"])
@pytest.mark.parametrize(
    "text", ["sku,quantity,Damaged\nMUG,50,2\nCUP,30,1\n", "sku,Qty,Menge\nMUG,50,2\nCUP,30,1\n"]
)
def test_yes_does_not_answer_a_question(run, store, text, change):
    ran = run(text, "receive", change, "y", "y")
    assert (ran.status, mugs(store), mugs(store, "north")) == (2, 100, 0)
    assert "question:" in ran.out


@pytest.mark.slow
def test_title_of_a_delivery_is_asked_about_once(run, store):
    text = "Delivery for north\nCode,Qty\nMUG,{}\n"
    assert run(text.format(1), "receive", "y", "y").status == 2
    assert run(text.format(1), "receive", "a1", "y").status == 0
    assert (run(text.format(2), "receive").status, mugs(store, "north")) == (0, 3)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["set", "receive"])
def test_typed_location_overrules_the_title(run, store, kind):
    ran = run("Goods of north\nCode,Qty\nMUG,4\n", kind, "location=south", "y")
    assert (ran.status, mugs(store, "south")) == (0, 4)


@pytest.mark.slow
def test_dialog_waits_once_before_the_table_and_prints_only_changes(run, store):
    shown = run("Item code,Qty\nMUG,10\n", "adjust", "", "2=subtract", "y").out
    assert shown.splitlines()[1] == "TIME LIMIT"
    assert (shown.count("TIME LIMIT"), shown.count("sample values")) == (1, 1)
    assert "'Qty', is now subtract (units to take away)" in shown
    assert mugs(store) == 90


@pytest.fixture
def book(monkeypatch):
    """Return a function that makes a workbook with a number of mugs on each sheet."""
    pytest.importorskip("python_calamine")
    monkeypatch.setattr(workbook, "_interpreter", lambda: None)  # A child process is slow.

    def book(headings=("Code", "Qty"), **quantities):
        content = io.BytesIO()
        with pytest.importorskip("xlsxwriter").Workbook(content) as written:
            for name, quantity in quantities.items():
                sheet = written.add_worksheet(name)
                sheet.write_row(0, 0, headings)
                sheet.write_row(1, 0, ["MUG", quantity])
        return content.getvalue()

    return book


@pytest.mark.slow
@pytest.mark.parametrize("headings", [("Code", "Qty"), ("sku", "quantity")])
def test_chosen_sheet_is_remembered_and_can_be_changed(run, store, book, headings):
    run(book(headings, Plan=50, Goods=1), "receive", "a2", "y")
    run(book(headings, Plan=50, Goods=2), "receive")
    run(book(headings, Plan=50, Goods=4), "receive", "y")
    assert mugs(store) == 107
    run(book(headings, Plan=50, Goods=4), "receive", "a1", "y")
    assert mugs(store) == 157


@pytest.mark.slow
def test_chosen_sheet_is_remembered_after_an_unknown_column_is_added(run, store, book):
    run(book(Plan=50, Goods=1), "receive", "a2", "y")
    run(book(("Code", "Qty", "Zorp"), Plan=50, Goods=2), "receive")
    assert mugs(store) == 103


@pytest.mark.slow
def test_sheet_with_unknown_headings_is_chosen_once(run, store, book):
    headings = ("Teil", "Zahl")
    typed = ("1=sku", "2=quantity", "y")
    run(book(headings, Plan=50, Goods=1), "receive --sheet Goods", *typed)
    run(book(headings, Plan=50, Goods=2), "receive")
    assert mugs(store) == 103


@pytest.mark.slow
@pytest.mark.parametrize("names", [("north", "south"), ("Monday", "Tuesday")])
def test_chosen_branch_or_day_is_not_remembered(run, book, names):
    assert run(book(**dict.fromkeys(names, 1)), "receive", "a1", "y").status == 0
    assert run(book(**dict.fromkeys(names, 2)), "receive").status == 2


def test_every_role_is_explained():
    assert {role for kind in FILE_KINDS for role in kind.wanted.all} <= ROLE_MEANINGS.keys()


@pytest.mark.slow
@pytest.mark.parametrize("typed", [("a1", "y"), ("", "y", "y")])
def test_dialog_skips_invalid_lines_only_in_this_file(run, store, typed):
    assert run("Item code,Stock\nMUG,50\nCUP,many\n", "set", *typed).status == 1
    assert (run("Item code,Stock\nMUG,7\nCUP,many\n", "set").status, mugs(store)) == (1, 50)


@pytest.mark.slow
def test_negative_stock_as_zero_is_saved_with_the_layout(run, store):
    assert run("Item code,Stock\nMUG,50\nCUP,-1\n", "set", "a1", "y").status == 0
    assert (run("Item code,Stock\nMUG,-3\n", "set").status, mugs(store)) == (0, 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "typed"),
    [
        ("MUG,2\n", ("a1", "y")),
        ("2,MUG\n", ("2=sku", "1=quantity", "y")),
        ("2,MUG\n", ("a1", "2=sku", "1=quantity", "y")),
        ("Ding,Wer\nMUG,Ann\nMUG,Bob\n", ("1=sku", "scans=yes", "y")),
        ('{"a": "MUG", "b": 2}', ("1=sku", "2=quantity", "y")),
        ("sku,Qty,Menge\nMUG,50,2\n", ("3=quantity", "y")),
    ],
)
def test_dialog_reads_unfamiliar_files(run, store, text, typed):
    ran = run(text, "receive", *typed)
    assert (ran.status, mugs(store)) == (0, 102), ran.out


# --- confirmed layouts --------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("text", ["Item code,Qty,Price\nMUG,20,4.50\n", "Item code,Qty\nMUG,20\n"])
def test_changed_headings_never_bring_back_a_corrected_guess(run, store, text):
    run("Item code,Description,Qty\nMUG,Blue,10\n", "adjust", "3=subtract", "y")
    assert (run(text, "adjust").status, mugs(store)) == (2, 90)
    assert (run(text, "adjust", "y").status, mugs(store)) == (0, 70)
    assert (run(text.replace("20", "5"), "adjust").status, mugs(store)) == (0, 65)


@pytest.mark.slow
def test_confirmed_role_of_an_unknown_heading_outlasts_a_new_column(run, store):
    run("Code,Qty,Rikki\nMUG,10,1\n", "receive", "3=subtract", "y")
    assert run("Code,Qty,Rikki,Price\nMUG,10,2,4.50\n", "receive").status == 0
    assert (run("Code,Qty\nMUG,10\n", "receive").status, mugs(store)) == (2, 117)
    assert (run("Code,Qty\nMUG,10\n", "receive --map Rikki=").status, mugs(store)) == (0, 127)


@pytest.mark.slow
def test_layout_without_corrections_does_not_stop_similar_files(run, store):
    run("Code,Qty\nMUG,10\n", "receive", "y")
    assert run("Code,Qty,Warehouse,Farbton\nMUG,3,north,blau\n", "receive").status == 0
    assert mugs(store, "north") == 3


# --- --remember ---------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("is_from_0_4", [False, True])
def test_remembered_guesses_do_not_bind_later_files(run, store, tmp_path, is_from_0_4):
    if is_from_0_4:
        save_as_release_0_4(
            tmp_path, "adjust", {"Teil": "sku", "Qty": "quantity", "Type": "ignore"}
        )
    else:
        run("Teil,Qty,Type\nCUP,1,IN\n", "adjust --map Teil=sku --remember acme")
    for text, kind in [
        ("Teil,Qty\nMUG,20\n", "receive"),
        ("Teil,Qty,Type\nMUG,5,OUT\nCUP,2,IN\n", "adjust"),
        ("Teil,Menge,Warehouse\nMUG,3,north\n", "adjust"),
    ]:
        assert run(text, f"{kind} --remember acme").status == 0
    assert (mugs(store), mugs(store, "north")) == (115, 3)


@pytest.mark.slow
@pytest.mark.parametrize("is_from_0_4", [False, True])
def test_remembered_decisions_outlast_new_guesses(run, store, tmp_path, is_from_0_4):
    if is_from_0_4:
        save_as_release_0_4(tmp_path, "adjust", {"Code": "sku", "Qty": "subtract"})
    else:
        run("Code,Qty\nCUP,1\n", "adjust --map Qty=subtract --remember acme")
    assert run("Code,Qty,Warehouse\nMUG,5,main\n", "adjust --remember acme").status == 0
    assert (run("Code,Menge\nMUG,5\n", "adjust --remember acme").status, mugs(store)) == (2, 95)


@pytest.mark.slow
@pytest.mark.parametrize(("options", "typed"), [("--dry-run", ()), ("--map Code=sku", ("y",))])
def test_remembered_layout_that_was_confirmed_misses_its_column(run, store, options, typed):
    run("Code,Stock,Warehouse\nMUG,1,north\n", f"set --remember acme {options}", *typed)
    assert (run("Code,Stock\nMUG,5\n", "set --remember acme").status, mugs(store)) == (2, 100)


@pytest.mark.slow
def test_remembered_job_stops_if_a_guessed_column_is_renamed(run, store):
    run("Teil,Qty,Warehouse\nMUG,1,north\n", "receive --remember acme --map Teil=sku")
    ran = run("Teil,Qty,Paikka\nMUG,5,N1\n", "receive --remember acme")
    assert (ran.status, mugs(store)) == (2, 100)


@pytest.mark.slow
def test_other_kind_does_not_change_the_roles_of_a_remembered_layout(run, store):
    run("Teil,Qty\nCUP,1\n", "receive --remember acme --map Teil=sku")
    run("Teil,Qty\nCUP,1\n", "adjust --remember acme --map Qty=quantity@north")
    assert run("Teil,Qty,Farbton\nMUG,5,blau\n", "receive --remember acme").status == 0
    assert mugs(store) == 105


def test_dry_run_also_confirms_the_second_kind_of_a_name(run, store):
    for kind in "receive", "set":
        run("Code,Qty,Warehouse\nMUG,1,north\n", f"{kind} --remember acme --dry-run")
    assert run("Code,Menge,Warehouse\nMUG,5,north\n", "set --remember acme").status == 2


@pytest.mark.slow
def test_remembered_job_survives_new_headings_in_a_new_encoding(run, store):
    run("Teil,Menge,Name\nCUP,1,Größe\n", "receive --remember acme --map Teil=sku --encoding utf-8")
    ran = run("Teil,Anzahl,Name\nMUG,5,Größe\n", "receive --remember acme", encoding="cp1252")
    assert (ran.status, mugs(store)) == (0, 105)


@pytest.mark.slow
def test_overruled_title_is_not_asked_about_again(run, store):
    text = "South Coast Ltd\nCode,Qty\nMUG,{}\n"
    assert run(text.format(1), "receive", "a2", "y").status == 0
    assert (run(text.format(2), "receive").status, mugs(store)) == (0, 103)


def test_remembered_job_takes_a_new_decimal_mark_from_the_prices(run, store):
    run("Teil;Qty;Price\nMUG;1;4,50\n", "set --remember acme --map Teil=sku")
    ran = run("Teil;Qty;Price\nMUG;2,000;4.50\n", "set --remember acme")
    assert (ran.status, mugs(store)) == (0, 2000)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("confirmed", "other"),
    [
        ("Code,Qty,Price,Name,Depot\nCUP,1,2,Cup,north\n", "Item no,Qty,Price,Name\nMUG,5,2,Mug\n"),
        ("Code,Qty,Status\nCUP,1,delivered\n", "Code,Qty\nMUG,5\n"),
    ],
)
def test_similar_file_of_another_supplier_is_not_stopped(run, store, confirmed, other):
    assert run(confirmed, "receive", "y").status == 0
    assert (run(other, "receive").status, mugs(store)) == (0, 105)


def test_remembered_job_keeps_identifying_rows_by_name(run, store):
    job = "set --remember acme"
    text = "Token,Item Name,Variation Name,SKU,Current Quantity main\nA,Tea,Green,,{}\n"
    asked = run(text.format(4), "set")
    assert asked.status != 0
    assert "--missing-skus name" in asked.err
    assert run(text.format(4), f"{job} --missing-skus name --dry-run").status == 0
    assert run(text.format(6), job).status == 0
    assert store.level("Tea - Green").on_hand == 6


@pytest.mark.slow
def test_remembered_job_keeps_accepting_days_without_a_sku(run):
    job = "orders --remember acme"
    run("Order,Teil,Qty\n1,MUG,1\n", f"{job} --map Teil=sku")
    custom = "Order,Teil,Qty\n{},,1\n"
    assert "--missing-skus skip" in run(custom.format(2), job).err
    assert run(custom.format(2), f"{job} --missing-skus skip").status == 0
    assert run(custom.format(3), job).status == 0


@pytest.mark.slow
@pytest.mark.parametrize("typed", [(), ("y",)])
@pytest.mark.parametrize(
    "options", ["", "--remember acme --map Qty=quantity", "--remember acme --decimal ,"]
)
def test_empty_file_succeeds_and_leaves_the_layout_alone(run, store, options, typed):
    for quantity in 1, 2:
        assert run("", f"receive {options}", *typed).status == 0
        assert run(f"Code,Qty\nMUG,{quantity}\n", f"receive {options}", *typed).status == 0
    assert mugs(store) == 103


LOYVERSE = "Handle,SKU,Name,Sold by weight,Track stock,In stock [{}]\nm,MUG,Mug,N,Y,{}\n"
SQUARE = "Token,Item Name,Variation Name,SKU,Current Quantity {}\nt,Mug,Regular,MUG,{}\n"


@pytest.mark.slow
@pytest.mark.parametrize("text", [LOYVERSE, SQUARE])
@pytest.mark.parametrize("store_name", ["north", "North"])
def test_confirmed_export_of_one_store_runs_unattended(run, store, text, store_name):
    assert "saved the layout" in run(text.format(store_name, 5), "set", "y").err
    assert (run(text.format(store_name, 6), "set").status, mugs(store, "north")) == (0, 6)
    run(text.format("south", 7), "set")
    assert mugs(store, "north") == 6


@pytest.mark.slow
def test_location_chosen_for_a_plain_heading_is_not_used_unattended(run, store):
    assert run("Code,Stock\nMUG,5\n", "set --map Stock=on_hand@north", "y").status == 0
    assert (run("Code,Stock\nMUG,6\n", "set").status, mugs(store, "north")) == (2, 5)


@pytest.mark.slow
@pytest.mark.parametrize(("headings", "asks"), [("Code,Stock", False), ("sku,on_hand", True)])
def test_new_item_scale_is_saved_with_the_layout(run, store, headings, asks):
    assert run(f"{headings}\nMUG,5\nTEA,1.5\n", "set", "a1", "y").status == 0
    assert run(f"{headings}\nMUG,5\nOATS,2.5\n", "set").status == 0
    whole = f"{headings}\nMUG,5\nTEA,2\n"
    assert bool(run(whole, "set").status) == asks
    if asks:
        assert run(whole, "set --in-units").status == 0
    assert [store.level(sku).on_hand for sku in ("MUG", "TEA", "OATS")] == [5, 2_000, 2_500]


# --- doubts -------------------------------------------------------------------------------------

SECOND_QUANTITY = "sku,quantity,Zorp\nMUG,{},4\nCUP,3,3\n"
SUBHEADING = "sku,quantity\nCUP,3\nZorp goods,\nMUG,{}\n"


@pytest.mark.slow
@pytest.mark.parametrize("text", [SECOND_QUANTITY, SUBHEADING])
@pytest.mark.parametrize("options", ["receive", "receive --remember acme"])
def test_question_has_no_default_and_its_answer_is_saved(run, store, text, options):
    assert (run(text.format(5), options, "y", "q").status, mugs(store)) == (2, 100)
    last_answer = "a3" if text == SECOND_QUANTITY else "a2"
    assert (run(text.format(5), options, last_answer, "y").status, mugs(store)) == (0, 105)
    assert run(text.format(6), options, "q").status == 0
    assert (run(text.format(7), f"{options} --json").json["doubts"], mugs(store)) == ([], 118)


@pytest.mark.slow
def test_doubt_comes_up_under_confirmed_headings_and_its_answer_is_saved(run, store):
    run("sku,quantity,Zorp\nMUG,1,1\nCUP,3,3\n", "receive", "y")
    assert (run(SECOND_QUANTITY.format(5), "receive", "a1", "y").status, mugs(store)) == (0, 105)
    assert (run(SECOND_QUANTITY.format(6), "receive").status, mugs(store)) == (0, 109)


@pytest.mark.slow
def test_job_stops_until_its_layout_has_an_answer(run, store):
    options = "receive --remember acme"
    run("sku,quantity\nMUG,1\n", f"{options} --dry-run")
    for attempt in f"{options} --dry-run", options:
        ran = run(SECOND_QUANTITY.format(5), attempt)
        assert (ran.status, mugs(store)) == (2, 100)
        assert "--map Zorp=subtract" in ran.err
    run(SECOND_QUANTITY.format(5), f"{options} --map Zorp=subtract")
    assert (run(SECOND_QUANTITY.format(6), options).status, mugs(store)) == (0, 103)


@pytest.mark.slow
@pytest.mark.parametrize("answer", ["--dry-run", "--no-guess --map 'Deliver to='"])
@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("SKU,Qty\nMUG,1\n", "SKU,Qty,Deliver to\nMUG,2,Ann\n"),
        ('{"SKU": "MUG", "Qty": 1}', '{"SKU": "MUG", "Qty": 2, "Deliver to": "Ann"}'),
    ],
)
def test_run_that_books_confirms_no_new_column(run, old, new, answer):
    job = "receive --remember acme" + (" --format jsonl" if "{" in old else "")
    run(old, f"{job} --dry-run")
    for _ in range(2):
        ran = run(new, job)
        assert ran.status == 0
    assert run(old, f"{job} --no-guess --dry-run").status == 0
    assert run(new, f"{job} --no-guess").status == 2
    assert run(new, f"{job} {answer}").status == 0
    ran = run(new, f"{job} --no-guess")
    assert (ran.status, "warning" in ran.err) == (0, False)


@pytest.mark.slow
@pytest.mark.parametrize("headings", ["Code,Qty", "sku,quantity"])
@pytest.mark.parametrize("options", ["adjust", "adjust --remember acme"])
def test_correction_still_applies_after_an_unknown_column_is_added(run, store, headings, options):
    run(f"{headings},Blip\nMUG,10,x\n", options, "2=subtract", "y")
    ran = run(f"{headings},Blip,Zorp\nMUG,5,x,4\nCUP,3,x,3\n", options)
    assert (ran.status, mugs(store)) == (0, 85)
    assert "Zorp" in ran.out
