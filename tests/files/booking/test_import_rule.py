"""An import asks about whatever could change a figure, and its layout saves the answer."""

import csv
import json
from random import Random

import pytest
from support.sweeps import sweep

from distinv import AnswerNeeded, InventoryStore, Layout
from distinv.files.reading.layouts.topics import subject_of
from distinv.files.words import vocabulary, words_for

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")

SKUS = ["CUP", "JUG", "PAN"]


def table(text):
    return [line.split(",") for line in text.split(" / ")]


@pytest.fixture
def run(tmp_path):
    def run(kind, rows, as_json=False, **options):
        """Import into a new shop with 50 of everything. Return the report and the changed stock."""
        if isinstance(rows, str):
            rows = table(rows)
        path = tmp_path / "file"
        with path.open("w", newline="", encoding="utf-8") as file:
            if as_json:
                pairs = [zip(rows[0], row, strict=True) for row in rows[1:]]
                json.dump([{key: cell for key, cell in row if cell} for row in pairs], file)
            else:
                csv.writer(file).writerows(rows)
        with InventoryStore() as store:
            store.put_location("harbour")
            for sku in SKUS:
                store.put_item(sku)
            store.receive(dict.fromkeys(SKUS, 50))
            if kind == "count":
                options["count"] = store.open_count()
            report = store.import_file(path, kind=kind, **options)
            assert report.errors == ()
            if kind == "count":
                store.apply_count(options["count"])
            return report, {
                f"{level.sku}@{level.location}".removesuffix("@main"): level.on_hand
                for level in store.iter_levels()
                if level.on_hand != 50
            }

    return run


def question_of(run, *arguments, **options):
    with pytest.raises(AnswerNeeded) as raised:
        run(*arguments, **options)
    (question,) = raised.value.questions
    return question


def with_last_answers(run, kind, rows, as_json=False, **options):
    """Import a file whose questionable columns and texts do not matter, and say so if asked."""
    try:
        return run(kind, rows, as_json, **options)
    except AnswerNeeded as error:
        (question,) = error.questions
    return run(kind, rows, as_json, **question.answers[-1].added_to(options))


JOBS = [
    ("set", "SKU,Stock / CUP,7 / JUG,0 / PAN,12"),
    ("set", "SKU,Received / CUP,7 / JUG,3"),
    ("set", "SKU,main,harbour / CUP,7,1 / JUG,3,0"),
    ("set", "SKU,Stock harbour / CUP,7 / JUG,3"),
    ("set", "SKU,Batch,Stock / CUP,a,7 / CUP,b,3 / NEW-1,a,4"),
    ("set", "SKU,Warehouse,Stock / CUP,harbour,7 / JUG,main,3"),
    ("count", "SKU,Counted / CUP,7 / JUG,- / PAN,12"),
    ("receive", "SKU,Qty / CUP,7 / JUG,3 / Total,10"),
    ("receive", "SKU,Qty,Status / CUP,7,Received / JUG,3,Received"),
    ("adjust", "SKU,Qty / CUP,7 / JUG,3"),
    ("adjust", "SKU,Qty,Direction / CUP,7,out / JUG,3,in"),
    ("orders", "Order,SKU,Qty / 1,CUP,7 / 1,JUG,3 / 2,CUP,1 / 2,CUP,1"),
    ("orders", "Receipt,SKU,Qty,Status / 1,CUP,7,paid / 1,PAN,1,paid / 2,JUG,3,cancelled"),
]
VALUES = [
    ["7", "3", "6", "0", "12", ""],
    ["-1", "1", "2.5", "1,250", "9" * 20],
    ["2026-03-01", "2026-03-02", "03/04/2026 10:00"],
    ["harbour", "main", "Depot 2"],
    ["in", "out", "-", "+"],
    ["cancelled", "returned", "paid", "damaged", "OK", "back order", "service"],
    ["yes", "no", ""],
    ["Box of 12", "each"],
    ["#N/A", "=1+1", 'a;"b"\nc', "Total", *SKUS],
]


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(150), default=30))
def test_column_with_an_unknown_heading_changes_nothing(run, seed):
    random = Random(seed)
    kind, text = JOBS[seed % len(JOBS)]
    rows = table(text)
    as_json = random.random() < 0.25
    first, stock = run(kind, rows, as_json)

    word = "".join(random.choices("bfghjkvxz", k=6))
    beside = random.choice(["", "", "Qty", "Stock", "Shipped", "Counted", "Return", "Depot", "SKU"])
    heading = " ".join(random.sample([word, beside], 2)).strip()
    known_words = words_for(random.choice(list(vocabulary()))).spellings
    values = random.choice([*VALUES, known_words, known_words])
    position = random.randint(0, len(rows[0]))
    rows[0].insert(position, heading)
    for row in rows[1:]:
        row.insert(position, random.choice(values))

    report, stock_with_column = with_last_answers(run, kind, rows, as_json)
    assert stock_with_column == stock, rows
    assert with_last_answers(run, kind, rows, as_json, layout=first.layout)[1] == stock, rows
    assert run(kind, rows, as_json, layout=report.layout)[1] == stock, rows


@pytest.mark.slow
@pytest.mark.parametrize("subject", ["shipped", "received", "counted", "recounted", "packs"])
def test_each_word_is_recognized_unless_an_unknown_one_stands_beside_it(subject):
    for word in words_for(f"topic_{subject}").spellings:
        assert subject_of(word) == subject_of(f"Qty {word}") == subject, word
        assert subject_of(f"{word} last year") != subject


CONTRADICTIONS = [
    ("receive", "SKU,Qty,Supplied / CUP,7,6 pcs", {"CUP": 56}),
    ("receive", "SKU,Inhalt,Kisten,Stück / CUP,6,1,2 / JUG,6,0,4", {"CUP": 58, "JUG": 54}),
    ("receive", "SKU,Qty,Dispatched / CUP,7,7 / JUG,3,2", {"CUP": 57, "JUG": 52}),
    ("receive", "SKU,Aantal,Geleverd / CUP,7,7 / JUG,3,", {"CUP": 57}),
    ("receive", "SKU,Geliefert,Erhaltene Menge / CUP,7,6", {"CUP": 56}),
    ("count", "SKU,Stock,Räknat antal / CUP,50,48", {"CUP": 48}),
    ("count", "SKU,Gezählt,Nachzählung / CUP,4,48 / JUG,9,", {"CUP": 48, "JUG": 9}),
    ("set", "SKU,Counted,2nd count / CUP,4,48 / JUG,9,", {"CUP": 48, "JUG": 9}),
    (
        "count",
        "SKU,VPE,Kartons,Stück / CUP,6,2,1 / JUG,6,,4 / PAN,4,3,",
        {"CUP": 13, "JUG": 4, "PAN": 12},
    ),
    ("receive", "SKU,Boxes,Qty/box,Qty / CUP,2,6,1 / JUG,0,,4", {"CUP": 63, "JUG": 54}),
]


@pytest.mark.slow
@pytest.mark.parametrize("has_layout", [False, True])
@pytest.mark.parametrize(("kind", "text", "stock"), CONTRADICTIONS)
def test_first_answer_to_a_contradiction_books_the_true_quantity(
    run, kind, text, stock, has_layout
):
    layout = run(kind, table(text)[:1])[0].layout if has_layout else None
    answer = question_of(run, kind, text, layout=layout).answers[0]
    report, booked = run(kind, text, layout=layout, **answer.options)
    assert booked == stock
    assert run(kind, text, layout=Layout.from_toml(report.layout.to_toml()))[1] == stock


def test_loose_units_of_a_json_object_without_packs_are_not_multiplied(run):
    text = "SKU,Size,Cases,Units / CUP,6,2,1 / JUG,6,,4"
    columns = {"Size": "pack_size", "Cases": "packs"}
    assert run("set", text, as_json=True, columns=columns)[1] == {"CUP": 13, "JUG": 4}


@pytest.mark.parametrize(
    ("kind", "text", "label", "stock"),
    [
        ("receive", "SKU,Qty,To follow / CUP,10,4", "subtract it", {"CUP": 56}),
        ("receive", "SKU,Qty,To follow / CUP,10,10 / JUG,3,", "subtract it", {"JUG": 53}),
        ("receive", "To follow / SKU,Qty / CUP,3", "skip", {}),
        ("receive", "SKU,Qty / CUP,7 / Deliver to: harbour,", "'main'", {"CUP": 57}),
        ("receive", "SKU,Qty,Deliver to / CUP,7,Ann / JUG,1,Bo", "ignore", {"CUP": 57, "JUG": 51}),
        ("receive", "SKU,Qty,Qty 2 / CUP,7,6", "as the quantity", {"CUP": 56}),
        ("receive", "SKU,Qty,Previously delivered / CUP,7,6", "ignore", {"CUP": 57}),
        ("receive", "SKU,Qty,Packed / CUP,7,6", "as the quantity", {"CUP": 56}),
        ("receive", "SKU,Qty,Cartons / CUP,1,3", "ignore", {"CUP": 51}),
        ("receive", "SKU,Qty,Deliver to / CUP,7,harbour", "location", {"CUP@harbour": 7}),
        ("set", "SKU,Stock,Laskettu / CUP,7,6", "as the quantity", {"CUP": 6}),
        ("set", "SKU,Stock,Last count / CUP,7,6", "ignore", {"CUP": 7}),
        ("set", "SKU,Stock,X / CUP,7,harbour", "location", {"CUP@harbour": 7}),
        ("count", "SKU,Counted,Recount / CUP,7,0 / JUG,3,1", "ignore", {"CUP": 7, "JUG": 3}),
        ("adjust", "SKU,Qty,Way / CUP,7,out / JUG,1,in", "direction", {"CUP": 43, "JUG": 51}),
        ("orders", "Order,SKU,Qty,Shipped / 1,CUP,7,6", "as the quantity", {"CUP": 44}),
        (
            "adjust",
            "SKU,Qty,Reason / CUP,3,broken / JUG,1,broken",
            "subtract",
            {"CUP": 47, "JUG": 49},
        ),
        ("adjust", "SKU,Qty,Note / CUP,3,stolen goods came back", "add", {"CUP": 53}),
        ("adjust", "Breakages week 12 / SKU,Qty / CUP,3 / Total,3", "subtract", {"CUP": 47}),
        ("adjust", "Returns to supplier / SKU,Qty / CUP,3", "subtract", {"CUP": 47}),
        ("adjust", "SKU,Qty,Reason / CUP,3,returned to supplier", "subtract", {"CUP": 47}),
        ("receive", "Breakages week 12 / Kim / SKU,Qty / CUP,3", "add", {"CUP": 53}),
        ("receive", "Returns to supplier / SKU,Qty / CUP,3", "add", {"CUP": 53}),
        ("adjust", "Sales / SKU,Qty / CUP,3", "subtract", {"CUP": 47}),
        ("adjust", "Weekly sales report / SKU,Qty / CUP,3", "subtract", {"CUP": 47}),
        ("receive", "Sales report / SKU,Qty / CUP,3", "add", {"CUP": 53}),
        ("receive", "Credit note 17 / SKU,Qty / CUP,3", "add", {"CUP": 53}),
        ("receive", "Lost Valley Wines / Quotation / SKU,Qty / CUP,3", "add", {"CUP": 53}),
        ("receive", "Purchase order no. 12 / SKU,Qty / CUP,3", "add", {"CUP": 53}),
        ("receive", "Auftragsbestätigung / SKU,Qty / CUP,3", "add", {"CUP": 53}),
        ("receive", "SKU,Qty,Remaining / CUP,10,4", "subtract it", {"CUP": 56}),
        ("adjust", "Schwund / SKU,Qty / CUP,3 / JUG,0", "subtract", {"CUP": 47}),
        (
            "adjust",
            "SKU,Qty / JUG,1 / Breakages, / CUP,3 / PAN,-1",
            "subtract",
            {"CUP": 47, "JUG": 51, "PAN": 49},
        ),
    ],
)
def test_truthful_answer_gives_the_right_stock_and_is_saved(run, kind, text, label, stock):
    question = question_of(run, kind, text)
    answer = next(answer for answer in question.answers if label in answer.label)
    report, answered_stock = run(kind, text, **answer.options)
    assert (answered_stock, report.doubts) == (stock, ())
    assert run(kind, text, layout=Layout.from_toml(report.layout.to_toml()))[1] == stock


@pytest.mark.parametrize(
    ("kind", "text", "stock"),
    [
        ("receive", "SKU,Ordered,Delivered,Back order,Value / CUP,9,7,2,70", 57),
        ("receive", "SKU,Ordered,Delivered,To follow / CUP,9,7,2", 57),
        ("receive", "SKU,Delivered,Note / CUP,7,2 to follow", 57),
        ("receive", "SKU,Qty,Note / CUP,3,invoice to follow / CUP,4,damaged box", 57),
        ("receive", "SKU,Qty,Deliver to / CUP,3,1 High Street / CUP,4,1 High Street", 57),
        ("receive", "SKU,Received,Shipped / CUP,7,8", 57),
        ("receive", "SKU,Delivered,Remaining / CUP,7,2", 57),
        ("receive", "SKU,Qty,Balance / CUP,7,57", 57),
        ("receive", "Lost Valley Wines / Report breakages at once / SKU,Qty / CUP,7", 57),
        ("receive", "Delivery note 5 / Purchase order 12 / SKU,Qty / CUP,7", 57),
        ("receive", "Purchase order 12 / SKU,Ordered,Received / CUP,9,7", 57),
        ("receive", "Please quote this number / Northern Sales Ltd / SKU,Qty / CUP,7", 57),
        ("adjust", "Sales floor / SKU,Qty / CUP,3", 53),
        ("set", "SKU,Stock,Reserved,Available,Min / CUP,7,2,5,3", 7),
        ("adjust", "SKU,Qty,Reason / CUP,3,found", 53),
        ("adjust", "SKU,Qty,Reason / CUP,-3,broken / CUP,1,not broken after all", 48),
        ("adjust", "SKU,Qty,Direction,Reason / CUP,3,out,broken / CUP,1,in,not broken", 48),
    ],
)
def test_ordinary_file_asks_nothing(run, kind, text, stock):
    assert run(kind, text)[1] == {"CUP": stock}


@pytest.mark.parametrize(
    ("kind", "heading", "values", "meanings", "stock"),
    [
        ("receive", "To follow", ("yes", "no"), ("skip", "in"), {"JUG": 53}),
        ("receive", "Note", ("to follow", "fragile"), ("skip", "in"), {"JUG": 53}),
        ("receive", "", ("rest to follow", "fragile"), ("skip", "in"), {"JUG": 53}),
        ("receive", "Reason", ("returned to supplier", "new"), ("skip", "in"), {"JUG": 53}),
        ("receive", "Note", ("sent back", "fragile"), ("skip", "in"), {"JUG": 53}),
        ("adjust", "Way", ("O", "I"), ("out", "in"), {"CUP": 43, "JUG": 53}),
        ("adjust", "Way", ("A", "A"), ("out", "out"), {"CUP": 43, "JUG": 47}),
        ("receive", "Way", ("O", "I"), ("skip", "in"), {"JUG": 53}),
    ],
)
def test_words_beside_the_quantity_are_asked_about(run, kind, heading, values, meanings, stock):
    text = "SKU,Qty,{} / CUP,7,{} / JUG,3,{}".format(heading, *values)
    read = question_of(run, kind, text).answers[0]
    statuses = dict(zip(values, meanings, strict=True))
    assert run(kind, text, **read.options, statuses=statuses)[1] == stock


def test_chosen_column_of_breakages_is_still_asked_about(run):
    text = "SKU,Breakages / CUP,3"
    options = {"columns": {"Breakages": "quantity"}}
    subtract, _ = question_of(run, "adjust", text, **options).answers
    assert run("adjust", text, **subtract.added_to(options))[1] == {"CUP": 47}


def test_unknown_column_that_names_losses_may_be_the_direction(run):
    text = "SKU,Qty,Zorp / CUP,3,stolen"
    read, _ = question_of(run, "adjust", text).answers
    assert run("adjust", text, **read.options, statuses={"stolen": "out"})[1] == {"CUP": 47}


def test_layout_for_unsigned_losses_asks_about_each_new_reason(run):
    text = "SKU,Qty,Reason / CUP,3,broken"
    subtract, _ = question_of(run, "adjust", text).answers
    layout = run("adjust", text, **subtract.options)[0].layout
    for reason in "found", "":
        later = f"{text} / JUG,2,{reason}"
        _, add = question_of(run, "adjust", later, layout=layout).answers
        assert run("adjust", later, layout=layout, **add.options)[1] == {"CUP": 47, "JUG": 52}
    assert (
        question_of(run, "adjust", "SKU,Qty,Reason / JUG,2,gift", layout=layout).subject == "gift"
    )
    with_signs = f"{text} / JUG,-2,broken"
    assert run("adjust", with_signs, layout=layout)[1] == {"CUP": 53, "JUG": 48}


def test_one_answer_accepts_all_categories_of_a_list(run):
    text = "SKU,Stock / Kitchen things, / CUP,7 / Garden things, / JUG,3"
    with pytest.raises(AnswerNeeded) as raised:
        run("set", text)
    accept_all = raised.value.questions[0].answers[-1]
    assert run("set", text, **accept_all.options)[1] == {"CUP": 7, "JUG": 3}


def test_question_gives_an_example_and_spares_prices_and_ids(run):
    text = "Pos,SKU,Price,EAN,Weight,Qty,Qty 2 / 1,CUP,4,40063813,90,7,7 / 2,JUG,9,40063814,80,3,2"
    text += " / ,Thank you,,,,,"
    question = question_of(run, "receive", text)
    assert question.text == "'Qty 2' differs from 'Qty' in 1 of 2 lines, such as '2' beside '3'"


@pytest.mark.slow
@pytest.mark.parametrize("line", ["Nachlieferung,,", ",Reliquat,", ",,TO FOLLOW", "Backorder,May,"])
def test_lines_below_a_text_about_missing_goods_are_asked_about(run, line):
    text = f"SKU,Name,Qty / CUP,Cup,7 / {line} / JUG,Jug,3"
    skip, book = question_of(run, "receive", text).answers
    assert run("receive", text, **book.options)[1] == {"CUP": 57, "JUG": 53}
    report, stock = run("receive", text, **skip.options)
    assert stock == run("receive", text, layout=report.layout)[1] == {"CUP": 57}


def test_text_with_nothing_to_book_below_it_stops_nothing(run):
    text = "SKU,Qty / CUP,7 / To follow, / JUG,0 / Total,7 / Thank you,"
    report, stock = run("receive", text)
    assert (stock, report.doubts) == ({"CUP": 57}, ())


def test_text_among_skipped_lines_is_asked_about(run):
    text = "SKU,Qty / To follow, / CUP,7 / DELIVERED, / JUG,3"
    statuses = {"To follow (subheading)": "skip"}
    assert question_of(run, "receive", text, statuses=statuses).subject == "DELIVERED"
    assert run("receive", text, statuses=statuses | {"DELIVERED (subheading)": "in"})[1] == {
        "JUG": 53
    }


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["set", "count", "receive", "adjust", "orders"])
@pytest.mark.parametrize("position", range(4))
def test_unknown_text_between_the_rows_is_asked_about(run, kind, position):
    rows = table("Order,SKU,Name,Qty / 1,CUP,Cup,7 / ,,, / 2,JUG,Jug,3")
    _, stock = run(kind, rows)
    rows[2][position] = "Keittiö"
    skip, *_, book = question_of(run, kind, rows).answers
    assert run(kind, rows, **book.options)[1] == stock
    assert run(kind, rows, **skip.options)[1] == {"CUP": stock["CUP"]}


@pytest.mark.slow
def test_answer_about_a_subheading_does_not_redefine_a_direction(run):
    text = "SKU,Qty,Direction / CUP,1,Purchase / Sale,, / JUG,5,Sale"
    assert with_last_answers(run, "adjust", text)[1] == {"CUP": 51, "JUG": 45}


@pytest.mark.slow
def test_unknown_status_on_every_line_is_asked_about(run):
    text = "SKU,Qty,Status / CUP,7,Zorp"
    read, ignore = question_of(run, "receive", text).answers
    assert run("receive", text, **read.options, statuses={"Zorp": "skip"})[1] == {}
    assert run("receive", text, **ignore.options)[1] == {"CUP": 57}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "text"),
    [
        ("receive", "SKU,Qty,Best before / CUP,7,2020-03-04"),
        ("orders", "Order,SKU,Qty,Ship by / 1,CUP,7,2099-03-04"),
    ],
)
def test_date_of_something_else_is_no_doubt(run, kind, text):
    assert run(kind, text)[0].doubts == ()


@pytest.mark.slow
@pytest.mark.parametrize("verdict", ["DEFECTIVE", "CUSTOMER_DAMAGED", "EXPIRED", "Unsellable"])
def test_disposition_of_returns_stops_only_for_unsellable_goods(run, verdict):
    heading = "detailed-disposition"
    sound = f"sku,quantity,{heading} / CUP,3,SELLABLE / PAN,1,Return to stock / PAN,2,Restock"
    assert run("receive", sound)[1] == {"CUP": 53, "PAN": 53}
    assert question_of(run, "receive", f"{sound} / JUG,4,{verdict}").subject == heading
    plain = f"SKU,Qty,Disposition / CUP,3,SELLABLE / JUG,4,{verdict}"
    assert question_of(run, "receive", plain).subject == "Disposition"


@pytest.mark.parametrize("remark", ["No back orders,", "Invoice to follow,", "Note:,fragile"])
def test_remark_that_excludes_nothing_keeps_the_lines_below_it(run, remark):
    text = f"SKU,Name,Qty / CUP,Cup,7 / {remark}, / JUG,Jug,3"
    assert with_last_answers(run, "receive", text)[1] == {"CUP": 57, "JUG": 53}


@pytest.mark.slow
def test_packs_far_down_in_a_file_are_found(run):
    text = "SKU,Case size,Cases,Units" + " / CUP,12,0,1" * 1_200 + " / JUG,12,5,2"
    assert question_of(run, "count", text).subject == "Cases"


def test_loose_units_are_not_multiplied_when_the_packs_are_missing(run):
    columns = {"Size": "pack_size", "Cases": "packs"}
    layout = run("set", "SKU,Size,Cases,Units / CUP,6,2,1", columns=columns)[0].layout
    text = "SKU,Size,Units / CUP,6,5"
    (answer,) = question_of(run, "set", text, layout=layout).answers
    assert run("set", text, layout=layout, **answer.options)[1] == {"CUP": 5}
