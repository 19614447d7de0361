"""A reservation's memo lasts as long as its row, and stays within the limits for reservations."""

import msgspec
import pytest
from support.inventory.till_log import TillLog

from distinv import InvalidRequest, InventoryStore, Line, PartitionedClient, calls
from distinv.api import paging
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.memos import list_with_memos, set_memo
from distinv.credentials import make_claims
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.snapshot import install_snapshot, verify_snapshot
from distinv.inventory.protocol.commands import MEMO_BYTES, Command
from distinv.inventory.protocol.rules import LIMITS
from distinv.inventory.state.horizon import NEVER
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.verification import verify
from distinv.testing import MemoryCluster

ORDER = calls.reserve({"MUG": 2}, commit=True, reference="order")
LARGEST = bytes(MEMO_BYTES)


@pytest.fixture
def log(tmp_path):
    with TillLog(tmp_path / "store", keys_kept_us=0) as log:
        log.stock(MUG=10, VASE=0)
        yield log
        assert log.machine.problems() == []


def with_memo(call, memo=b"memo", **options):
    return calls.execute([call, set_memo(None, memo)], **options)


def memos(log, **filters):
    return {row.id: row.memo for row in log.read(list_with_memos(**filters))}


def remove_history(log):
    log.wait(1)
    log.archive()
    while log.machine.horizon.due_us != NEVER:
        log.wait(1_000_000)


def test_set_memo_is_an_amendment_that_changes_only_the_version():
    with InventoryStore() as store:
        store.execute([calls.put_item("MUG"), calls.receive({"MUG": 2}), ORDER])
        level = store.level("MUG")
        receipt = store.execute([set_memo(1, b"memo")])
        change = next(store.watch(after=receipt.seq - 1))
        assert (change.kind, change.lines, change.subject.version) == ("amend", (), receipt.seq)
        assert store.level("MUG") == level


@pytest.mark.slow
@pytest.mark.parametrize("end", [calls.fulfill, calls.release])
def test_memo_survives_every_change_and_a_restart(log, end):
    log.run(with_memo(calls.backorder({"MUG": 2})))
    parts = calls.fulfill(1, {"MUG": 1}), calls.release(1, {"MUG": 1})
    for call in (calls.amend(1, {"MUG": 4}), calls.commit(1), *parts, end(1)):
        log.run(call)
        log.reopen(keys_kept_us=0)
        assert memos(log) == {1: b"memo"}


def test_only_committed_and_waiting_reservations_accept_a_memo(log):
    assert log.rejection(set_memo(1, b"memo")).code == "unknown_reservation"
    log.run(calls.reserve({"MUG": 1}))
    assert log.rejection(set_memo(1, b"memo")).reason == "memo_while_held"
    assert log.rejection(with_memo(calls.fulfill(1))).code == "reservation_closed"
    log.run(with_memo(calls.commit(1)))


def test_memo_without_an_id_needs_a_change_of_the_newest_reservation(log):
    assert log.rejection(set_memo(None, b"memo")).reason == "memo_without_reservation"
    log.run(calls.execute([ORDER, ORDER]))
    for call in (calls.receive({"MUG": 1}), calls.amend(1, {"MUG": 1})):
        assert log.rejection(with_memo(call)).reason == "memo_without_reservation"
    log.run(with_memo(calls.amend(2, {"MUG": 1})))
    assert memos(log) == {1: b"", 2: b"memo"}


@pytest.mark.slow
def test_sale_that_set_a_memo_can_be_returned(log):
    sale = log.run(calls.execute([with_memo(ORDER), calls.fulfill(1)]))
    (level,) = log.run(calls.reverse(sale.seq, {"MUG": 1}, location="main")).levels
    assert level.on_hand == 9


@pytest.mark.parametrize(("number", "memo"), [(1, LARGEST + b"x"), (1, "text"), (0, b"")], ids=type)
def test_set_memo_validates_its_arguments(number, memo):
    with pytest.raises(InvalidRequest):
        set_memo(number, memo)


@pytest.mark.slow
def test_row_without_a_memo_keeps_its_released_fields(log):
    (applied,) = log.append(log.numbered(ORDER))
    row = [1, 1, 2, [["MUG", "main", 2]], 0, log.machine.time_us, "order", "till", 2, [], None]
    released = msgspec.msgpack.encode(row)
    assert released in applied.result
    assert released in log.history()[-1].body
    assert released in log.machine.query(list_with_memos().encode())
    remove_history(log)
    assert released in [body for _, _, body in log.machine._database.opening.scan()]


@pytest.mark.slow
def test_memo_of_an_open_reservation_outlives_the_archive_and_a_snapshot(log, tmp_path):
    log.run(calls.execute([with_memo(ORDER), with_memo(ORDER), calls.fulfill(1)]))
    remove_history(log)
    assert memos(log, reference="order") == {2: b"memo"}
    log.set_voters()
    snapshot = log.machine.snapshot_writer(tmp_path / "snapshot")()
    (tmp_path / "incoming").write_bytes(snapshot.read(0, snapshot.size_bytes))
    verify_snapshot(tmp_path / "incoming", snapshot.head)
    install_snapshot(tmp_path / "incoming", tmp_path / "copy")
    log.machine.close()
    log.machine = StateMachine(str(tmp_path / "copy"))
    assert memos(log, reference="order") == {2: b"memo"}


@pytest.mark.slow
@pytest.mark.parametrize(("until", "expected"), [(None, b"later"), (2, b"memo")])
def test_restore_gives_the_memo_of_its_time(tmp_path, until, expected):
    with InventoryStore(tmp_path / "store") as store:
        store.execute([calls.put_item("MUG"), calls.receive({"MUG": 2}), with_memo(ORDER)])
        store.execute([set_memo(1, b"later")])
        store.backup(tmp_path / "backup")
    info = restore(tmp_path / "backup", tmp_path / "node", cluster_name="shop", until=until)
    assert verify(tmp_path / "node").problems == ()
    with InventoryStore(info.path) as store:
        (row,) = run_now(backend_of(store).query(list_with_memos()))
    assert row.memo == expected


@pytest.mark.slow
def test_memos_count_towards_the_limit_of_open_reservations(log):
    log.configure(reservations_max=4)
    full = with_memo(ORDER, bytes(3 * 256))
    assert log.rejection(calls.execute([full, ORDER])).reason == "reservations_full"
    log.run(full)
    log.reopen(reservations_max=4)
    assert log.rejection(set_memo(1, bytes(4 * 256))).reason == "reservations_full"
    log.run(set_memo(1, b""))
    log.run(with_memo(ORDER, bytes(2 * 256)))
    log.run(calls.execute([calls.release(1), calls.release(2), full]))


def test_memo_leaves_room_to_end_its_reservation(log):
    log.configure(effects_bytes=2 * MEMO_BYTES)
    log.run(calls.backorder({"MUG": 1}))
    assert log.rejection(set_memo(1, LARGEST)).reason == "too_much_work"
    log.run(set_memo(1, LARGEST[15:]))
    assert log.rejection(calls.amend(1, {"MUG": 1, "VASE": 1})).reason == "too_much_work"
    log.run(calls.fulfill(1, {"MUG": 1}))


@pytest.mark.slow
def test_signals_and_pages_with_large_memos_fit_into_messages(log):
    count = LIMITS.message_bytes // MEMO_BYTES + 1
    for _ in range(count):
        log.run(with_memo(calls.backorder({"VASE": 1}), LARGEST))
    log.run(calls.receive({"VASE": count}))
    page = log.read(list_with_memos(limit=1_000))
    assert len(page) == page.next == LIMITS.page_bytes // MEMO_BYTES
    sizes = [len(body) for *_, body in log.machine._database.expiries.scan()]
    assert max(sizes) < LIMITS.effects_bytes < sum(sizes)


def test_memo_needs_the_right_to_sell_at_every_location_of_its_reservation(log):
    def denial(call, right="sell"):
        claims = make_claims("till", right, locations=["main"])
        return log.machine.check_command_access(Command(call.operations), claims)

    log.run(calls.execute([ORDER, calls.put_location("back")]))
    log.run(calls.backorder([Line("MUG", 2, "main"), Line("MUG", 2, "back")]))
    own_part = calls.release(2, [Line("MUG", 1, "main")])
    assert denial(set_memo(1, b"memo")) == ""
    assert denial(calls.execute([own_part, with_memo(ORDER)])) == ""
    assert "'sell' right" in denial(set_memo(1, b"memo"), "read")
    assert "does not exist yet" in denial(set_memo(3, b"memo"))
    assert "not at back" in denial(set_memo(2, b"memo"))
    assert "not at back" in denial(with_memo(own_part))
    assert "not at back" in denial(with_memo(calls.backorder({"MUG": 1}, location="back")))


@pytest.mark.slow
@pytest.mark.anyio
async def test_memo_follows_its_reservation_to_a_partition(monkeypatch):
    monkeypatch.setattr(paging, "PAGE_ROWS", 1)
    async with (
        MemoryCluster(1, name="shop-1") as first,
        MemoryCluster(1, name="shop-2") as second,
        PartitionedClient([first.client(), second.client()]) as client,
    ):
        expected = {}
        for sku in "ABC":
            await client.put_item(sku)
            receipt = await client.execute([with_memo(calls.backorder({sku: 1}), sku.encode())])
            expected[receipt.reservations[-1].id] = sku.encode()
        with pytest.raises(InvalidRequest, match="several partitions"):
            await client.execute([set_memo(number, b"") for number in expected])
        with pytest.raises(InvalidRequest, match="newest reservation"):
            await client.execute([set_memo(None, b"")])
        expected[max(expected)] = b"later"
        await client.execute([set_memo(max(expected), b"later")])
        rows = paging.rows(backend_of(client), list_with_memos)
        assert {row.id: row.memo async for row in rows} == expected
