"""A row without a SKU is known by its name."""

import pytest
from support.files.reports import report_of

from distinv import AnswerNeeded, InventoryStore, Layout

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")

BY_NAME = {"missing_skus": "name"}
STOCK = "Handle,Title,Option1 Name,Option1 Value,Option2 Value,SKU,Location,On hand (current)\n"
PRODUCTS = "Handle,Title,Option1 Value,Variant SKU,Variant Inventory Qty,Image Src\n"
ORDERS = "Name,Financial Status,Discount Code,Lineitem quantity,Lineitem name,Lineitem sku\n"
MUG = "mug,Mug,Title,Default Title,,{},main,{}\n"


class Shop:
    def __init__(self, store, folder):
        self.store = store
        self.path = folder / "export.csv"

    def load(self, text, kind="set", **options):
        self.path.write_text(text, "utf-8")
        return report_of(self.store.import_file, self.path, kind=kind, **options)

    def book(self, text, kind="set", **options):
        report = self.load(text, kind, **BY_NAME | options)
        assert report.errors == ()
        return report

    @property
    def stock(self):
        skus = [item.sku for item in self.store.iter_items()]
        return {sku: self.store.level(sku).on_hand for sku in skus}


@pytest.fixture
def shop(tmp_path):
    with InventoryStore(tmp_path / "shop.db") as store:
        yield Shop(store, tmp_path)


def options_of(question):
    return [answer.options for answer in question.answers]


def test_export_without_any_sku_offers_the_names_and_no_other_column(shop):
    with pytest.raises(AnswerNeeded) as asked:
        shop.load(STOCK + MUG.format("", 5))
    assert [options_of(question) for question in asked.value.questions] == [[BY_NAME]]
    with pytest.raises(AnswerNeeded) as asked:
        shop.load(ORDERS + "#1,paid,SALE10,1,Mug,\n", "orders")
    assert options_of(asked.value.questions[0]) == [BY_NAME, {"missing_skus": "skip"}]


def test_discount_code_is_no_sku_in_an_unknown_export(shop):
    with pytest.raises(AnswerNeeded) as asked:
        shop.load("Order,SKU,Qty,Discount Code,Teil\n1,,2,SALE10,M-1\n", "orders")
    labels = [answer.label for answer in asked.value.questions[0].answers]
    assert labels == ["use 'Teil'", "leave out every line without a SKU"]


@pytest.mark.parametrize("kind", ["set", "items"])
def test_single_row_without_a_sku_stops_the_list_until_it_is_answered(shop, kind):
    text = STOCK + MUG.format("MUG", 5) + "cup,Cup,Size,Regular,,,main,3\n"
    report = shop.load(text, kind)
    assert [error.line for error in report.errors] == [3]
    assert options_of(report.questions[0])[0] == BY_NAME
    assert shop.stock == {}
    layout = Layout.from_toml(shop.book(text, kind).layout.to_toml())
    assert layout.decisions()["missing_skus"] == "name"
    assert shop.load(text + "jug,Jug,Size,None,,,main,2\n", kind, layout=layout).errors == ()
    assert set(shop.stock) == {"MUG", "Cup - Regular", "Jug - None"}


def test_row_without_a_sku_is_left_out_only_by_an_answer_or_without_stock(shop):
    text = STOCK + MUG.format("MUG", 5) + "cup,Cup,Size,S,,,main,{}\n"
    assert shop.load(text.format(0)).errors == ()
    assert shop.load(text.format(3), missing_skus="skip").errors == ()
    assert shop.stock == {"MUG": 5}


@pytest.mark.parametrize("kind", ["set", "items"])
def test_variants_get_the_title_of_their_handle_and_images_are_no_items(shop, kind):
    rows = "shirt,Shirt,S,,1,\nmug,Mug,Default Title,,3,\nshirt,,M,,2,\nshirt,,,,,2.jpg\n"
    shop.book(PRODUCTS + rows, kind)
    names = {item.sku: item.name for item in shop.store.iter_items()}
    assert names == {name: name for name in ("Mug", "Shirt - M", "Shirt - S")}


def test_square_names_an_item_by_its_variation(shop):
    shop.book(
        "Token,Item Name,Variation Name,SKU,Current Quantity main\n"
        "A,Tea,Regular,,9\nB,Cake,Small,,8\nC,Cake,Large,,7\n"
    )
    shop.book(
        "Item,Qty,Price Point Name,SKU,Transaction ID,Event Type\n"
        "Tea,1,,,a,Payment\nTea,1,Regular,,b,Payment\nCake,3,Large,,b,Payment\n",
        "orders",
    )
    assert shop.stock == {"Tea": 7, "Cake - Small": 8, "Cake - Large": 4}


@pytest.mark.parametrize("title", ["Long " * 40 + "name", "Total Recall", "Café (blue, 2)"])
def test_unusual_name_is_the_same_item_in_lists_and_orders(shop, title):
    shop.book(STOCK + f'a,"{title}",Size,S,Red,,main,5\na,"{title}",Size,M,Red,,main,5\n')
    spelled = title.replace("é", "e\u0301").replace(" ", "  ")
    shop.book(ORDERS + f'#1,paid,,2,"{spelled} - M / Red",\n#1,,,1,Tip,\n', "orders")
    stock = {item.name: shop.stock[item.sku] for item in shop.store.iter_items()}
    assert stock == {f"{title} - S / Red": 5, f"{title} - M / Red": 3}


@pytest.mark.parametrize(
    ("other", "lines"),
    [
        ("mug-2,Mug,Title,Default Title,,,main,2\n", [2, 3]),
        ("mug-2,Mug,Title,Default Title,,,depot,2\n", [2, 3]),
        ("mug-2,Mug,Title,Default Title,,MUG-2,main,2\n", [2]),
        ("cup,Cup,Title,Default Title,,Mug,main,2\n", [2, 3]),
    ],
)
def test_duplicate_name_is_rejected_and_never_added_up(shop, other, lines):
    text = STOCK + MUG.format("", 5) + other
    assert [error.line for error in shop.load(text, **BY_NAME).errors] == lines
    report = shop.load(text, repeated_lines="add", **BY_NAME)
    assert "several products" in report.errors[0].message
    assert shop.stock == {}


@pytest.mark.parametrize("name", ["Wrapping (red, small)", "Total care"])
def test_unknown_name_in_an_order_is_asked_about_and_can_be_saved_as_no_goods(shop, name):
    shop.book(STOCK + MUG.format("", 5))
    orders = ORDERS + f'#1,paid,,1,Mug,\n#1,,,1,"{name}",\n'
    report = shop.load(orders, "orders", **BY_NAME)
    assert "renamed" in report.errors[-1].message
    assert shop.stock == {"Mug": 5}
    layout = shop.book(orders, "orders", **report.questions[0].answers[0].options).layout
    more = orders.removeprefix(ORDERS).replace("#1", "#2")
    assert shop.load(orders + more, "orders", layout=layout).errors == ()
    assert shop.stock == {"Mug": 3}


@pytest.mark.parametrize("quantity", ["", "#N/A"])
@pytest.mark.parametrize("options", [{}, BY_NAME])
def test_named_order_line_without_a_quantity_is_rejected(shop, quantity, options):
    shop.book(STOCK + MUG.format("", 5) + "cup,Cup,,,,CUP,main,5\n")
    report = shop.load(
        ORDERS + f"#1,paid,,{quantity},Mug,\n#2,paid,,1,Cup,CUP\n", "orders", **options
    )
    assert [error.line for error in report.errors] == [2]


def test_renamed_item_is_found_by_both_names(shop):
    shop.book(STOCK + MUG.format("", 5))
    shop.store.put_item("Mug", name="Big mug")
    shop.book(STOCK + MUG.format("", 9).replace("Mug", "Big mug"))
    shop.book(ORDERS + "#1,paid,,1,Mug,\n#2,paid,,2,Big mug,\n", "orders")
    assert shop.stock == {"Mug": 6}


@pytest.mark.parametrize("kind", ["set", "items"])
@pytest.mark.parametrize("skus", [("", ""), ("S-1", "S-2")])
def test_list_finds_a_renamed_product_by_its_handle(shop, kind, skus):
    rows = "shirt,{},Size,S,,{},main,5\nshirt,{},Size,M,,{},main,7\n"
    shop.book(STOCK + rows.format("Shirt", "", "Shirt", ""))
    shop.book(STOCK + rows.format("Top", skus[0], "Top", skus[1]), kind)
    shop.book(ORDERS + "#1,paid,,1,Shirt - S,\n#2,paid,,2,Top - S,\n", "orders")
    assert shop.stock == {"Shirt - S": 2, "Shirt - M": 7}
    assert shop.store.get_item("Shirt - M").name == "Top - M"


def test_new_product_with_the_former_handle_of_a_listed_one_is_another_item(shop):
    shop.book(STOCK + MUG.format("", 5))
    shop.book(STOCK + "old,Mug,,,,,main,5\nmug,Big mug,,,,,main,2\n")
    assert shop.stock == {"Mug": 5, "Big mug": 2}


def test_new_sku_is_found_like_a_barcode_and_outlasts_the_attributes_of_its_list(shop):
    shop.book(STOCK + MUG.format("", 5))
    shop.book('sku,name,attributes\nM-1,Mug,"{""shelf"": 4}"\n', "items")
    assert [item.sku for item in shop.store.find_items("M-1")] == ["Mug"]
    shop.book(STOCK + MUG.format("M-1", 6))
    assert shop.stock == {"Mug": 6}


def test_shared_name_is_rejected_even_if_it_finds_an_item(shop):
    shop.store.put_item("A", name="Mug")
    text = STOCK + MUG.format("", 5) + "mug-2,Mug,,,,,depot,2\n"
    assert [error.line for error in shop.load(text, **BY_NAME).errors] == [2, 3]


def test_new_sku_does_not_take_an_item_that_the_list_has_too(shop):
    shop.book(STOCK + MUG.format("", 5))
    report = shop.load("sku,name,on_hand\nMug,Old mug,5\nM-1,Mug,2\n")
    assert [error.line for error in report.errors] == [3]
    assert "several products" in report.errors[0].message


def test_new_sku_of_digits_is_no_barcode_to_later_lists(shop):
    shop.book(STOCK + MUG.format("", 5))
    text = STOCK + MUG.format("12345678", 6)
    shop.book(text)
    report = shop.book(text + "cup,Cup,,,,12345679,main,1\n")
    assert shop.stock == {"Mug": 6, "12345679": 1}
    assert not any("barcodes" in note for note in report.notes)


def test_name_of_several_items_rejects_its_order(shop):
    shop.store.put_item("A", name="Mug")
    shop.store.put_item("B", name="Mug")
    report = shop.load(ORDERS + "#1,paid,,1,Mug,\n", "orders", happened=True, **BY_NAME)
    assert "several products" in report.errors[0].message
    assert report.questions == ()


@pytest.mark.parametrize("kind", ["set", "items"])
def test_new_sku_finds_the_item_even_in_a_file_without_names(shop, kind):
    shop.book(STOCK + MUG.format("", 5))
    shop.store.put_item("Mug", attributes={"known_by_name": True, "shelf": 4})
    assert shop.load(STOCK + MUG.format("M-1", 5), kind).errors == ()
    assert shop.load("sku,quantity\nM-1,2\n", "receive").errors == ()
    assert shop.stock == {"Mug": 7}
    attributes = shop.store.get_item("Mug").attributes
    assert attributes == {"known_by_name": True, "shelf": 4, "new_sku": "M-1"}


def test_new_skus_of_two_products_do_not_share_an_item(shop):
    shop.book(STOCK + MUG.format("", 5))
    report = shop.load(STOCK + MUG.format("M-1", 1) + MUG.format("M-2", 2))
    assert [error.line for error in report.errors] == [2, 3]
    shop.book(STOCK + MUG.format("M-1", 1))
    shop.book(STOCK + MUG.format("M-1", 1) + MUG.format("M-2", 2))
    assert shop.stock == {"Mug": 1, "M-2": 2}


def test_new_sku_does_not_take_an_item_whose_sku_only_looks_like_its_name(shop):
    shop.store.put_item("Mug")
    shop.book(STOCK + MUG.format("M-1", 1))
    assert shop.stock == {"Mug": 0, "M-1": 1}


def test_own_file_offers_names_but_rejects_a_row_without_one(shop):
    text = "sku,name,on_hand,location\nA,Apple,1,main\n,Pear,2,main\n,,3,main\n"
    report = shop.load(text)
    assert options_of(report.questions[0]) == [BY_NAME]
    report = shop.load(text, on_error="skip", **BY_NAME)
    assert [error.line for error in report.errors] == [4]
    assert "neither a SKU nor a name" in report.errors[0].message
    assert shop.stock == {"A": 1, "Pear": 2}
