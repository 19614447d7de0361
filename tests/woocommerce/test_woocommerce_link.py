"""The link's rules, one at a time. The seeded days combine them."""

import subprocess
import sys
from datetime import UTC, datetime, timedelta

import anyio
import httpx
import pytest
from starlette.responses import Response

from distinv.errors import HistoryMismatch, InvalidRequest
from distinv.woocommerce.api import ShopError
from distinv.woocommerce.products import Products
from distinv.woocommerce.state import troubles
from tests.support.virtual_time import both_loops
from tests.support.woocommerce.linked import linked, now

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


@pytest.fixture
async def world(tmp_path):
    async with linked(tmp_path) as opened:
        yield opened


async def stocked(world, sku, units=10, figure=10, **product):
    await world.till.put_item(sku)
    if units:
        await world.till.receive({sku: units})
    return world.web.add_product(sku, figure, **product)


async def level_of(world, sku):
    """Return the units on hand, and those that orders wait for."""
    level = await world.till.level(sku)
    return level.on_hand, level.waiting


async def count(world, sku, units):
    await anyio.sleep(2)
    await world.till.set_on_hand(sku, units, force=True)
    await anyio.sleep(2)


def kinds_of_trouble(world, *, minutes_later=0, cluster_id=0):
    time = datetime.now(UTC) + timedelta(minutes=minutes_later)
    return [key.split(":")[1] for key, _ in troubles("shop", cluster_id, [world.folder], time)]


def choose(link, text):
    (question,) = link.status.questions
    labels = [answer.label for answer in question.answers]
    link.answer(question.id, next(at for at, label in enumerate(labels) if text in label))


# --- the owner's decisions ----------------------------------------------------------------------


@both_loops
async def test_link_is_idle_until_another_process_confirms_its_preview(world):
    mug = await stocked(world, "MUG", 7, figure=20)
    world.web.place({mug: 2})
    async with world.running(world.link()) as link:
        assert link.status.awaits_confirmation
        assert not world.web.requests
        owner = world.link()
        preview = await owner.preview(start=world.start)
        assert [(change.before, change.after) for change in preview.changes] == [(18, 7)]
        await anyio.sleep(10)
        assert (await level_of(world, "MUG"), world.web.figure(mug)) == ((7, 0), 18)
        await owner.confirm(preview.confirmation)
        await anyio.sleep(10)
        assert world.web.figure(mug) == 5
        await world.till.ship({"MUG": 1})
        await anyio.sleep(1)  # This is less than the interval.
        assert world.web.figure(mug) == 4
        world.web.place({mug: 1}, "pending")
        await anyio.sleep(6)
        assert await level_of(world, "MUG") == (6, 3)
        assert (world.web.figure(mug), world.web.offered(mug)) == (4, 3)
        owner.files.end()
        await anyio.sleep(10)
        await world.till.ship({"MUG": 1})
        await anyio.sleep(10)
        assert world.web.figure(mug) == 4
    assert kinds_of_trouble(world, minutes_later=60) == []


async def test_preview_refuses_settings_that_would_book_wrongly(world):
    link = world.link()
    for start in None, datetime(2020, 1, 1), datetime.now(UTC) + timedelta(days=1):
        with pytest.raises(InvalidRequest, match="start time"):
            await link.preview(start=start)
    with pytest.raises(InvalidRequest, match="sellable"):
        await link.preview(location="moon", start=world.start)
    await world.confirmed("web")
    assert (await link.preview()).confirmation == link.confirmation
    with pytest.raises(InvalidRequest, match="end the link"):
        await link.preview(source="other")


async def test_cluster_with_another_id_needs_a_new_preview(tmp_path):
    async with linked(tmp_path) as world:
        old = (await world.confirmed()).confirmation
    async with linked(tmp_path) as world:
        mug = await stocked(world, "MUG", 7)
        world.web.place({mug: 1})
        link = world.link()
        assert kinds_of_trouble(world, cluster_id=old.cluster_id + 1) == ["restored"]
        with pytest.raises(HistoryMismatch):
            await link.once()
        assert not world.web.requests
        assert kinds_of_trouble(world) == ["restored"]
        with pytest.raises(InvalidRequest, match="outdated"):
            await link.confirm(old)
        await link.confirm((await link.preview()).confirmation)
        await link.once()
        assert (link.confirmation.start, world.web.figure(mug)) == (old.start, 6)
        assert kinds_of_trouble(world) == []


async def test_acceptance_covers_only_the_shown_products_and_only_once(world):
    shown = [await stocked(world, f"A{number}", 0) for number in range(4)]
    mug = await stocked(world, "MUG", 3)
    link = await world.confirmed()
    status = await link.once()
    assert [product.id for product in status.sell_out] == shown
    assert (world.web.figure(shown[0]), world.web.figure(mug)) == (10, 3)
    assert kinds_of_trouble(world) == ["sell-out"]
    later = [await stocked(world, f"B{number}", 0) for number in range(4)]
    world.link().accept(shown)
    assert [product.id for product in (await link.once()).sell_out] == later
    assert list(map(world.web.figure, shown + later)) == [0] * 4 + [10] * 4
    for key in shown:
        world.web.edit_product(key, stock=5)
    assert len((await world.link().once()).sell_out) == 8


async def test_question_stops_only_its_order_and_keeps_its_item_from_rising(world):
    mug, cup = await stocked(world, "MUG"), await stocked(world, "CUP")
    link = await world.confirmed()
    order = world.web.place({mug: 3}, "completed")
    await link.once()
    reread_from = link.status.reread_from
    await anyio.sleep(5)
    world.web.set_status(order, "cancelled")
    world.web.place({cup: 1})
    await world.till.receive({"MUG": 20})
    await link.once()
    assert (await level_of(world, "CUP"), world.web.figure(mug)) == ((10, 1), 10)
    assert link.status.reread_from == reread_from
    assert kinds_of_trouble(world) == ["asks"]
    with pytest.raises(InvalidRequest):
        link.answer(link.status.questions[0].id, -1)
    choose(world.link(), "not back")
    assert not (await link.once()).questions
    assert world.web.figure(mug) == 27
    assert link.status.reread_from > reread_from


async def test_answer_about_a_status_covers_all_orders(world):
    mug = await stocked(world, "MUG")
    link = await world.confirmed()
    for _ in range(2):
        world.web.place({mug: 1}, "zebra")
    (question,) = (await link.once()).questions
    options = [answer.options for answer in question.answers]
    link.answer(question.id, options.index({"statuses": {"zebra": "sold"}}))
    world.web.place({mug: 1}, "zebra")
    assert not (await link.once()).questions
    assert await level_of(world, "MUG") == (10, 3)


# --- orders -------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_seen", [True, False])
@pytest.mark.parametrize("steps", ["ship count refund", "ship refund count", "refund count ship"])
async def test_refund_and_shipment_are_booked_on_their_side_of_a_count(world, steps, is_seen):
    mug = await stocked(world, "MUG")
    link = await world.confirmed()
    order = world.web.place({mug: 3})
    await link.once()
    shelf = {"ship count refund": 7, "ship refund count": 8, "refund count ship": 10}[steps]
    for step in steps.split():
        await anyio.sleep(2)
        if step == "ship":
            world.web.set_status(order, "completed")
        elif step == "refund":
            world.web.refund(order, {mug: 1})
        else:
            await count(world, "MUG", shelf)
        if is_seen:
            await link.once()
    assert not (await link.once()).questions
    assert await level_of(world, "MUG") == (8, 0)


async def test_refund_of_money_after_a_count_does_not_date_an_earlier_return(world):
    mug = await stocked(world, "MUG")
    link = await world.confirmed()
    order = world.web.place({mug: 3}, "completed")
    await link.once()
    await anyio.sleep(2)
    world.web.refund(order, {mug: 1})
    await count(world, "MUG", 8)
    world.web.refund(order)
    assert (await link.once()).questions
    assert await level_of(world, "MUG") == (8, 0)


async def test_answer_about_one_count_keeps_the_refunds_before_a_later_count(world):
    mug, cup = await stocked(world, "MUG"), await stocked(world, "CUP")
    link = await world.confirmed()
    order = world.web.place({mug: 3, cup: 3}, "completed")
    world.web.refund(order)
    await count(world, "MUG", 7)
    world.web.refund(order, {mug: 1, cup: 1})
    await count(world, "CUP", 8)
    await link.once()
    choose(link, "after the count")
    assert not (await link.once()).questions
    assert (await level_of(world, "MUG"), await level_of(world, "CUP")) == ((8, 0), (8, 0))


@pytest.mark.parametrize("is_seen", [True, False])
async def test_restocked_units_stay_although_the_cancelled_rest_is_not_back(world, is_seen):
    mug = await stocked(world, "MUG")
    link = await world.confirmed()
    order = world.web.place({mug: 3}, "completed")
    if is_seen:
        await link.once()
    await anyio.sleep(2)
    world.web.refund(order, {mug: 1})
    world.web.set_status(order, "cancelled")
    await link.once()
    choose(link, "not back")
    for _ in range(2):
        assert not (await link.once()).questions
        assert await level_of(world, "MUG") == (8, 0)


async def test_order_that_left_before_the_start_is_left_out_but_its_return_asks(world):
    mug = await stocked(world, "MUG")
    order = world.web.place({mug: 3}, "completed")
    world.web.orders[order].completed -= timedelta(days=1)
    link = await world.confirmed()
    assert not (await link.once()).questions
    world.web.refund(order, {mug: 1})
    await link.once()
    choose(link, "by hand")
    assert not (await link.once()).questions
    assert await level_of(world, "MUG") == (10, 0)


@pytest.mark.parametrize("source", [None, "none"])
async def test_order_does_not_erase_a_tills_sale_of_the_same_number(world, source):
    mug = await stocked(world, "MUG")
    await stocked(world, "TEA")
    link = await world.confirmed(source)
    order = world.web.place({mug: 2})
    await world.till.ship({"TEA": 4}, reference=str(order))
    status = await link.once()
    assert await level_of(world, "TEA") == (6, 0)
    assert bool(status.questions) == (source == "none")


@pytest.mark.parametrize("status", ["processing", "completed"])
async def test_preview_asks_for_the_source_of_orders_that_a_file_has_booked(world, status):
    mug = await stocked(world, "MUG")
    order = world.web.place({mug: 2}, status)
    path = world.folder / "orders.csv"
    path.write_text(f"reference,sku,quantity,status\n{order},MUG,2,{status}\n")
    await world.till.import_file(path, kind="orders")
    with pytest.raises(InvalidRequest, match="enter their source"):
        await world.confirmed()
    await (await world.confirmed("none")).once()
    assert world.web.figure(mug) == 8


def make_old(world, order, days=20):
    placed = world.web.orders[order]
    placed.created = placed.modified = placed.created - timedelta(days=days)
    placed.completed = placed.completed and placed.created


@pytest.mark.parametrize(
    ("before", "after"),
    [("shipped", "delivered"), ("completed", "on-hold"), ("completed", "completed")],
)
@pytest.mark.parametrize(("answer", "figure"), [("by hand", 10), ("still in stock", 8)])
async def test_old_order_that_changes_is_booked_only_after_a_question(
    world, before, after, answer, figure
):
    mug = await stocked(world, "MUG")
    order = world.web.place({mug: 2}, before)
    make_old(world, order)
    link = await world.confirmed()
    await link.once()
    await anyio.sleep(400)
    world.web.save_status(order, after)
    await link.once()
    assert await level_of(world, "MUG") == (10, 0)
    choose(link, answer)
    assert not (await link.once()).questions
    assert await world.till.available("MUG") == figure


async def test_order_in_a_plugins_status_stays_reserved_and_is_not_called_deleted(world):
    mug = await stocked(world, "MUG")
    link = await world.confirmed()
    order = world.web.place({mug: 2})
    await link.once()
    world.web.save_status(order, "zebra")
    (question,) = (await link.once()).questions
    meanings = [answer.options["statuses"]["zebra"] for answer in question.answers]
    assert not {"skip", "return"} & set(meanings)
    link.answer(question.id, meanings.index("sold"))
    await link.once()
    world.web.orders[order].modified -= timedelta(hours=3)
    assert (await link.once()).stranded == []
    assert await level_of(world, "MUG") == (10, 2)


async def test_unpaid_order_is_no_longer_held_after_an_hour(world):
    mug = await stocked(world, "MUG", 3, figure=3)
    link = await world.confirmed()
    world.web.place({mug: 3}, "pending")
    await link.once()
    assert world.web.figure(mug) == 3
    await anyio.sleep(3700)
    await link.once()
    assert world.web.figure(mug) == 0


async def test_last_unit_of_a_part_of_several_kits_is_no_mass_sell_out(world):
    keys = [await stocked(world, "MUG", 1, figure=1)]
    for sku in "SET-1", "SET-2", "SET-3":
        await world.till.put_item(sku, components={"MUG": 1})
        keys.append(world.web.add_product(sku, 1))
    await world.till.ship({"MUG": 1})
    await (await world.confirmed()).once()
    assert list(map(world.web.figure, keys)) == [0] * 4


async def test_order_with_empty_details_is_booked(world, monkeypatch):
    mug = await stocked(world, "MUG")
    world.web.place({mug: 1})
    usual = world.web._order_json
    odd = {"created_via": None, "date_modified_gmt": None, "meta_data": {}}
    monkeypatch.setattr(world.web, "_order_json", lambda order: usual(order) | odd)
    await (await world.confirmed()).once()
    assert await level_of(world, "MUG") == (10, 1)


async def test_reopened_order_waits_again(world):
    mug = await stocked(world, "MUG")
    link = await world.confirmed()
    order = world.web.place({mug: 3})
    for status, level in [("completed", (7, 0)), ("processing", (10, 3))] * 2:
        await anyio.sleep(5)
        world.web.set_status(order, status)
        assert not (await link.once()).questions
        assert await level_of(world, "MUG") == level


@pytest.mark.parametrize("edit", ["rename", "delete"])
async def test_changed_product_takes_back_no_sale(world, edit):
    mug, cup = await stocked(world, "MUG"), await stocked(world, "CUP")
    await world.till.put_item("JUG")
    link = await world.confirmed()
    world.web.place({mug: 3, cup: 1}, "completed")
    await link.once()
    if edit == "rename":
        world.web.edit_product(mug, sku="JUG")
    else:
        world.web.edit_product(mug, name="A mug")
        world.web.orders[max(world.web.orders)].lines[0].name = "A mug"
        del world.web.products[mug]
    await link.once()
    assert await level_of(world, "MUG") == (7, 0)


async def test_deleted_order_stays_reserved_with_a_warning(world, caplog):
    mug = await stocked(world, "MUG")
    link = await world.confirmed("web")
    order = world.web.place({mug: 3})
    await link.once()
    del world.web.orders[order]
    await count(world, "MUG", 10)
    world.web.place({mug: 1})
    assert (await link.once()).stranded == [f"web/{order}"]
    assert await level_of(world, "MUG") == (10, 4)
    assert "wait only in distinv" in caplog.text


async def test_restart_finds_an_order_despite_the_hour_that_daylight_saving_skips(world):
    mug = await stocked(world, "MUG")
    await (await world.confirmed()).once()
    world.web.skipped_hour = now() - timedelta(minutes=10)
    world.web.place({mug: 3}, "completed")
    await world.link().once()
    assert await level_of(world, "MUG") == (7, 0)


async def test_restart_rereads_only_from_the_last_check_without_an_unbooked_order(world):
    mug = await stocked(world, "MUG")
    link = await world.confirmed()
    asked = []

    async def note(request):
        if request.url.path.endswith("orders") and "status" not in request.query_params:
            asked.append(datetime.fromisoformat(request.query_params["modified_after"] + "Z"))

    world.web.before = note
    for days in range(1, 5):
        world.web.clock = lambda days=days: now() + timedelta(days=days)
        if days == 2:
            world.web.place({mug: 1}, "zebra")
        await world.link().once()
    assert [(time - world.start + timedelta(hours=3)).days for time in asked] == [0, 1, 1, 1]
    assert link.status.questions


# --- figures ------------------------------------------------------------------------------------


async def test_products_of_every_kind(world):
    web = world.web
    untracked = await stocked(world, "GIFT", figure=None)
    unknown = web.add_product("NEW", 4)
    hat = await stocked(world, "HAT", 20, figure=5)
    shared = web.add_product("", None, parent=hat, name="Red")
    shirt = await stocked(world, "SHIRT", figure=None)
    nameless = web.add_product("", 9, parent=shirt, name="M")
    small = await stocked(world, "SHIRT-S", 2, parent=shirt)
    await world.till.put_item("MUG", barcodes=["4006381333931"])
    await world.till.receive({"MUG": 6})
    mug = web.add_product("4006381333931", 1, name='=A "mug",\nlarge')
    web.place(dict.fromkeys([untracked, unknown, shared, nameless, small, mug], 1))
    status = await (await world.confirmed()).once()
    assert not status.questions
    assert list(map(web.figure, [untracked, unknown, hat, nameless, small, mug])) == [
        None, 3, 4, 8, 1, 5
    ]  # fmt: skip
    assert {product.id for each in status.left_out.values() for product in each} == {
        unknown, nameless
    }  # fmt: skip
    assert (await level_of(world, "HAT"), await level_of(world, "SHIRT")) == ((20, 1), (10, 0))


async def test_order_between_two_reads_does_not_go_back_on_sale(world):
    mug = await stocked(world, "MUG")
    link = await world.confirmed()

    async def order_after_the_orders_were_read(request):
        if "modified_after" in request.query_params and request.url.path.endswith("products"):
            world.web.place({mug: 3})

    world.web.before = order_after_the_orders_were_read
    await link.once()
    assert world.web.figure(mug) == 7


async def test_write_keeps_a_simultaneous_sale_and_is_not_repeated_after_a_lost_response(world):
    mug = await stocked(world, "MUG", 8)
    link = await world.confirmed()

    async def sell(request):
        if request.method == "POST":
            world.web.place({mug: 3})

    async def lose(request):
        if request.method == "POST":
            world.web.before = world.web.after = None
            raise httpx.ReadTimeout("lost")

    world.web.before, world.web.after = sell, lose
    async with world.running(link):
        await anyio.sleep(20)
    assert world.web.updates == [{"id": mug, "inventory_delta": -2}]
    assert world.web.figure(mug) == 5


async def test_two_links_book_once_and_come_to_rest(world):
    mug = await stocked(world, "MUG")

    async def delay(request):
        await anyio.sleep(0.3)

    world.web.before = delay
    async with world.running(await world.confirmed()), world.running(world.link()):
        world.web.place({mug: 3}, "completed")
        await world.till.ship({"MUG": 2})
        await anyio.sleep(90)
        world.web.updates.clear()
        await anyio.sleep(70)
    assert (await level_of(world, "MUG"), world.web.figure(mug)) == ((5, 0), 5)
    assert not world.web.updates


async def test_deleted_product_stops_no_other_and_its_successor_is_linked(world):
    mug, cup = await stocked(world, "MUG"), await stocked(world, "CUP")
    async with world.running(await world.confirmed()) as link:
        del world.web.products[mug]
        await world.till.ship({"MUG": 1, "CUP": 1})
        await anyio.sleep(2)
        assert (world.web.figure(cup), link.status.problem) == (9, "")
        successor = world.web.add_product("MUG", 50)
        await anyio.sleep(130)
        assert (world.web.figure(successor), link.status.left_out) == (9, {})


async def test_check_links_a_new_item_and_overwrites_an_edit_in_the_web_shop(world):
    mug = await stocked(world, "MUG")
    cup = world.web.add_product("CUP", 4)
    async with world.running(await world.confirmed()) as link:
        assert list(link.status.left_out) == ["unknown_item"]
        await world.till.put_item("CUP")
        world.web.edit_product(mug, stock=99)
        await anyio.sleep(60)
        assert (world.web.figure(mug), world.web.figure(cup), link.status.left_out) == (10, 0, {})


async def test_sale_compares_only_its_own_products(world, monkeypatch):
    mug, *_ = [await stocked(world, f"MUG{number}") for number in range(30)]
    async with world.running(await world.confirmed()):
        compared = set()
        listing = Products._listing
        monkeypatch.setattr(
            Products, "_listing", lambda self, key: compared.add(key) or listing(self, key)
        )
        await world.till.ship({"MUG0": 1})
        await anyio.sleep(60)
    assert (compared, world.web.figure(mug)) == ({mug}, 9)


# --- outages ------------------------------------------------------------------------------------


async def test_link_backs_off_and_honors_retry_after(world):
    mug = await stocked(world, "MUG")
    link = await world.confirmed()
    times = []

    async def refuse(request):
        times.append(round(anyio.current_time()))
        return Response(None, 429, {"retry-after": "200"} if len(times) == 3 else {})

    world.web.before = refuse
    async with world.running(link):
        await world.till.ship({"MUG": 1})
        await anyio.sleep(260)
        assert [time - times[0] for time in times] == pytest.approx([0, 5, 15, 215, 255], abs=1)
        assert "429" in world.link().status.problem
        assert kinds_of_trouble(world) == []
        assert kinds_of_trouble(world, minutes_later=6) == ["stopped"]
        with pytest.raises(ShopError):
            await world.link().once()
        world.web.before = None
        await anyio.sleep(70)
        assert (world.web.figure(mug), link.status.problem) == (9, "")


async def test_link_survives_the_cluster_and_a_damaged_file(world):
    mug = await stocked(world, "MUG")
    async with world.running(await world.confirmed()) as link:
        await world.cluster.crash(world.cluster.servers[0])
        world.web.place({mug: 3})
        await anyio.sleep(60)
        assert link.status.problem
        saved = link.files.path.read_bytes()
        link.files.path.write_text("{")
        await world.cluster.start(*world.cluster.servers)
        await anyio.sleep(70)
        assert kinds_of_trouble(world) == ["stopped"]
        link.files.path.write_bytes(saved)
        await anyio.sleep(70)
        assert (await level_of(world, "MUG"), link.status.problem) == ((10, 3), "")


async def test_troubles_ignore_the_links_of_other_clusters(world):
    await world.confirmed()
    assert troubles("warehouse", 1, [world.folder, world.folder / "missing"]) == []


@pytest.mark.slow
async def test_state_does_not_load_httpx():
    program = "import sys, distinv.woocommerce.state; sys.exit('httpx' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], check=True)
