"""A layout obeys decisions, checks guesses, and is careful with entries of unknown origin."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve
from support.files.reports import report_of

from distinv import AnswerNeeded, ImportReport, InvalidRequest, InventoryStore, Layout
from distinv.files.formats import workbook

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")

File = str | bytes | list[str]
"""The content of a file, or the names of a workbook's sheets."""


class Job:
    """Previews files one after another, each by the layout that the last one saved."""

    def __init__(self, store: InventoryStore, path: Path) -> None:
        self.store = store
        self.path = path
        self.layout: Any = None

    def run(self, file: File, kind: Any = "receive", **options: Any) -> ImportReport:
        """Raise AnswerNeeded for any question, even one about a single line."""
        if isinstance(file, list):
            pytest.importorskip("python_calamine")
            with pytest.importorskip("xlsxwriter").Workbook(self.path) as book:
                for sheet in map(book.add_worksheet, file):
                    sheet.write_column(0, 0, ["SKU", "CUP"])
                    sheet.write_column(0, 1, ["Qty", 2])
        else:
            self.path.write_bytes(file.encode() if isinstance(file, str) else file)
        report = self.store.import_file(
            self.path, kind=kind, layout=self.layout, dry_run=True, **options
        )
        if report.questions:
            raise AnswerNeeded("about lines", questions=report.questions)
        assert report.errors == ()
        assert report.layout is not None
        self.layout = Layout.from_toml(report.layout.to_toml())
        return report

    def forget_origins(self) -> None:
        """Reduce the layout to the fields that release 0.4.0 saved."""
        self.layout = evolve(self.layout, guessed={}, decided=(), titles={}, other_sheets=())


@pytest.fixture
def job(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Job]:
    monkeypatch.setattr(workbook, "_interpreter", lambda: None)  # A child process is slow.
    with InventoryStore() as store:
        store.put_location("north")
        store.put_location("south")
        store.put_item("RICE", unit="kg", scale=3)
        store.put_item("CUP")
        store.receive({"CUP": 100})
        yield Job(store, tmp_path / "file")


AT_NORTH = {"columns": {"Qty": "quantity@north"}}
CUPS = "SKU,Qty\nCUP,1"
PACKS = "SKU,Qty,Pack size\nCUP,1,{}".format
PRICED = "SKU\tQty\tPrice\nRICE\t{} kg\t{}".format


@pytest.mark.slow
@pytest.mark.parametrize("choice", [0, -1])
@pytest.mark.parametrize(
    ("first", "options", "second"),
    [
        (PACKS(1), {}, PACKS(12)),
        ('{"sku":"CUP","qty":1,"pack size":1}', {}, '{"sku":"CUP","qty":1,"pack size":6}'),
        ("SKU,Qty,\nCUP,1,", {}, "SKU,Qty,\nCUP,1,north"),
        ("SKU,Qty,Where\nCUP,1,main", {}, "SKU,Qty,Where\nCUP,1,north"),
        ("SKU,Qty,Ziel\nCUP,1,hq", {}, "SKU,Qty,Ziel\nCUP,1,north"),
        ("SKU,Qty,City\nCUP,1,Leeds", {}, "SKU,Qty,City\nCUP,1,north\nCUP,2,south"),
        (CUPS, {}, f"Store: south\n{CUPS}"),
        (CUPS, AT_NORTH, f"Store: main\n{CUPS}"),
        (f"north\n{CUPS}", AT_NORTH, f"North Ltd\nList for south\n{CUPS}"),
        (["north"], {}, ["Sheet1"]),
        (["Stock"], {}, ["Stock", "More"]),
        (["Week 1", "Week 2"], {"sheet": "Week 2"}, ["Week 1", "Week 2", "Week 3"]),
        (PRICED("1.5", "4.50"), {}, PRICED("1.250", "4,50")),
        ("SKU,Qty\nRICE,1.5 kg", {}, "SKU;Qty\nRICE;1.250 kg"),
        ("SKU;Qty\nCUP;1.00", {}, "SKU;Qty\nCUP;2.000"),
        (CUPS, AT_NORTH, f"Deliver to south\n{CUPS}"),
        (CUPS, {"columns": {"Qty": "quantity@main"}}, f"Deliver to: north\n{CUPS}"),
        ("sku,quantity\nRICE,1.5", {}, "sku,quantity\nRICE,1500"),
        ("Nr,Code\n1,CUP\n2,CUP\n3,CUP", {}, "Nr,Code\n7,CUP\n2,CUP"),
    ],
)
def test_contradiction_is_asked_about_once(
    job: Job, first: File, options: Any, second: File, choice: int
) -> None:
    job.run(first, **options)
    job.run(first)
    with pytest.raises(AnswerNeeded) as asked:
        job.run(second)
    answered = job.run(second, **asked.value.questions[0].answers[choice].options)
    for _ in range(2):
        assert job.run(second).layout == answered.layout


@pytest.mark.slow
@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize(
    ("first", "options", "second"),
    [
        (CUPS, {}, "SKU,Qty,Price,Description\nCUP,1,4.50,Blue cup"),
        (CUPS, AT_NORTH, f"Delivery from south\n{CUPS}"),
        ("SKU;Qty\nCUP;1,00", {}, "SKU;Qty\nCUP;2,000"),
        ("SKU,Qty,City\nCUP,1,Leeds", {}, "SKU,Qty,City\nCUP,1,north\nCUP,2,York"),
        (f"From south\n{CUPS}", {"columns": {"Qty": "quantity@main"}}, f"From north\n{CUPS}"),
        (f"Store: north\n{CUPS}", AT_NORTH, f"Store: north\nSouth Coast Ltd\n{CUPS}"),
        (CUPS, {}, "SKU,Qty\nNo records found"),
        (["north"], {}, ["south"]),
        (["Acme"], {}, ["Tool Shop"]),
        (["Paper Depot"], {"columns": {"Qty": "quantity@main"}}, ["Tool Shop"]),
        (["List 1", "List 2"], {"sheet": "List 1"}, ["List 1", "List 2", "List 3"]),
        (["2025", "2026"], {"sheet": "2026"}, ["2025", "2026"]),
        (PRICED("1,250", "4.50"), {"decimal": ","}, PRICED("2,250", "4.50")),
        ("SKU,Qty\nRICE,1.5", {}, "SKU,Qty\nRICE,2"),
    ],
)
def test_right_job_continues(
    job: Job, first: File, options: Any, second: File, is_old: bool
) -> None:
    job.run(first, **options)
    if is_old:
        job.forget_origins()
    job.run(second)
    job.run(second)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "first", "second"),
    [
        ("adjust", "SKU,Qty,Type\nCUP,1,IN", "SKU,Qty,Type\nCUP,1,OUT"),
        ("orders", "Order,SKU,Qty,Type\n1,CUP,1,Sale", "Order,SKU,Qty,Type\n2,CUP,1,Return"),
        ("adjust", "SKU,Qty,Flow\nCUP,1,IN", "SKU,Qty,Flow\nCUP,1,OUT\nCUP,2,IN\nCUP,3,XFER"),
        ("receive", "SKU,Qty,Type\nCUP,1,IN", "SKU,Qty,Type\nCUP,1,OUT\nCUP,2,IN"),
        ("orders", "Order,SKU,Qty,What\n", "Order,SKU,Qty,What\n1,CUP,2,Sale\n2,CUP,1,Return"),
        ("receive", ["Week 1"], ["Week 2", "Week 1"]),
        ("receive", ["Monday"], ["Tuesday", "Monday"]),
        ("set", "Item,Ident,Qty\n", "Item,Ident,Qty\n1,AB-1,3\n2,AB-2,4\n3,AB-3,9"),
        ("receive", ["March"], ["March", "April"]),
        ("receive", CUPS, f"Store: south\n{CUPS}"),
        ("set", CUPS, "SKU,Qty\nCUP,"),
    ],
)
def test_old_layout_stops_at_a_plain_contradiction(
    job: Job, kind: str, first: File, second: File
) -> None:
    job.run(first, kind)
    job.forget_origins()
    with pytest.raises(AnswerNeeded):
        job.run(second, kind)


def test_old_layout_asks_once_about_a_title_that_names_another_location(job: Job) -> None:
    titled = f"north\n{CUPS}"
    at_main = {"Qty": "quantity@main"}
    job.run(titled, columns=at_main)
    job.run(titled)
    job.forget_origins()
    with pytest.raises(AnswerNeeded, match="north"):
        job.run(titled)
    job.run(titled, columns=at_main)
    assert job.run(titled).totals == {"main": {"each": 1}}


def test_handwritten_ignore_is_obeyed(job: Job) -> None:
    job.layout = Layout(kind="adjust", columns={"SKU": "sku", "Qty": "quantity", "Type": "ignore"})
    report = job.run("SKU,Qty,Type\nCUP,1,OUT", "adjust")
    assert report.totals == {"main": {"each": 1}}
    job.run("SKU,Qty,Type\nCUP,2,OUT", "adjust")


@pytest.mark.slow
def test_edited_guess_is_a_decision(job: Job) -> None:
    job.run(["Stock"])
    job.layout = evolve(job.layout, sheet="More")
    job.run(["Stock", "More"])
    assert job.layout.decisions() == {"sheet": "More"}


def test_guessed_encoding_does_not_garble_a_later_sku(job: Job) -> None:
    job.run("sku,on_hand\nKäse,1\n".encode("cp1252"), "set")
    with pytest.raises(AnswerNeeded, match="cp932"):
        job.run("sku,on_hand\nおちゃわん,1\n".encode("cp932"), "set")


def test_status_in_a_column_of_names_is_asked_about(job: Job) -> None:
    job.run("SKU,Qty,Info\nCUP,1,Al")
    with pytest.raises(AnswerNeeded, match="cancelled"):
        job.run("SKU,Qty,Info\nCUP,1,cancelled")


def test_old_layout_asks_once_about_a_likelier_stock_column(job: Job) -> None:
    roles = {"SKU": "sku", "Received": "on_hand", "Closing balance": "ignore"}
    job.layout = Layout(kind="set", format="csv", columns=roles)
    text = "SKU,Received,Closing balance\nCUP,5,80"
    with pytest.raises(AnswerNeeded, match="Closing balance") as asked:
        job.run(text, "set")
    job.run(text, "set", **asked.value.questions[0].answers[1].options)
    job.run(text, "set")


@pytest.mark.slow
@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize("first", ["Sale", "IN"])
def test_mixed_signs_are_asked_about_once(job: Job, first: str, is_old: bool) -> None:
    job.run(f"SKU,Qty,Direction\nCUP,1,{first}", "adjust")
    if is_old:
        job.forget_origins()
    mixed = "SKU,Qty,Direction\nCUP,-3,Sale\nCUP,2,Sale"
    with pytest.raises(AnswerNeeded, match="negative") as asked:
        job.run(mixed, "adjust")
    job.run(mixed, "adjust", **asked.value.questions[0].answers[0].options)
    job.run(mixed, "adjust")


@pytest.mark.parametrize("heading", ["Item", "Ident"])
def test_line_numbers_are_asked_about_once(job: Job, heading: str) -> None:
    job.run("Item,Ident,Qty\n", "set")
    numbered = "Item,Ident,Qty\n1,AB-1,3\n2,AB-2,4\n3,AB-3,9"
    with pytest.raises(AnswerNeeded, match="numbers the lines"):
        job.run(numbered, "set")
    job.run(numbered, "set", columns={heading: "sku"})
    job.run(numbered, "set")


@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize("heading", ["Code", "Code;"])
def test_layout_of_scans_makes_no_sku_of_two_cells(job: Job, heading: str, is_old: bool) -> None:
    job.run("Code\nCUP\nCUP", "set")
    if is_old:
        job.forget_origins()
    job.path.write_text(f"{heading}\nBOLT;30\nNUT;4\n")
    with suppress(InvalidRequest):
        assert (
            report_of(job.store.import_file, job.path, kind="set", layout=job.layout).applied == 0
        )


def test_word_in_every_order_is_not_taken_for_free_text(job: Job) -> None:
    job.run("Order,SKU,Qty,Ziel\n1,CUP,1,hq\n2,CUP,1,hq", "orders")
    with pytest.raises(AnswerNeeded, match="north"):
        job.run("Order,SKU,Qty,Ziel\n3,CUP,1,hq\n4,CUP,1,north", "orders")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "heading", "first", "second"),
    [
        ("receive", "Pack size", 1, 12),
        ("receive", "Where", "main", "north"),
        ("receive", "Damaged", 0, 1),
        ("receive", "Void", "no", "yes"),
        ("receive", "Type", "IN", "Damaged"),
        ("orders", "Type", "Sale", "Void"),
        ("orders", "Type", "Sale", "Returned"),
        ("orders", "Returned", "no", "yes"),
        ("orders", "Paid", "yes", "no"),
    ],
)
def test_old_layout_asks_once_about_a_column_that_may_have_been_uniform(
    job: Job, kind: str, heading: str, first: object, second: object
) -> None:
    start = f"reference,SKU,Qty,{heading}\nA1,CUP,1,"
    job.run(f"{start}{first}", kind)
    job.forget_origins()
    with pytest.raises(AnswerNeeded):
        job.run(f"{start}{second}", kind)
    job.run(f"{start}{second}", kind, columns={heading: ""})
    job.run(f"{start}{second}", kind)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "heading", "lines"),
    [
        ("receive", "Condition", ["1,damaged"]),
        ("receive", "Depot", ["1,north", "2,south"]),
        ("adjust", "Direction", ["1,OUT"]),
        ("orders", "Refund", ["2,1"]),
        ("orders", "Cancelled", ["2,yes"]),
        ("orders", "Paid", ["1,yes", "1,no"] * 10),
    ],
)
def test_old_layout_asks_once_about_a_column_that_it_ignores(
    job: Job, kind: str, heading: str, lines: list[str]
) -> None:
    rows = [f"A{number},CUP,{line}" for number, line in enumerate(lines)]
    text = "\n".join([f"reference,SKU,Qty,{heading}", *rows])
    job.run(text, kind, columns={heading: ""})
    job.forget_origins()
    with pytest.raises(AnswerNeeded, match=heading):
        job.run(text, kind)
    answered = job.run(text, kind, columns={heading: ""})
    assert job.run(text, kind).totals == answered.totals


def test_old_layout_asks_about_a_heading_that_its_release_did_not_read(job: Job) -> None:
    roles = {"Order": "reference", "SKU": "sku", "Qty": "quantity", "Cantidad devuelta": "ignore"}
    job.layout = Layout(kind="orders", format="csv", columns=roles)
    with pytest.raises(AnswerNeeded, match="devuelta"):
        job.run(f"{','.join(roles)}\n1,CUP,5,2", "orders")


def test_day_of_orders_without_a_sku_is_asked_about_once(job: Job) -> None:
    job.run("Order,Code,Qty\n1,CUP,1", "orders")
    custom = "Order,Code,Qty\n2,,1"
    with pytest.raises(AnswerNeeded, match="no line has a SKU") as asked:
        job.run(custom, "orders")
    job.run(custom, "orders", **asked.value.questions[0].answers[-1].options)
    job.run("Order,Code,Qty\n3,CUP,1", "orders")
    assert "no line has a SKU" in " ".join(job.run(custom, "orders").notes)


def test_day_of_orders_with_only_fees_gets_a_note(job: Job) -> None:
    headings = "Name,Financial Status,Lineitem quantity,Lineitem name,Lineitem sku\n"
    job.run(f"{headings}#1,paid,1,Cup,CUP", "orders")
    assert "no line has a SKU" in " ".join(job.run(f"{headings}#2,paid,1,Tip,", "orders").notes)


def test_answer_for_negative_lines_outranks_the_plain_one(job: Job) -> None:
    job.path.write_text("SKU,Qty,Direction\nCUP,-3,Move\nCUP,2,Move")
    statuses: Any = {"Move": "skip", "Move (negative)": "out"}
    job.store.import_file(job.path, kind="adjust", statuses=statuses)
    assert job.store.level("CUP").on_hand == 97


def test_plain_answer_outranks_a_guess_for_negative_lines(job: Job) -> None:
    job.run("SKU,Qty,Direction\nCUP,-3,Sale\nCUP,2,IN", "adjust")
    job.store.import_file(job.path, kind="adjust", layout=job.layout, statuses={"Sale": "skip"})
    assert job.store.level("CUP").on_hand == 102


def test_role_that_is_listed_twice_is_not_dropped_silently(job: Job) -> None:
    job.path.write_text("A1,CUP,9,1,cancelled,paid\nA2,CUP,9,2,shipped,paid")
    columns = ["reference", "sku", "quantity", "quantity", "status", "status"]
    with pytest.raises(InvalidRequest, match="quantity is listed more than once"):
        job.store.import_file(job.path, kind="orders", columns=columns)
    columns[2] = ""
    job.store.import_file(job.path, kind="orders", columns=columns)
    assert job.store.level("CUP").on_hand == 98


def test_sheet_of_a_new_branch_is_not_taken_for_a_supplier(job: Job) -> None:
    job.run(["Acme"])
    with pytest.raises(AnswerNeeded, match="Branch East"):
        job.run(["Branch East"])


def test_branches_among_few_other_words_are_asked_about(job: Job) -> None:
    job.run("SKU,Qty,City\nCUP,1,Ely")
    with pytest.raises(AnswerNeeded, match="north"):
        job.run("SKU,Qty,City\nCUP,1,north\nCUP,2,south\nCUP,3,Ely")
