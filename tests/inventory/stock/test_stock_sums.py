"""Sums over an item's locations: they read few levels, and agree with reading all of them."""

import random

import pytest
from support.inventory.history_kit import History
from support.inventory.till_log import TillLog, kinds_in

from distinv import calls
from distinv.api import query_builders as queries
from distinv.errors import StoreDamaged
from distinv.inventory.database.table import Table
from distinv.inventory.protocol.commands import Kind

SKUS = "ABCDE"
SHOPS = [f"shop-{number:02}" for number in range(30)]


@pytest.fixture
def chain(tmp_path):
    """30 shops with 10 units of each item, a kiosk with the only 5 of K, and an empty cache."""
    with TillLog(tmp_path / "chain.db") as log:
        skus = [*SKUS, "K"]
        setup = [*map(calls.put_location, [*SHOPS, "kiosk"]), *map(calls.put_item, skus)]
        setup += [calls.receive(dict.fromkeys(SKUS, 10), location=shop) for shop in SHOPS]
        setup += [calls.receive({"K": 5}, location="kiosk")]
        setup += [calls.set_reorder_point(sku, 3) for sku in skus]
        log.run(calls.execute(setup))
        log.reopen()
        yield log


@pytest.fixture
def level_reads(chain, monkeypatch):
    """The lookups and row checks in the table of levels."""
    reads = []

    def counting(method):
        def counted(table, *arguments):
            if table.name == "levels":
                reads.append(arguments)
            return method(table, *arguments)

        return counted

    for name in ("get", "checked"):
        monkeypatch.setattr(Table, name, counting(getattr(Table, name)))
    checksums_of = Table._checksums_of

    def counted_batch(table, columns):
        if table.name == "levels":
            reads.extend(zip(*columns))
        return checksums_of(table, columns)

    monkeypatch.setattr(Table, "_checksums_of", counted_batch)
    return reads


@pytest.mark.slow
@pytest.mark.parametrize(
    ("call", "most"),
    [
        (calls.put_location("kiosk", sellable=False), 3),
        (calls.put_location("shop-07", sellable=False), 6),
        (calls.receive(dict.fromkeys(SKUS, 1), location="shop-07"), 5),
        (calls.transfer(dict.fromkeys(SKUS, 1), "shop-07", "shop-08"), 15),
        (calls.ship(dict.fromkeys(SKUS, 1), location="shop-07"), 10),
        (calls.purchase({"K": 1}, locations=[*SHOPS, "kiosk"]), 6),
        (calls.set_reorder_point("A", 500), 30),
    ],
)
def test_command_reads_only_the_levels_that_it_needs(chain, level_reads, call, most):
    chain.run(call)
    assert len(level_reads) <= most


def test_available_reads_only_the_levels_of_its_item_and_only_once(chain, level_reads):
    for _ in range(2):
        assert chain.read(queries.available("K")) == 5
        assert len(level_reads) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    "damage",
    [
        "DELETE FROM levels",
        "UPDATE levels SET on_hand = 0",
        "UPDATE levels SET reserved = 5",
        "UPDATE levels SET location = 'shop-00'",
        "DELETE FROM items",
        "DELETE FROM thresholds",
        "UPDATE thresholds SET signals = 3",
    ],
)
def test_damage_does_not_hide_an_item_of_a_closed_location(chain, damage):
    chain.reopen(f"{damage} WHERE sku = 'K'")
    with pytest.raises(StoreDamaged):
        chain.run(calls.put_location("kiosk", sellable=False))


@pytest.mark.slow
def test_damaged_level_does_not_make_up_for_a_closed_location(chain):
    chain.run(calls.receive({"K": 1}, location="shop-00"))
    chain.reopen("UPDATE levels SET on_hand = 99 WHERE sku = 'K' AND location = 'shop-00'")
    with pytest.raises(StoreDamaged):
        chain.run(calls.put_location("kiosk", sellable=False))


@pytest.mark.slow
def test_closing_reads_no_levels_if_cached_ones_exceed_the_reorder_points(chain, level_reads):
    chain.run(calls.receive(dict.fromkeys([*SKUS, "K"], 4), location="shop-01"))
    chain.read(queries.list_levels())  # This writes the delivery, which reads levels too.
    level_reads.clear()
    chain.run(calls.put_location("shop-07", sellable=False))
    assert not level_reads


@pytest.mark.slow
def test_reopening_reads_only_the_levels_of_low_items(chain, level_reads):
    chain.run(calls.put_location("shop-07", sellable=False))
    level_reads.clear()
    chain.run(calls.put_location("shop-07", sellable=True))
    assert not level_reads


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sellable", "damage"),
    [
        (False, "DELETE FROM thresholds WHERE sku = 'C'"),
        (False, "DELETE FROM levels WHERE sku = 'C' AND location = 'shop-07'"),
        (False, "UPDATE levels SET on_hand = 999 WHERE sku = 'C'"),
        (True, "DELETE FROM low_items"),
        (True, "DELETE FROM levels WHERE sku = 'C' AND location = 'shop-07'"),
    ],
)
def test_damage_does_not_hide_a_signal_of_a_shop_with_most_items(chain, sellable, damage):
    chain.run(calls.set_reorder_point("C", 295))
    chain.run(calls.put_location("shop-07", sellable=not sellable))
    chain.reopen(damage)
    with pytest.raises(StoreDamaged):
        chain.run(calls.put_location("shop-07", sellable=sellable))


@pytest.mark.slow
def test_uncounted_reads_only_the_stock_of_its_location(chain, level_reads, monkeypatch):
    monkeypatch.setattr("distinv.inventory.state.stocked_levels.STEP_ITEMS", 2)
    chain.run(calls.open_count(location="shop-07"))
    assert [level.sku for level in chain.read(queries.list_uncounted(1))] == list(SKUS)
    assert len(level_reads) == len(SKUS)


@pytest.mark.slow
@pytest.mark.parametrize("damage", ["DELETE FROM levels", "UPDATE levels SET on_hand = 0"])
def test_damage_does_not_hide_an_uncounted_level(chain, damage):
    chain.run(calls.open_count(location="kiosk"))
    chain.reopen(f"{damage} WHERE sku = 'K'")
    with pytest.raises(StoreDamaged):
        chain.read(queries.list_uncounted(1))


def test_closing_and_emptying_a_location_in_one_command_raises_its_signals(chain):
    closing = calls.put_location("kiosk", sellable=False)
    chain.run(calls.execute([closing, calls.set_on_hand("K", 0, location="kiosk", force=True)]))
    assert kinds_in(chain.history()[-1])[-2:] == [Kind.LOW_STOCK, Kind.OUT_OF_STOCK]


def random_call(rng):
    sku = rng.choice(SKUS)
    shop, other = rng.sample(SHOPS[:6], 2)
    lines = {sku: rng.randint(1, 4)}
    choices = [
        calls.receive(lines, location=shop),
        calls.receive(lines, location=other),
        calls.purchase(lines, locations=rng.sample(SHOPS[:6], 6), split=True),
        calls.set_on_hand(sku, 0, location=shop, force=True),
        calls.transfer(lines, shop, other),
        calls.reserve(lines, location=shop, ttl=1),
        calls.put_location(shop, sellable=True),
        calls.put_location(shop, sellable=False),
        calls.set_reorder_point(sku, rng.choice([None, 0, 2, 5, 9])),
        calls.execute([calls.delete_location(shop), calls.put_location(shop)]),
        calls.execute([calls.delete_item(sku), calls.put_item(sku)]),
    ]
    if rng.random() < 0.02:
        return calls.backorder(lines, location=shop)
    return rng.choice(choices)


def random_log(seed, **settings):
    """Run random commands, and compare `available` with the sum over all named locations."""
    rng = random.Random(seed)
    log = TillLog(**settings)
    log.run(calls.execute([*map(calls.put_location, SHOPS[:6]), *map(calls.put_item, SKUS)]))
    for _ in range(200):
        log.now_us += 50_000
        command = calls.execute([random_call(rng) for _ in range(rng.randint(1, 4))])
        log.append(log.numbered(command))
        sku = rng.choice(SKUS)
        total = log.read(queries.available(sku))
        assert total == log.read(queries.available(sku, locations=SHOPS[:6]))
    return log


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_signals_equal_those_of_protocol_4_whatever_is_cached(monkeypatch, seed):
    monkeypatch.setattr("distinv.inventory.state.crossings.CROSSED_AT_ONCE", 2)
    # Protocol 10 adds a signal, so only the earlier ones have the same history.
    assert random_log(seed, protocol=9).history() == random_log(seed, protocol=4).history()
    expected = random_log(seed).history()
    assert random_log(seed, levels_cached=8).history() == expected
    # Always take the shortcuts for large locations.
    monkeypatch.setattr(Table, "seems_longer_than", lambda table, rows: False)
    assert random_log(seed).history() == expected


def test_back_in_stock_reports_the_total_although_one_location_settles_the_signal() -> None:
    shop = History(5)
    shop.run(calls.set_reorder_point("CUP", reorder_point=1))
    shop.run(calls.put_location("attic", sellable=True))  # This discards the cached sum.
    seq = shop.run(calls.receive({"CUP": 5}), calls.receive({"CUP": 7}, location="back"))
    signal = shop.record(seq).effects[-1]
    assert signal.subject.available == 12
