"""The scan screen and Undo, used like a browser without JavaScript would use them."""

import re

import anyio
import pytest
from support.web.asgi_shop import KEY, MUG, on_hand
from support.web.markup import cells
from support.web.scan_screen import submit, visit

from distinv.credentials import make_claims
from distinv.testing import jumping_clock
from distinv.web.page.goods import draft
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

EAN = "036000291452"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.mark.slow
async def test_delivery_is_one_command_and_keeps_only_its_location(shop):
    await shop.client.put_location("back")
    screen = await visit(shop)
    screen = await screen.scan(EAN, "FLOUR", "1,5", "MUG ", location="back", delivery_note="DN-7")
    screen = await screen.scan("FLOUR")
    assert screen.lines == [("FLOUR", ""), ("MUG", "2"), ("FLOUR", "1,5")]
    assert "Enter the quantity in kg" in (await screen.send("book")).text
    for _ in range(2):
        done = await screen.send("book", **{f"quantity.{screen.ids[0]}": "0.25"})
        assert "Booked: 2 items." in done.text
    entries = (await shop.client.ledger(reference="DN-7")).items
    assert {(x.sku, x.location, x.delta) for x in entries} == {
        ("MUG", "back", 2),
        ("FLOUR", "back", 1750),
    }
    assert len({entry.seq for entry in entries}) == 1
    assert (done.lines, done.fields["location"], done.fields["delivery_note"]) == ([], "back", "")


@pytest.mark.slow
async def test_moves_sales_and_write_offs_need_their_settings(shop):
    await shop.client.put_location("back", sellable=False)
    screen = await (await visit(shop)).scan("MUG", "MUG", delivery_note="DN-7")
    screen = await screen.send("kind move", location="main")
    assert "Choose the location" in (await screen.send("book", destination="main")).text
    screen = await screen.send("book")
    assert "Booked: 2. Moved · Blue mug (MUG) · main → back" in screen.text
    screen = await (await screen.scan("MUG")).send("kind sale")
    assert "Nothing is sold from back" in (await screen.send("book", location="back")).text
    screen = await screen.send("book", location="main", reference="R-1")
    assert screen.fields["reference"] == ""
    screen = await (await screen.scan("MUG")).send("kind write-off")
    assert "Choose a reason" in (await screen.send("book")).text
    await screen.send("book", reason="damaged", note="dropped")
    entries = (await shop.client.ledger()).items[-2:]
    assert [(x.delta, x.reason, x.reference, x.note) for x in entries] == [
        (-1, "sold", "R-1", None),
        (-1, "damaged", None, "dropped"),
    ]


@pytest.mark.slow
async def test_shortage_names_every_line_and_keeps_them(shop):
    skus = [f"S{number}" for number in range(12)]
    for sku in skus:
        await shop.client.put_item(sku)
    screen = await (await visit(shop, "/ui/scan?kind=sale")).scan("MUG", *skus)
    assert screen.text.count("only 0 available") == 12
    rejected = await screen.send("book")
    assert all(f"{sku} (1 needed, 0 available)" in rejected.text for sku in skus)
    assert (rejected.status, rejected.lines) == (409, screen.lines)
    for line in rejected.ids[:12]:
        rejected = await rejected.send(f"remove {line}")
    assert "Booked: −1." in (await rejected.send("book")).text


@pytest.mark.slow
@pytest.mark.parametrize("server_count", [3])
async def test_list_that_changes_after_a_lost_response_is_not_booked_twice(shop):
    screen = await (await visit(shop)).scan("MUG")
    shop.cluster.cut(*await shop.cluster.followers())
    lost = await screen.send("book")
    time = {name: lost.fields[name] for name in ("arrived_at", "utc_offset")}
    assert all(time.values())
    assert (lost.status, lost.fields) == (504, screen.fields | time)
    shop.cluster.heal()
    await lost.send("book")
    changed = await (await lost.scan("MUG")).send("book")
    assert "earlier version of this list was booked" in changed.text
    assert changed.lines == [("MUG", "2")]
    assert await on_hand(shop) == 6


@pytest.mark.slow
async def test_empty_form_can_start_several_bookings(shop):
    empty = await visit(shop)
    assert "Scan an item first" in (await empty.send("book")).text
    for _ in range(2):
        await (await empty.scan("MUG")).send("book")
    assert await on_hand(shop) == 7


@pytest.mark.slow
async def test_shared_barcode_and_part_of_a_name_offer_items(shop):
    await shop.client.put_item("CUP", barcodes=[EAN])
    screen = await (await visit(shop)).scan("blue", EAN, EAN)
    assert screen.lines == [(f"?{EAN}", "2"), ("?blue", "1")]
    assert (await screen.send("book")).status == 400
    choices = re.findall('value="(choose .*?)"', screen.html)
    assert [choice.split()[2] for choice in choices] == ["CUP", "MUG", "MUG"]
    for choice in choices[1:]:
        screen = await screen.send(choice)
    assert screen.lines == [("MUG", "3")]


@pytest.mark.slow
async def test_unknown_barcode_is_assigned_without_losing_lines(shop):
    await shop.client.put_item("MUG", barcodes=["OLD"])
    screen = await (await visit(shop)).scan("MUG", "NEW", "NEW", delivery_note="DN-7")
    search = await visit(shop, screen.link("/ui/barcode") + "&q=blue")
    assert re.findall('name="sku" value="(.*?)"', search.html) == ["MUG"]
    form_address = r"/ui/barcode\?(?!.*lang=)"
    question = await submit(shop, search.link(form_address), sku="MUG")
    for _ in range(2):
        back = await submit(shop, question.link(form_address), action="unit")
    assert (back.lines, back.fields["delivery_note"]) == ([("MUG", "3")], "DN-7")
    assert (await shop.client.get_item("MUG")).barcodes == ("OLD", "NEW")
    elsewhere = await shop.post("/ui/barcode?code=X&sku=MUG&back=//other.example/", action="unit")
    assert elsewhere.headers["location"] == "/"


async def test_full_list_names_the_scans_that_it_leaves_out(shop, monkeypatch):
    monkeypatch.setattr(draft, "LINES_MAX", 2)
    screen = await (await visit(shop)).scan("MUG", '"><i>', "LATE", "MUG")
    assert "scan again: LATE." in screen.text
    assert screen.lines == [("MUG", "2"), ('?"><i>', "1")]
    assert "<i>" not in screen.html


@pytest.mark.slow
@pytest.mark.parametrize("text", ["22423", "122423", "7", "4711"])
async def test_code_in_a_quantity_field_must_be_confirmed(shop, text):
    await shop.client.put_item("22423")
    await shop.client.put_item("7", barcodes=["4711"])
    screen = await (await visit(shop)).scan(*["MUG"] * 7)
    assert "really" not in screen.text, "a quantity that results from scans is not questioned"
    (line,) = screen.ids
    asked = await screen.send("book", **{f"quantity.{line}": text, f"confirmed.{line}": "8"})
    form = {"action": "receive", "quantity": text}
    for page in asked, await submit(shop, MUG, **form):
        assert f"Is {text} really the quantity?" in page.text
    assert await on_hand(shop) == 5
    await asked.send("book", **{f"confirmed.{line}": text})
    await submit(shop, MUG, **form, confirmed=text)
    assert await on_hand(shop) == 5 + 2 * int(text)


@pytest.mark.slow
async def test_scan_into_another_field_is_pointed_out(shop):
    page = await submit(shop, MUG, action="receive", quantity=EAN)
    assert f"{EAN} is the code of Blue mug" in page.text
    screen = await (await visit(shop)).send(delivery_note=f"DN-7{EAN}")
    assert "contains the code of Blue mug" in screen.text


@pytest.mark.slow
async def test_undo_works_once_and_can_bring_the_lines_back(shop):
    screen = await (await visit(shop)).scan("MUG", "FLOUR", "1200.5", delivery_note="DN-7")
    done = await screen.send("book")
    for page in await done.undo(), await done.undo(), await screen.send("book"):
        assert "Undone." in page.text
        assert "/ui/undo" not in page.html
    assert await on_hand(shop) == 5
    again = await page.send(re.search('value="(again .*?)"', page.html)[1])
    assert sorted(again.lines) == sorted(screen.lines)
    await again.send("book")
    assert await on_hand(shop, "FLOUR") == 1_200_500


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["delivery", "sale"])
async def test_undo_leaves_a_later_count_unchanged(shop, kind):
    done = await (await (await visit(shop, f"/ui/scan?kind={kind}")).scan("MUG")).send("book")
    await shop.client.set_on_hand("MUG", 5, force=True, reason="count")
    page = await done.undo()
    if kind == "sale":
        page = await submit(shop, page.link("/ui/undo"), returned="no")
    assert "stays as counted: MUG" in page.text
    assert await on_hand(shop) == 5


@pytest.mark.slow
async def test_lines_that_were_counted_since_are_not_brought_back(shop):
    done = await (await (await visit(shop)).scan("MUG", "FLOUR", "1.5")).send("book")
    await shop.client.set_on_hand("MUG", 5, force=True, reason="count")
    undone = await done.undo()
    again = await undone.send(re.search('value="(again .*?)"', undone.html)[1])
    assert again.lines == [("FLOUR", "1.5")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "name", "booked", "later"),
    [("move", "destination", "back", "van"), ("write-off", "reason", "damaged", "write-off")],
)
async def test_lines_are_brought_back_with_their_own_settings(shop, kind, name, booked, later):
    for location in "back", "van":
        await shop.client.put_location(location)
    screen = await (await visit(shop, f"/ui/scan?kind={kind}&location=main")).scan("MUG")
    undone = await (await screen.send("book", **{name: booked})).undo()
    again = await undone.send(re.search('value="(again .*?)"', undone.html)[1], **{name: later})
    assert (again.fields["location"], again.fields[name]) == ("main", booked)


@pytest.mark.slow
async def test_undo_says_that_open_orders_need_the_goods(shop):
    done = await submit(shop, MUG, action="receive", quantity="10")
    await shop.client.reserve({"MUG": 8})
    assert "open orders need" in (await done.undo()).html
    await shop.client.ship({"MUG": 7})
    assert "open orders need" not in (await done.undo()).html


@pytest.mark.slow
async def test_undo_names_the_goods_that_are_gone(shop):
    done = await submit(shop, MUG, action="receive", quantity="10")
    await shop.client.ship({"MUG": 8})
    rejected = await done.undo()
    assert cells(rejected.html, "shortages")[1] == ["Blue mug MUG · main", "10", "7"]
    assert (rejected.status, await on_hand(shop)) == (409, 7)
    assert 'data-url=""' in rejected.html, "a poll would replace the explanation"


@pytest.mark.slow
@pytest.mark.parametrize("server_count", [3])
async def test_undo_can_be_sent_again_after_an_outage(shop):
    done = await submit(shop, MUG, action="receive", quantity="10")
    shop.cluster.cut(*await shop.cluster.followers())
    lost = await done.undo()
    shop.cluster.heal()
    await anyio.sleep(5)
    assert "Undone." in (await lost.undo()).text
    assert await on_hand(shop) == 5


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rights", "kinds", "may_undo"),
    [
        ("till", ["sale"], True),
        ("read,receive", ["delivery", "move"], False),
        ("warehouse", ["delivery", "move", "write-off"], True),
    ],
)
async def test_screen_offers_only_what_the_credential_allows(shop, rights, kinds, may_undo):
    await shop.client.put_location("back")
    await shop.sign_in(make_credential(KEY, make_claims("ann", rights)))
    screen = await (await visit(shop)).scan("MUG", "NEW")
    assert re.findall('value="kind (.*?)"', screen.html) == kinds
    assert "/ui/barcode" not in screen.html
    done = await (await screen.send(f"remove {screen.ids[0]}")).send("book", location="main")
    assert ("/ui/undo" in done.html) == may_undo
    if may_undo:
        assert "Undone." in (await done.undo()).text


@pytest.mark.slow
async def test_reader_sees_no_scan_screen_and_no_undo(shop):
    await shop.sign_in(make_credential(KEY, make_claims("ann", "read")))
    seq = (await shop.client.ship({"MUG": 1})).seq
    html = await shop.text(f"/?booked={seq}")
    assert "/ui/scan" not in html
    assert "/ui/undo" not in html
    assert "does not allow" in (await visit(shop)).text


@pytest.mark.slow
async def test_undo_is_offered_only_at_the_credentials_locations(shop):
    await shop.client.put_location("back")
    await shop.sign_in(make_credential(KEY, make_claims("ann", "warehouse", locations=["back"])))
    for location, may_undo in ("main", False), ("back", True):
        seq = (await shop.client.receive({"MUG": 1}, location=location)).seq
        assert ("/ui/undo" in await shop.text(f"/?booked={seq}")) == may_undo


@pytest.mark.slow
async def test_applied_stocktake_can_be_undone(shop):
    await shop.client.record_count(await shop.client.open_count(), {"MUG": 2})
    done = await submit(shop, "/ui/stocktake?id=1", action="apply")
    assert "Booked: counted 2." in done.text
    assert "Undone." in (await done.undo()).text
    assert await on_hand(shop) == 5


@pytest.mark.slow
async def test_scan_screen_understands_every_form_of_a_barcode(shop):
    await shop.client.put_item("GUM", barcodes=["042100005264"])
    await shop.client.put_item("BOOK", barcodes=["9780306406157"])
    forms = {
        EAN[1:]: "MUG",
        f"]E00{EAN}": "MUG",
        f"(01)00{EAN}(10)L7": "MUG",
        f"]C10100{EAN}10L7\x1d17290101": "MUG",
        f"https://id.example/01/00{EAN}/10/L7": "MUG",
        "04252614": "GUM",
        "978-0-306-40615-7": "BOOK",
    }
    found = {code: (await (await visit(shop)).scan(code)).lines for code in forms}
    assert found == {code: [(sku, "1")] for code, sku in forms.items()}


async def newest_booking(shop):
    return (await visit(shop, "/ui/history")).link("/ui/booking")


@pytest.mark.slow
async def test_history_returns_parts_of_a_sale_once_and_never_too_many(shop):
    async def give_back(quantity, key, **more):
        return await submit(
            shop, sale, action="return", key=key, **{"quantity.0": quantity}, **more
        )

    await shop.client.put_location("back")
    await shop.client.purchase({"MUG": 4})
    sale = await newest_booking(shop)
    assert "Sold" in (await visit(shop, "/ui/history")).text
    for _ in range(2):
        assert "Booked: +1. Returned" in (await give_back("1", "a")).text
    assert "Left to return: Blue mug (MUG): 3." in (await give_back("4", "b")).text
    assert [(await give_back(text, "c")).status for text in ("", "-1", "0.5", EAN)] == [400] * 4
    await give_back("2", "d", to="at back")
    stale = await visit(shop, sale)
    await give_back("1", "e", to="nowhere")
    assert "Undo the whole booking" not in (await visit(shop, sale)).text
    for page in await give_back("1", "f"), await stale.undo():
        assert "returned in full" in page.text
    assert (await on_hand(shop), await on_hand(shop, location="back")) == (2, 2)
    assert (await visit(shop, "/ui/booking?seq=9999")).status == 404


@pytest.mark.slow
async def test_history_undoes_a_booking_again_after_its_undo_was_undone(shop):
    await shop.client.receive({"MUG": 10})
    delivery = await newest_booking(shop)
    assert "Book the return" not in (await visit(shop, delivery)).text
    for _ in range(2):
        await (await visit(shop, delivery)).undo()
        assert await on_hand(shop) == 5
        assert "/ui/undo" not in (await visit(shop, delivery)).html
        await (await visit(shop, await newest_booking(shop))).undo()
        assert await on_hand(shop) == 15


@pytest.mark.slow
async def test_reader_cannot_return_goods_or_create_a_location(shop):
    await shop.client.purchase({"MUG": 1})
    sale = await newest_booking(shop)
    await shop.sign_in(make_credential(KEY, make_claims("ann", "read")))
    assert "/ui/booking" not in await shop.text("/ui/history")
    assert (await submit(shop, sale, **{"quantity.0": "1"})).status == 403
    assert (await submit(shop, "/ui/locations", name="van")).status == 403


@pytest.mark.slow
async def test_move_leads_to_a_new_location_and_keeps_its_lines(shop):
    screen = await (await (await visit(shop)).scan("MUG")).send("kind move")
    assert "A move needs a second location" in screen.text
    form = screen.link("/ui/locations")
    for name in " ", "main", "Main", "x" * 200:
        assert 'id="problem"' in (await submit(shop, form, name=name)).html
    for _ in range(2):
        screen = await submit(shop, form, name="van")
    assert "main → van" in (await screen.send("book")).text
    found = {each.name: each.sellable for each in await shop.client.list_locations()}
    assert found == {"main": True, "van": False}
