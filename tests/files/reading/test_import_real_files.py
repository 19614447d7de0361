"""Encodings, quoting and units, as the programs of real shops write them."""

import pytest

from distinv import AnswerNeeded, ImportRejected, InventoryStore

NAMES = ["Käse", "Müsli Früchte", "Brötchen groß", "Öl kaltgepresst", "Würstchen", "Äpfel süß"]
ITEMS = "sku;name\r\n" + "".join(f"A{number};{name}\r\n" for number, name in enumerate(NAMES))
FROM_PHP = r"""sku,on_hand,layout
POT,8,
BOOK,3,"{""text"":""<img alt=\"cover\" />""}"
"""


@pytest.fixture
def shop():
    with InventoryStore() as shop:
        shop.put_item("FLOUR", unit="kg", scale=3)
        yield shop


@pytest.fixture
def load(shop, tmp_path):
    def load(content, kind="items", **options):
        path = tmp_path / "file.csv"
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return shop.import_file(path, kind=kind, **options)

    return load


def names(shop):
    return [item.name for item in shop.list_items("A")]


@pytest.mark.parametrize("encoding", ["mac_roman", "cp850"])
def test_file_from_a_mac_or_from_dos_is_asked_about(shop, load, encoding):
    with pytest.raises(AnswerNeeded) as asked:
        load(ITEMS.encode(encoding))
    likeliest = asked.value.questions[0].answers[0]
    load(ITEMS.encode(encoding), **likeliest.options)
    assert names(shop) == NAMES


def test_file_from_windows_needs_no_question(shop, load):
    load(ITEMS.encode("cp1252"))
    assert names(shop) == NAMES


def test_stray_byte_in_utf8_is_named_by_its_line(shop, load):
    load(ITEMS)
    with pytest.raises(AnswerNeeded, match="line 8 is damaged"):
        load(ITEMS.encode() + "B1;Rührei\r\n".encode("cp1252"))
    assert names(shop) == NAMES


def test_backslash_before_a_quotation_mark_has_one_answer_which_is_saved(shop, load):
    options = {"kind": "set", "occurred_at": "now", "columns": {"layout": ""}}
    with pytest.raises(AnswerNeeded, match="line 3") as asked:
        load(FROM_PHP, **options)
    (question,) = asked.value.questions
    (answer,) = question.answers
    layout = load(FROM_PHP, **answer.added_to(options)).layout
    assert shop.level("BOOK").on_hand == 3
    load(FROM_PHP.replace("BOOK,3", "BOOK,4"), "set", occurred_at="now", layout=layout)
    assert shop.level("BOOK").on_hand == 4


def test_rest_of_a_cell_from_php_is_not_booked_as_a_line(shop, load):
    text = 'sku,on_hand,note\nPOT,8,\nBOOK,3,"a \\"cover\\" and\npages,200\nbound"\n'
    options = {"kind": "set", "occurred_at": "now", "on_error": "skip"}
    with pytest.raises(AnswerNeeded) as asked:
        load(text, **options)
    load(text, **asked.value.questions[0].answers[0].added_to(options))
    assert {level.sku: level.on_hand for level in shop.iter_levels()} == {"BOOK": 3, "POT": 8}


def test_file_that_is_not_from_php_has_only_its_misquoted_line_rejected(load):
    options = {"occurred_at": "now", "columns": {"layout": ""}, "on_error": "skip"}
    report = load(FROM_PHP, "set", backslash_escapes=False, **options)
    assert (report.applied, report.refused, report.questions) == (1, 1, ())


def kit(quantity):
    return f'sku,components\nBAG,"{{""FLOUR"": {quantity}}}"\n'


@pytest.mark.parametrize(
    ("quantity", "in_units", "grams"),
    [("1", True, 1000), ("1", False, 1), ("1.5", None, 1500), ('""2 kg""', None, 2000)],
)
def test_part_of_a_kit_follows_the_rule_for_units(shop, load, quantity, in_units, grams):
    for _ in range(2):
        load(kit(quantity), in_units=in_units)
    assert shop.get_item("BAG").components == {"FLOUR": grams}


def test_plain_quantity_of_a_weighed_part_is_asked_about(load):
    with pytest.raises(ImportRejected) as rejected:
        load(kit("1"))
    assert [question.kind for question in rejected.value.report.questions] == ["in_units"]


@pytest.mark.parametrize("quantity", ["0.0001", "0.0", "-1.5", '""many""', "true"])
def test_invalid_quantity_of_a_part_is_rejected(load, quantity):
    assert load(kit(quantity), in_units=True, dry_run=True).refused == 1


def test_part_gets_the_scale_that_its_own_line_states(shop, load):
    load('sku,unit,scale,components\nBAG,,,"{""RICE"": 0.5}"\nRICE,kg,2,\n')
    assert shop.get_item("BAG").components == {"RICE": 50}


@pytest.mark.parametrize("name", ["items.csv", "items.jsonl", "items.xlsx"])
def test_exported_kit_is_copied_unchanged(shop, tmp_path, name):
    shop.put_item("BAG", components={"FLOUR": 1000})
    shop.set_reorder_point("FLOUR", 25_000)
    shop.export(tmp_path / name, what="items")
    with InventoryStore() as copy:
        copy.import_file(tmp_path / name, kind="items", in_units=True)
        assert copy.get_item("BAG").components == {"FLOUR": 1000}


def test_preview_names_the_unit_of_an_item_that_it_would_create(load):
    options = {"occurred_at": "now", "new_item_scale": 3, "dry_run": True}
    report = load("sku,on_hand,unit\nRICE,1.5,kg\nMUG,2,\n", "set", **options)
    assert {sku: (item.unit, item.scale) for sku, item in report.scaled_items.items()} == {
        "RICE": ("kg", 3)
    }


def test_shortages_and_shortfalls_are_in_the_unit_of_their_item(load):
    text = "sku,quantity\nFLOUR,-1.5\n"
    (error,) = load(text, "adjust", dry_run=True).errors
    assert "1.500 kg requested" in error.message
    report = load(text, "adjust", dry_run=True, happened=True)
    assert "1.500 kg of 'FLOUR'" in report.notes[-1]
