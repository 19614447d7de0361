"""Kits have no stock, and their lines move their parts."""

from pathlib import Path
from typing import Any

import pytest
from support.checked_store import CheckedStore
from support.inventory.till_log import TillLog

from distinv import InventoryStore, calls
from distinv.api import query_builders as queries
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.kits import read_kits
from distinv.errors import (
    IdempotencyKeyReused,
    InsufficientStock,
    InvalidQuantity,
    InvalidRequest,
    ItemNotEmpty,
    Rejected,
    StoreDamaged,
    TooManyLines,
    UnknownItem,
)
from distinv.inventory.protocol.ownership import LAYOUT_SKU, title_of
from distinv.inventory.state import kit_index, reading
from distinv.testing.reference.model import ReferenceModel
from distinv.wire.batch import OlderClientCommand, OlderCredentialCommand
from distinv.wire.versions import Since

FIXED = "cannot get other contents.*new SKU"


@pytest.fixture
def shop(store: CheckedStore) -> CheckedStore:
    store.put_item("CAN")
    store.put_item("CUP")
    store.put_item("CASE", components={"CAN": 24})
    return store


# --- lines ------------------------------------------------------------------------------------


def test_kit_lines_move_the_parts(shop: CheckedStore) -> None:
    receipt = shop.receive({"CASE": 2, "CAN": 3})
    assert [(level.sku, level.on_hand) for level in receipt.levels] == [("CAN", 51)]
    assert shop.get_item("CASE").components == {"CAN": 24}
    assert shop.available("CASE") == 2
    assert shop.available("CASE", keep=4) == 1
    assert shop.sellable(["CASE", "CAN", "CUP"]) == {"CASE": 2, "CAN": 51, "CUP": 0}
    assert shop.level("CASE").on_hand == 0


def test_kit_and_its_part_cannot_take_the_same_units(shop: CheckedStore) -> None:
    shop.receive({"CASE": 1})
    with pytest.raises(InsufficientStock) as error:
        shop.ship({"CASE": 1, "CAN": 1})
    assert [(short.sku, short.requested) for short in error.value.shortages] == [("CAN", 25)]
    assert shop.available("CAN") == 24


def test_kit_is_reserved_fulfilled_and_returned_as_parts(shop: CheckedStore) -> None:
    shop.receive({"CASE": 3})
    order = shop.reserve({"CASE": 2}, commit=True)
    assert [(line.sku, line.quantity) for line in order.lines] == [("CAN", 48)]
    sale = shop.fulfill(order, {"CASE": 1})
    shop.reverse(sale.version, {"CASE": 1}, reason="returned")
    assert (shop.level("CAN").on_hand, shop.level("CAN").committed) == (72, 24)


def test_split_kit_takes_its_parts_from_several_locations(shop: CheckedStore) -> None:
    shop.put_location("back")
    shop.receive([("CAN", 12)], location="back")
    shop.receive({"CAN": 12})
    assert (shop.available("CASE"), shop.available("CASE", location="main")) == (1, 0)
    shop.ship({"CASE": 1}, locations=["main", "back"], split=True)
    assert shop.available("CAN") == 0


def test_counted_kits_add_up_with_loose_parts(shop: CheckedStore) -> None:
    count = shop.open_count()
    shop.record_count(count, {"CASE": 1, "CAN": 3})
    shop.record_count(count, {"CASE": 1}, add=True)
    shop.apply_count(count)
    assert shop.available("CAN") == 51


def test_retry_survives_a_change_of_a_kit(shop: CheckedStore) -> None:
    shop.receive({"CASE": 1}, idempotency_key="delivery")
    shop.put_item("CASE", components={"CAN": 12}, reason="correction")
    assert shop.receive({"CASE": 1}, idempotency_key="delivery").replayed
    assert shop.available("CAN") == 24


def test_stocked_cases_become_a_kit_in_one_command(shop: CheckedStore) -> None:
    shop.put_item("BOX")
    delivery = shop.receive({"BOX": 5})
    kit = calls.put_item("BOX", components={"CAN": 6})
    shop.execute([calls.adjust({"BOX": -5}), kit, calls.adjust({"BOX": 5})])
    assert shop.available("CAN") == 30
    with pytest.raises(Rejected, match="is a kit"):
        shop.reverse(delivery.seq)


def test_rejected_command_leaves_no_kit(shop: CheckedStore) -> None:
    changes = [calls.put_item("CASE", components={}), calls.put_item("SET", components={"CUP": 2})]
    with pytest.raises(InsufficientStock):
        shop.execute([*changes, calls.ship({"SET": 1})])
    shop.delete_item("CUP")
    assert shop.receive({"CASE": 1}).levels[0].sku == "CAN"


def test_kit_lines_are_validated_again_as_parts() -> None:
    with TillLog(lines_per_command=3) as log:
        log.stock(A=0, B=0)
        log.run(calls.put_item("SET", components={"A": 1, "B": 10**12}))
        assert type(log.rejection(calls.receive({"SET": 2}))) is InvalidQuantity
        assert type(log.rejection(calls.receive([("SET", 1), ("SET", 1)]))) is TooManyLines
        assert log.read(queries.available("A")) == 0


def test_older_client_cannot_book_a_kit_of_the_same_batch() -> None:
    sale = calls.ship({"CASE": 1}, happened=True)
    with TillLog() as log:
        log.stock(CAN=24, CASE=0)
        older = OlderClientCommand(log.open(nonce=2), 1, 0, sale.encode())
        _, applied = log.append(log.numbered(calls.put_item("CASE", components={"CAN": 24})), older)
        with pytest.raises(InvalidRequest, match=r"'CASE' is a kit.*Upgrade"):
            sale.value(applied.result)


def test_stored_commands_of_older_clients_with_credentials_keep_their_keys() -> None:
    sale = calls.ship({"CAN": 1}, idempotency_key="1001")
    with TillLog() as log:
        log.stock(CAN=24)
        sessions = log.open(nonce=2, name="till-1"), log.open(nonce=3, name="till-2")
        first, second = log.append(
            *[OlderCredentialCommand(session, 1, 0, sale.encode()) for session in sessions]
        )
        assert sale.value(first.result).levels[0].on_hand == 23
        with pytest.raises(IdempotencyKeyReused):
            sale.value(second.result)


def test_reference_model_refuses_a_kit_from_an_older_client() -> None:
    model = ReferenceModel()
    model.execute([("put_item", {"sku": "A"}), ("put_item", {"sku": "B", "components": {"A": 2}})])
    result = model.execute([("receive", {"lines": {"B": 1}})], knows_kits=False)
    assert result.code == "invalid_request"


# --- definitions ------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("call", "error", "message"),
    [
        (calls.put_item("SET", components={"LID": 1}), UnknownItem, "LID"),
        (calls.put_item("SET", components={"CASE": 1}), Rejected, "cannot contain the kit"),
        (calls.put_item("SET", scale=1, components={"CAN": 1}), Rejected, "decimals"),
        (calls.put_item("CASE", scale=1), Rejected, "decimals"),
        (calls.put_item("CAN", components={"CUP": 1}), Rejected, "is a part of 'CASE'"),
        (calls.put_item("CAN", unit="l"), Rejected, "is a part of 'CASE'"),
        (calls.delete_item("CAN"), Rejected, "is a part of 'CASE'"),
        (calls.set_on_hand("CASE", 1, force=True), Rejected, "is a kit"),
        (calls.set_reorder_point("CASE", 1), Rejected, "reorder point"),
    ],
)
def test_kit_refuses(shop: CheckedStore, call: Any, error: type[Exception], message: str) -> None:
    before = list(shop.iter_items())
    with pytest.raises(error, match=message):
        shop.execute([call])
    assert list(shop.iter_items()) == before


@pytest.mark.parametrize(
    ("call", "error"),
    [
        (calls.receive({"CUP": 1}), ItemNotEmpty),
        (calls.backorder({"CUP": 1}), ItemNotEmpty),
        (calls.ship({"CUP": 1}, happened=True), ItemNotEmpty),
        (calls.set_reorder_point("CUP", 1), Rejected),
        (calls.put_item(LAYOUT_SKU, name=title_of(1, 1)), Rejected),
    ],
)
def test_item_cannot_become_a_kit_after(shop: CheckedStore, call: Any, error: Any) -> None:
    shop.execute([call])
    with pytest.raises(error):
        shop.put_item("CUP", components={"CAN": 1})


def test_former_partition_can_have_kits(shop: CheckedStore) -> None:
    shop.put_item(LAYOUT_SKU, name=title_of(1, 2), discontinued=True)
    assert shop.put_item("CUP", components={"CAN": 1}).components == {"CAN": 1}


@pytest.mark.parametrize(
    "components",
    [{"SET": 1}, {"A": 0}, {"A": 1.5}, {1: 1, "A": 1}, ["A"], {f"P{n}": 1 for n in range(101)}],
)
def test_malformed_components_are_refused(components: Any) -> None:
    with pytest.raises(InvalidRequest):
        calls.put_item("SET", components=components)


def test_stocktake_cannot_apply_the_old_line_of_a_kit(shop: CheckedStore) -> None:
    count = shop.open_count()
    shop.record_count(count, {"CUP": 2})
    shop.put_item("CUP", components={"CAN": 1})
    with pytest.raises(Rejected, match="is a kit"):
        shop.apply_count(count)


def test_kit_becomes_an_ordinary_item_again(shop: CheckedStore) -> None:
    shop.receive({"CASE": 1})
    assert shop.put_item("CASE", components={}).components == {}
    shop.receive({"CASE": 1})
    assert (shop.available("CASE"), shop.available("CAN")) == (1, 24)


# --- other parts ------------------------------------------------------------------------------

DETOURS: dict[str, list[calls.Call[Any]]] = {
    "none": [],
    "renaming": [calls.put_item("CASE", name="Case")],
    "another quantity": [calls.put_item("CASE", components={"CAN": 12}, reason="correction")],
    "emptying": [calls.put_item("CASE", components={})],
    "deleting": [calls.delete_item("CASE")],
    "emptying and deleting": [calls.put_item("CASE", components={}), calls.delete_item("CASE")],
    "deleting twice": [
        calls.delete_item("CASE"),
        calls.put_item("CASE"),
        calls.delete_item("CASE"),
    ],
    "restoring": [calls.delete_item("CASE"), calls.put_item("CASE", components={"CAN": 24})],
}
SWAP = calls.put_item("CASE", components={"CUP": 24})


@pytest.mark.parametrize("detour", DETOURS)
def test_kit_changes_only_by_a_correction_once_a_part_has_moved(detour: str) -> None:
    resizing = calls.put_item("CASE", components={"CAN": 6})
    with TillLog() as log:
        log.stock(CAN=30, CUP=1)
        log.run(calls.put_item("CASE", components={"CAN": 24}))
        log.run(calls.ship({"CAN": 1, "CUP": 1}))
        assert log.rejection(calls.execute([*DETOURS[detour], SWAP])).reason == "kit_is_fixed"
        for call in DETOURS[detour]:
            log.run(call)
        assert log.rejection(SWAP).reason == "kit_is_fixed"
        assert log.rejection(resizing).reason == "kit_is_fixed"
        log.run(calls.put_item("CASE", components={"CUP": 24}, reason="Correction"))
        assert log.run(SWAP).components == {"CUP": 24}
        assert log.rejection(resizing).reason == "kit_is_fixed"
        assert log.machine.problems() == []


def test_refilling_an_emptied_kit_needs_the_reason(shop: CheckedStore) -> None:
    shop.receive({"CASE": 1})
    shop.put_item("CASE", components={})
    with pytest.raises(Rejected, match=FIXED):
        shop.put_item("CASE", components={"CAN": 24})
    assert shop.put_item("CASE", components={"CAN": 24}, reason="correction").components


def test_kit_of_protocol_10_is_fixed_after_the_upgrade() -> None:
    with TillLog(protocol=Since.KITS) as log:
        log.stock(CAN=0)
        log.run(calls.put_item("CASE", components={"CAN": 24}))
        log.run(calls.receive({"CASE": 1}))
        log.run(calls.put_item("CASE", components={"CAN": 12}))
        log.configure()
        resizing = calls.put_item("CASE", components={"CAN": 24})
        assert log.rejection(resizing).reason == "kit_is_fixed"


@pytest.mark.parametrize("detour", DETOURS)
def test_protocol_10_fixes_only_the_parts_of_a_kit(detour: str, tmp_path: Path) -> None:
    with TillLog(tmp_path / "store", protocol=Since.KITS) as log:
        log.stock(CAN=30, CUP=0)
        log.run(calls.put_item("CASE", components={"CAN": 24}))
        log.run(calls.ship({"CAN": 1}))
        assert log.rejection(calls.execute([*DETOURS[detour], SWAP])).reason == "parts_are_fixed"
        for call in DETOURS[detour]:
            log.run(call)
        assert log.rejection(SWAP).reason == "parts_are_fixed"
        log.reopen()
        assert log.rejection(SWAP).reason == "parts_are_fixed"
        assert log.run(calls.put_item("CASE", components={"CAN": 6})).components == {"CAN": 6}
        assert log.machine.problems() == []


@pytest.mark.parametrize("detour", DETOURS)
def test_kit_may_get_other_parts_until_one_moves(detour: str, store: CheckedStore) -> None:
    store.execute([calls.put_item("CAN"), calls.put_item("CUP"), calls.receive({"CAN": 30})])
    store.put_item("CASE", components={"CAN": 24})
    store.reserve({"CASE": 1})
    store.receive({"CUP": 1})
    store.execute([*DETOURS[detour], SWAP])
    assert store.get_item("CASE").components == {"CUP": 24}


@pytest.mark.parametrize("detour", ["emptying", "deleting"])
def test_parts_that_move_after_their_kit_has_ended_fix_nothing(
    detour: str, shop: CheckedStore
) -> None:
    shop.execute(DETOURS[detour])
    shop.receive({"CAN": 1})
    assert shop.put_item("CASE", components={"CUP": 24}).components == {"CUP": 24}


def test_movement_in_the_command_that_defines_a_kit_fixes_its_parts(shop: CheckedStore) -> None:
    shop.execute([calls.put_item("BOX", components={"CAN": 6}), calls.receive({"BOX": 1})])
    with pytest.raises(Rejected, match=FIXED):
        shop.put_item("BOX", components={"CUP": 6})


def test_kit_cannot_gain_a_part_after_a_movement_at_a_deleted_location(shop: CheckedStore) -> None:
    shop.put_location("van")
    shop.receive({"CASE": 1}, location="van")
    shop.ship({"CASE": 1}, location="van")
    shop.delete_location("van")
    with pytest.raises(Rejected, match=FIXED):
        shop.put_item("CASE", components={"CAN": 24, "CUP": 1})


def test_archive_frees_only_the_sku_of_a_deleted_kit() -> None:
    with TillLog(keys_kept_us=0) as log:
        log.stock(CAN=0, CUP=0)
        for sku in "CASE", "EMPTIED", "DELETED":
            log.run(calls.put_item(sku, components={"CAN": 24}))
        log.run(calls.receive({"CAN": 1}))
        log.run(calls.put_item("EMPTIED", components={}))
        log.run(calls.delete_item("DELETED"))
        log.archive()
        for sku in "CASE", "EMPTIED":
            swap = calls.put_item(sku, components={"CUP": 1})
            assert log.rejection(swap).reason == "kit_is_fixed"
        log.run(calls.put_item("DELETED", components={"CUP": 1}))
        assert log.machine.problems() == []


def test_many_deleted_kits_are_created_again_in_one_command(shop: CheckedStore) -> None:
    skus = [f"KIT-{number}" for number in range(500)]
    kits = [calls.put_item(sku, components={"CAN": 2}) for sku in skus]
    shop.execute([*kits, calls.receive({"CAN": 2})])
    shop.execute(map(calls.delete_item, skus))
    shop.execute(kits)
    assert shop.available(skus[-1]) == 1


# --- reading and storing ----------------------------------------------------------------------


def test_read_kits_splits_a_result_that_is_too_large() -> None:
    parts = {f"{number:0128}": 1 for number in range(100)}
    skus = [f"KIT-{number}" for number in range(400)]
    with InventoryStore() as store:
        store.execute(map(calls.put_item, parts))
        for sku in skus:
            store.put_item(sku, components=parts)
        with pytest.raises(TooManyLines, match="fewer SKUs"):
            run_now(backend_of(store).query(queries.unknown(skus)))
        kits = run_now(read_kits(backend_of(store), [*skus, "", "UNKNOWN", *parts]))
    assert kits == dict.fromkeys(skus, tuple(parts.items()))


def test_sellable_bounds_the_parts_of_kits(
    shop: CheckedStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reading, "LEVELS_MAX", 1)
    with pytest.raises(TooManyLines, match="fewer SKUs"):
        shop.sellable(["CASE", "CUP"])


def test_store_with_a_damaged_kit_still_sells_the_other_kits(tmp_path: Path) -> None:
    with TillLog(tmp_path / "store") as log:
        log.stock(CAN=30, CUP=0)
        for sku in "CASE", "TORN":
            log.run(calls.put_item(sku, components={"CAN": 24}))
        log.reopen("UPDATE items SET name = 'x' WHERE sku = 'TORN'")
        assert log.run(calls.ship({"CASE": 1, "CAN": 1})).levels[0].on_hand == 5
        with pytest.raises(StoreDamaged):  # The damaged kit may contain it.
            log.run(calls.delete_item("CUP"))


def test_kit_index_raises_an_error_that_is_no_damage(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(database: object) -> None:
        raise MemoryError

    monkeypatch.setattr(kit_index, "stored_kits", fail)
    with pytest.raises(MemoryError):
        TillLog()
