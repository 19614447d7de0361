"""The advice of every kind of import question works in Python, in a shell and over HTTP."""

import inspect
import json
import re
import shutil
import subprocess
from datetime import UTC, datetime
from functools import cache
from io import BytesIO
from unittest.mock import Mock
from urllib.parse import parse_qsl, quote

import msgspec
import pytest
import xlsxwriter
from attrs import Factory, frozen
from support.files.reports import report_of
from support.web.asgi_caller import Caller
from support.web.asgi_shop import KEY, running_page
from support.web.forms import MULTIPART, multipart
from support.web.tab import Tab

from distinv import AnswerNeeded, InvalidRequest, InventoryStore, Layout
from distinv.api.json_values import plain
from distinv.cli.files.questions import as_options
from distinv.cli.main import main, make_parser
from distinv.files.text_options import from_text
from distinv.testing import MemoryCluster
from distinv.web import make_app
from distinv.web.files import ImportQuery, as_query

pytestmark = pytest.mark.usefixtures("paid_at_till")


@frozen
class Case:
    """A file, the kinds of the questions that it raises, and the stock after the answers."""

    kind: str
    content: str | bytes | tuple[str, ...]
    """The file, or the names of sheets that list 1 mug, 2 mugs and so on."""
    asks: str
    gives: dict[str, int]
    chooses: int | str = 0
    """Index of the answer to follow, or a part of its label."""
    before: dict[str, int] = Factory(dict)

    def choice(self, question):
        if isinstance(self.chooses, int):
            return self.chooses
        return [self.chooses in each["label"] for each in question["answers"]].index(True)

    @property
    def body(self):
        if isinstance(self.content, tuple):
            with xlsxwriter.Workbook(file := BytesIO()) as book:
                for mugs, name in enumerate(self.content, 1):
                    sheet = book.add_worksheet(name)
                    sheet.write_row(0, 0, ["sku", "on_hand"])
                    sheet.write_row(1, 0, ["MUG", mugs])
            return file.getvalue()
        return self.content if isinstance(self.content, bytes) else self.content.encode()


def ordering(lines, asks, left, chooses=0):
    """Return a case of orders, for a shop that has 9 mugs left after order 7."""
    content = f"reference,sku,quantity,status\n{lines}\n"
    return Case("orders", content, asks, {"MUG": left}, chooses, {"MUG": 10})


def cancelled_parcel(left, chooses):
    content = "reference,sku,quantity,status,cancelled\n7,MUG,1,shipped,yes\n"
    return Case("orders", content, "came_back", {"MUG": left}, chooses, {"MUG": 10})


def with_hidden_row():
    with xlsxwriter.Workbook(file := BytesIO(), {"in_memory": True}) as book:
        sheet = book.add_worksheet()
        sheet.write_column(0, 0, ["sku", "MUG", "VASE"])
        sheet.write_column(0, 1, ["on_hand", 4, 2])
        sheet.set_row(2, options={"hidden": True})
    return file.getvalue()


CASES = {
    "thousands": Case("set", "sku;shelf;on_hand\nMUG;A1;1.000\n", "decimal", {"MUG": 1000}),
    "smallest unit": Case("set", "Code,Stock\nFLOUR,25\n", "in_units", {"FLOUR": 25}, 1),
    "typo": Case("set", "sku,on_hand\nmug,4\n", "create", {"mug": 4}),
    "unit column": Case("set", "sku,on_hand,unit\nMUG,4,m\n", "column", {"MUG": 4}),
    "shelves": Case("set", "sku,Lagerplatz,on_hand\nMUG,A-1,4\n", "column", {"MUG": 4}, 1),
    "negative": Case("receive", "sku,quantity\nMUG,-2\n", "kind", {"MUG": 7}, before={"MUG": 9}),
    "encoding": Case("set", "sku,on_hand\nчай,4\n".encode("cp1251"), "encoding", {"чай": 4}, "чай"),
    "heading": Case("set", "SKU,Bal (it's)\nMUG,4\n", "missing_column", {"MUG": 4}),
    "no headings": Case("set", "MUG,4\nVASE,2\n", "missing_column", {"MUG": 4, "VASE": 2}),
    "two quantities": Case(
        "set", "sku,Stock,Bestand\nMUG,4,5\n", "competing_columns", {"MUG": 5}, 1
    ),
    "location names": Case("set", "sku,on_hand,Where\nMUG,4,shop\n", "column", {"MUG@shop": 4}),
    "title": Case("set", "Stock at shop\nsku,on_hand\nMUG,4\n", "location", {"MUG@shop": 4}),
    "sheet": Case("set", ("May", "June  2"), "sheet", {"MUG": 2}, "June"),
    "time": Case("set", "sku,on_hand\nMUG,2\n", "figures_time", {"MUG": 2}, before={"MUG": 9}),
    "to follow": Case("receive", "SKU,Qty,To follow\nMUG,9,4\n", "column", {"MUG": 5}, "subtract"),
    "way": Case("adjust", "SKU,Qty,Way\nMUG,2,out\n", "column", {"MUG": 7}, before={"MUG": 9}),
    "deliver to": Case("receive", "SKU,Qty,Deliver to\nMUG,4,shop\n", "column", {"MUG@shop": 4}),
    "subheading": Case("receive", "SKU,Qty\nMUG,4\nTo follow,\nMUG,3\n", "line", {"MUG": 4}),
    "losses": Case("adjust", "Breakages\nSKU,Qty\nMUG,2\n", "status", {"MUG": 7}, 0, {"MUG": 9}),
    "weight": Case("receive", "sku,quantity\nFLOUR,25\n", "in_units", {"FLOUR": 25_000}),
    "hidden row": Case("set", with_hidden_row(), "hidden_rows", {"MUG": 4}),
    "numbered places": Case("set", "SKU,Location,Stock\nMUG,12,4\n", "column", {"MUG": 4}, -1),
    "direction": Case("adjust", "sku,quantity,direction\nMUG,4,Fund\n", "status", {"MUG": 4}),
    "status": ordering("1,MUG,2,Ist's da?\n2,MUG,1,A&B = C", "status status", 6, 1),
    "changed order": ordering("7,MUG,3,paid", "changed_order", 7, 1),
    "restarted numbers": ordering("7,MUG,3,paid", "changed_order", 6, 2),
    "status log": ordering("8,MUG,2,paid\n8,MUG,2,shipped", "repeated_line", 7),
    "negative and cancelled": ordering("7,MUG,-1,cancelled", "status", 10, 1),
    "unmatched return": ordering("8,MUG,-2,paid", "unmatched_return", 11, 1),
    "lost parcel": cancelled_parcel(9, "not back"),
    "parcel that is back": cancelled_parcel(10, "as returned"),
}


def stock_up(store, case):
    """Yield the results of the calls that prepare a blocking or an asynchronous inventory."""
    yield store.put_item("MUG")
    yield store.put_item("FLOUR", unit="kg", scale=3)
    yield store.put_location("shop")
    if case.before:
        yield store.receive(case.before)
    if case.kind == "orders":
        yield store.ship({"MUG": 1}, reference="7")


def stock_of(levels):
    return {
        f"{each.sku}@{each.location}".removesuffix("@main"): each.on_hand
        for each in levels
        if each.on_hand
    }


class Dialog:
    """Follows the answers that an interface offers, and checks that its messages spell them."""

    def __init__(self, case):
        self.case, self.asked, self.usages = case, [], []

    def goes_on(self, result):
        """Take a report or an error as JSON, and return whether another attempt is needed."""
        result = result.get("report", result)
        if not result["questions"]:
            assert (result["outcome"], self.asked) == ("applied", self.case.asks.split())
            return False
        assert len(self.asked) < len(self.case.asks.split()), result
        said = " ".join(
            [each.get("message") or each["detail"] for each in result.get("errors", [result])]
        )
        question = result["questions"][0]
        answer = question["answers"][self.case.choice(question)]
        assert answer["usage"] in said
        assert not re.search(r"--\w|\w=|/tmp|/dev/shm", question["text"])
        self.asked.append(question["kind"])
        self.usages.append(answer["usage"])
        return True


def shell_words(text):
    if shutil.which("bash") is None:
        pytest.skip("bash is not installed")
    printed = subprocess.run(["bash", "-c", f"printf '%s\\0' {text}"], capture_output=True).stdout
    return printed.decode().split("\0")[:-1]


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def store():
    with InventoryStore() as store:
        yield store


parser = cache(make_parser)


@pytest.fixture
def run(store, monkeypatch, capsys):
    """Return a function that runs `distinv` on the store, and returns the status and output."""
    monkeypatch.setattr("distinv.cli.main.make_parser", parser)
    monkeypatch.setattr("distinv.cli.files.import_run.with_client", lambda options, use: use(store))

    def run(*arguments):
        status = main([*map(str, arguments), "--cluster", "shop"])
        printed = capsys.readouterr()
        return status, printed.err + printed.out

    return run


every_case = pytest.mark.parametrize("case", CASES.values(), ids=CASES)


@pytest.mark.slow
@every_case
def test_advice_works_in_python(case, store, tmp_path):
    list(stock_up(store, case))
    (path := tmp_path / "file").write_bytes(case.body)
    dialog, options = Dialog(case), {"kind": case.kind}
    while True:
        try:
            found = report_of(store.import_file, path, **options)
            result = plain(found)
        except AnswerNeeded as error:
            found, result = error, {"message": str(error), "questions": plain(error.questions)}
        if not dialog.goes_on(result):
            break
        answer = found.questions[0].answers[case.choice(result["questions"][0])]
        assert eval(f"dict({answer.usage})") == answer.options
        options = answer.added_to(options)
    assert stock_of(store.iter_levels()) == case.gives


@pytest.mark.slow
@every_case
def test_advice_works_in_a_shell(case, store, run, tmp_path):
    list(stock_up(store, case))
    (path := tmp_path / "file").write_bytes(case.body)
    dialog, command = Dialog(case), ["import", path, "--kind", case.kind]
    while True:
        status, printed = run(*command, "--json")
        result = json.loads(printed.splitlines()[-1])
        if not dialog.goes_on(result.get("error", result)):
            break
        assert status != 0
        assert any(line.endswith(dialog.usages[-1]) for line in run(*command)[1].splitlines())
        command += shell_words(dialog.usages[-1])
    assert (status, stock_of(store.iter_levels())) == (0, case.gives)


@pytest.mark.slow
@every_case
@pytest.mark.anyio
async def test_advice_works_over_http(case):
    async with MemoryCluster(1) as cluster, cluster.client("web") as client:
        for step in stock_up(client, case):
            await step
        call = Caller(make_app(client, needs_credential=False, hosts=("localhost",)))
        dialog, path, query = Dialog(case), f"/imports/{case.kind}", ["dry_run=false"]
        while dialog.goes_on(
            (await call("POST", f"{path}?{'&'.join(query)}", body=case.body)).json
        ):
            if (usage := dialog.usages[-1]).startswith("/"):
                path, _, usage = usage.partition("?")
            query += [usage] if usage else []
        assert stock_of(await client.list_levels()) == case.gives


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.usefixtures("no_saved_layouts", "current_files")
@pytest.mark.parametrize(
    ("name", "label"),
    [
        ("to follow", "Subtract it"),
        ("way", "as the direction"),
        ("deliver to", "as the location"),
        ("subheading", "Skip them"),
        ("losses", "Subtract them"),
        ("weight", "1 as 1 kg"),
        ("hidden row", "only the visible"),
        ("numbered places", "Ignore the column"),
    ],
)
async def test_page_books_only_after_an_answer(name, label):
    case = CASES[name]
    async with MemoryCluster(1, key=KEY) as cluster, cluster.client() as client:
        for step in stock_up(client, case):
            await step
        async with running_page(client) as (app, _):
            tab = Tab(app)
            body = multipart(case.body, kind=case.kind, location="main")
            await tab.open("/ui/files", "POST", body=body, content_type=MULTIPART)
            form = tab.form("preview")
            assert not any(
                form.fields[field] for field in form.fields if field.startswith("answer-")
            )
            assert "book" not in form.actions
            await form.submit(tab, action="answer", **tab.choice(label))
            await tab.form("book").submit(tab)
        assert stock_of(await client.list_levels()) == case.gives


@pytest.mark.parametrize(
    "heading",
    ["Qty (it's)", "$(x) `y` !z", "-1", "a=b&c+d#%", "two\nlines", "a  b\\", "\x1b[1m'é", "量"],
)
def test_any_heading_survives_a_shell_and_a_query_string(heading):
    options = {"columns": {heading: "on_hand@a=b", "Bin": ""}}
    spelled = as_options(options)
    assert spelled.isprintable()
    parsed = parser().parse_args(["import", "file", "--cluster", "shop", *shell_words(spelled)])
    assert from_text(vars(parsed)) == options
    sent = parse_qsl(as_query(options))
    assert from_text({"map": [value for _, value in sent]}) == options


def test_every_option_can_be_spelled_for_a_shell_and_a_query_string(store, run, monkeypatch):
    options = {
        "format": "csv",
        "on_error": "skip",
        "dry_run": True,
        "columns": {"A": "sku"},
        "create": False,
        "in_units": True,
        "decimal": ",",
        "encoding": "cp1250",
        "separator": "\t",
        "sheet": "-1",
        "statuses": {"a: b": "cancel"},
        "changed_orders": "skip",
        "archived_orders": "new",
        "repeated_file": "book",
        "documents": {"DN 7": "replace 5d41"},
        "replaces": "week 7",
        "file_name": "note 7.csv",
        "sales_reports": "separate",
        "source": "till 2",
        "daily_numbers": True,
        "unmatched_returns": "receive",
        "counted_cancellations": "restock",
        "returns": "listed",
        "missing_orders": "shipped",
        "kit_parts": "repeat",
        "unshipped_orders": "skip",
        "came_back": {"17: A=B": "booked"},
        "occurred_at": datetime(2026, 3, 2, 8, tzinfo=UTC),
        "times": {"Counted at": "day-end,mdy"},
        "repeated_lines": "once",
        "reference_prefix": "till 2/",
        "unnumbered_sales": True,
        "unlisted_items": ["-bag, large"],
        "against": "PO 7",
        "changed_kits": "keep",
        "after_undo": "rest",
        "negative_stock": "shortfall",
        "shortfalls": "keep",
        "ordered_units": "add",
        "stock_figures": "for-sale",
        "missing_skus": "name",
        "hidden_rows": "skip",
        "backslash_escapes": True,
        "hours": "09:00-18:00",
        "moved": {"undated": "after 2026-03-02T08:00:00+01:00"},
        "list_times": {"5d41402abc4b2a76": "entered"},
        "unedited_figures": "restore",
        "new_item_scale": 3,
        "guess": False,
        "happened": True,
    }
    no_answers = {"path", "kind", "import_id", "progress", "count", "refused_to", "layout"}
    assert set(inspect.signature(store.import_file).parameters) == {*options, *no_answers}
    monkeypatch.setattr(InventoryStore, "import_file", called := Mock(side_effect=InvalidRequest))
    run("import", "file", "--kind", "orders", *shell_words(as_options(options)))
    assert called.call_args.kwargs.items() >= options.items()
    repeatable = ("map", "status", "when", "unlisted_item", "document", "moved", "list_time")
    repeatable += ("came_back",)
    query = {
        name: [value] if name in repeatable else value
        for name, value in parse_qsl(as_query(options))
    }
    parsed = msgspec.convert(query, ImportQuery, strict=False)
    assert parsed.arguments() == options | {"count": None, "layout": None}


def test_count_import_takes_the_time_of_the_count(store, run, tmp_path):
    list(stock_up(store, CASES["time"]))
    (path := tmp_path / "file").write_text("sku,on_hand\nMUG,2\n")
    count = store.open_count()
    assert run("count", "import", count.id, path, "--occurred-at", "1999-03-02T08:00")[0] == 0
    assert store.apply_count(count).levels[0].on_hand == 11


def test_preview_lists_columns_and_statuses_and_answers_are_remembered(
    store, run, tmp_path, monkeypatch
):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    list(stock_up(store, CASES["status"]))
    (path := tmp_path / "file").write_text("Order,sku,Qty,status\n1,MUG,1,Weg\n2,MUG,1,Weg\n")
    command = "import", path, "--kind", "orders", "--dry-run"
    status, printed = run(*command)
    assert status == 1
    assert "columns: Order as reference, Qty as quantity\n" in printed
    assert re.search(r"^Weg +2 +unknown$", printed, re.MULTILINE)
    assert run(*command, "--status", "Weg=sold", "--remember", "shop")[0] == 0
    assert re.search(r"^Weg +2 +sold$", run(*command, "--remember", "shop")[1], re.MULTILINE)


def test_command_shows_the_id_that_undoes_a_recorded_cancellation(store, run, tmp_path):
    store.put_item("MUG")
    (path := tmp_path / "file").write_text("reference,sku,quantity,status\n7,MUG,1,void\n")
    assert "import id: " in run("import", path, "--kind", "orders")[1]


def test_advice_for_repeating_orders_works(store, run, tmp_path):
    list(stock_up(store, CASES["status"]))
    (path := tmp_path / "file").write_text("reference,sku,quantity\n7,MUG,1\n")
    command = "import", path, "--kind", "orders"
    assert run(*command)[1].endswith("use a different --reference-prefix\n")
    assert run(*command, "--reference-prefix", "b/")[0] == 0
    assert store.level("MUG").on_hand == 8


@pytest.mark.parametrize("rows", ["MUG,\nVASE,\n", ",4\n,5\n"])
def test_command_fails_if_no_row_is_usable(run, tmp_path, rows):
    (path := tmp_path / "file").write_text(f"sku,on_hand\n{rows}")
    assert run("import", path, "--kind", "set")[0] != 0


@pytest.mark.slow
@pytest.mark.anyio
async def test_outcome_tells_what_an_import_over_http_did(call):
    good, bad = b"sku,quantity\nMUG,1\n", b"sku,quantity\nMUG,1\nVASE,1\n"
    for query, body, outcome in (
        ("dry_run=true", good, "previewed"),
        ("", good, "applied"),
        ("", good, "unchanged"),
        ("document=file=book", bad, "rejected"),
        ("document=file=book&on_error=skip", bad, "partial"),
    ):
        response = await call("POST", f"/imports/receive?{query}", body=body)
        if outcome == "rejected":
            assert (response.status, response.json["report"]["outcome"]) == (422, outcome)
        else:
            assert (response.status, response.json["outcome"]) == (200, outcome)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "advice"),
    [
        ("columns=Part=sku", "map=HEADING=COLUMN"),
        ("columns=sku&map=a=b", "map=HEADING=COLUMN"),
        ("map=Part", "HEADING=COLUMN"),
        ("status=Paid", "NAME=MEANING"),
        ("status=Paid=gone", "must mean sold"),
    ],
)
@pytest.mark.anyio
async def test_malformed_mapping_in_a_query_is_explained(call, query, advice):
    response = await call("POST", f"/imports/orders?{query}", body=b"a,b\n1,2\n")
    assert (response.status, advice in response.json["detail"]) == (400, True)


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.usefixtures("current_files")
async def test_http_import_takes_the_text_of_a_layout_but_no_path(call, tmp_path):
    async def preview(query):
        path = f"/imports/set?dry_run=true&{query}"
        return (await call("POST", path, body=b"Code,Stock\nMUG,4\n")).json

    guessed = await preview("guess=true")
    assert guessed["unconfirmed"] == ["Code", "Stock"]
    assert len((await preview("guess=false"))["questions"]) == 2
    Layout.from_dict(guessed["layout"]).save(path := tmp_path / "layout.toml")
    for text in json.dumps(guessed["layout"]), path.read_text():
        report = await preview(f"guess=false&layout={quote(text)}")
        assert (report["unconfirmed"], report["totals"]) == ([], {"main": {"each": "4"}})
    for text in path, "{":
        assert "must be the text of a layout" in (await preview(f"layout={text}"))["detail"]
