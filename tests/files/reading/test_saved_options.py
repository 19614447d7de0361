"""Every option that a layout saves must reach the later imports of the same source."""

import json
from io import BytesIO

import pytest
import xlsxwriter
from attrs import evolve, fields_dict
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv import InventoryStore, Layout
from distinv.cli.main import main
from distinv.files.import_export import import_file
from distinv.files.reading.saved.review import confirmed
from distinv.files.reading.saved.saved_layouts import file_name_of, save_layout
from distinv.import_options import FLAGS, TYPES, SavedOptions, choices_of
from distinv.testing import MemoryCluster, jumping_clock

SAMPLES = {
    "source": "etsy",
    "new_item_scale": 3,
    "hours": "09:00-18:00",
    "encoding": "cp1252",
    "separator": ",",
    "sheet": "Goods",
}
"""A value for each option that is neither a choice nor a flag."""
STOCK_LIST_OPTIONS = ("negative_stock", "new_item_scale", "missing_skus", "stock_figures")
NEEDED_FOR_HEADINGS = ("separator", "sheet")
"""The page detects these in each file, because it finds the layout by the headings."""
LATER_COLUMNS = ({}, {"note": "by post"}, {"note": "by post", "Gift message": "Enjoy"})
"""The additions of the later files: nothing, a column of distinv's own, and then an unknown one."""
LAYOUT_OF_2_0_0 = """\
kind = "orders"
format = "csv"
separator = ","
decimal = ","
unmatched_returns = "skip"
decided = ["decimal"]
unlisted_items = ["TIP"]
source = "till"
daily_numbers = true
hours = "09:00-18:00"

[columns]
"Order no." = "reference"
"Date" = "date"
"Item no." = "sku"
"Qty" = "quantity"

[guessed]
separator = ","
"columns.Order no." = "reference"
"columns.Date" = "date"
"columns.Item no." = "sku"
"columns.Qty" = "quantity"
"""
"""A layout as that release saved it, without its long table of words."""

every_saved_option = pytest.mark.parametrize("name", fields_dict(SavedOptions))


def value_of(name):
    if name in FLAGS:
        return True
    choices = choices_of(TYPES[name])
    return choices[0] if choices else SAMPLES[name]


def kind_for(name):
    return "set" if name in STOCK_LIST_OPTIONS else "orders"


def content_for(name, added_cells):
    """Return a file of one row, to which the option applies."""
    if kind_for(name) == "set":
        cells = {"Item no.": "CUP", "Stock": "2"}
    elif name == "unnumbered_sales":
        cells = {"Date": "2020-03-13", "Item no.": "MUG", "Qty": "2"}
    else:
        cells = {"Order no.": "17", "Date": "2020-03-13", "Item no.": "MUG", "Qty": "2"}
    cells |= added_cells
    if name != "sheet":
        return f"{','.join(cells)}\n{','.join(cells.values())}\n".encode()
    with xlsxwriter.Workbook(file := BytesIO(), {"in_memory": True}) as book:
        sheet = book.add_worksheet(SAMPLES["sheet"])
        sheet.write_row(0, 0, cells.keys())
        sheet.write_row(1, 0, cells.values())
    return file.getvalue()


def file_name_for(name):
    return "goods.xlsx" if name == "sheet" else "goods.csv"


@pytest.fixture(autouse=True)
def empty_config_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
def store():
    with InventoryStore() as store:
        store.put_item("MUG")
        store.receive({"MUG": 10})
        yield store


@pytest.fixture
def run_import(store, monkeypatch, capsys):
    """Return a function that runs `distinv import` on the store, and returns the used layout."""
    monkeypatch.setattr("distinv.cli.files.import_run.with_client", lambda options, use: use(store))

    def run_import(path, *words):
        status = main(["import", str(path), *words, "--json", "--cluster", "shop"])
        printed = capsys.readouterr()
        assert status == 0, printed
        return Layout.from_dict(json.loads(printed.out)["layout"])

    return run_import


@every_saved_option
def test_remembered_option_applies_to_later_files(name, run_import, tmp_path):
    path = tmp_path / file_name_for(name)
    job = ("--kind", kind_for(name), "--remember", "shop", "--dry-run")
    flag = "--" + name.replace("_", "-")
    option = flag if name in FLAGS else f"{flag}={value_of(name)}"
    path.write_bytes(content_for(name, {}))
    run_import(path, *job, option)

    for added_cells in LATER_COLUMNS:
        path.write_bytes(content_for(name, added_cells))
        assert run_import(path, *job).decisions().get(name) == value_of(name), added_cells


@pytest.mark.anyio
@every_saved_option
async def test_answer_on_the_page_applies_to_later_files(name, monkeypatch):
    answers = {name: value_of(name)}
    layouts = []

    async def import_with_answers(backend, path, options, run):
        if run.kind == "set":  # The page would ask when the stock was counted.
            options = evolve(options, occurred_at="now")
        report = await import_file(backend, path, evolve(options, **answers), run)
        layouts.append(report.layout)
        return report

    monkeypatch.setattr("distinv.web.page.uploads.upload_steps.import_file", import_with_answers)
    # The page finds a layout by its headings, which two sources can share.
    expected = None if name == "source" else value_of(name)
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await client.receive({"MUG": 10})
        async with running_page(client) as (app, _):
            tab = Tab(app)
            await tab.upload(content_for(name, {}), kind_for(name), file_name_for(name))
            await tab.press("Book the file")

            answers.clear()
            for added_cells in LATER_COLUMNS:
                layouts.clear()
                content = content_for(name, added_cells)
                await tab.upload(content, kind_for(name), file_name_for(name))
                assert layouts, tab.text
                assert getattr(layouts[-1], name) == expected, added_cells
                if expected is not None and name not in NEEDED_FOR_HEADINGS:
                    assert name in layouts[-1].decisions(), added_cells


def test_layout_of_release_2_0_0_applies(store, tmp_path):
    layout = Layout.from_toml(LAYOUT_OF_2_0_0)
    path = tmp_path / "orders.csv"
    path.write_text("Order no.,Date,Item no.,Qty\n17,2020-03-13,MUG,2\n17,2020-03-13,TIP,1\n")

    report = store.import_file(path, kind="orders", layout=layout)

    assert store.available("MUG") == 8
    assert [entry.reference for entry in store.ledger()] == [None, "till/2020-03-13/17"]
    assert report.layout.decisions() == {
        "decimal": ",",
        "daily_numbers": True,
        "source": "till",
        "hours": "09:00-18:00",
        "unmatched_returns": "skip",
        "unlisted_items": ["TIP"],
    }


def test_empty_hours_leave_those_of_the_layout(store, tmp_path):
    path = tmp_path / "goods.csv"
    path.write_bytes(content_for("hours", {}))
    layout = store.import_file(path, kind="orders", hours="09:00-18:00", dry_run=True).layout
    report = store.import_file(path, kind="orders", layout=layout, hours="", dry_run=True)
    assert report.layout.hours == "09:00-18:00"


def test_job_without_guesses_keeps_the_answers_if_a_known_column_is_added(
    store, run_import, tmp_path
):
    path = tmp_path / "till.csv"
    path.write_text("reference,sku,quantity,date\n1,MUG,1,2020-03-13\n")
    layout = confirmed(store.import_file(path, kind="orders", daily_numbers=True)).layout
    save_layout(layout, tmp_path / "distinv/layouts/confirmed" / file_name_of(layout, None))
    path.write_text("reference,sku,quantity,date,note\n1,MUG,2,2020-03-14,web\n")
    assert run_import(path, "--kind", "orders", "--no-guess").daily_numbers
