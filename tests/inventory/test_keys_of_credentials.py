"""A credential cannot replay the idempotency key of another, unless distinv has derived the key."""

from pathlib import Path
from typing import Any

import pytest
from support.inventory.till_log import TillLog

from distinv import IdempotencyKeyReused, calls, new_key
from distinv.api.calls import Call
from distinv.checkout.orders import Order
from distinv.credentials import make_claims
from distinv.files.booking.history.marks import note_of_import, undone_key
from distinv.files.booking.orders.books.ledger import order_key
from distinv.partitions.updates import share_key
from distinv.testing import MemoryCluster
from distinv.till.records import Trace
from distinv.wire.batch import CredentialCommand, SessionCommand
from distinv.wire.keyring import make_credential

TILL_1 = "till-1", CredentialCommand
TILL_2 = "till-2", CredentialCommand
OPERATOR = "operator", SessionCommand


def send(log: TillLog, sender: tuple[str, type[SessionCommand]], call: Call[Any]) -> Any:
    """Run a command in a new session."""
    name, kind = sender
    session = log.open(nonce=log.machine.position.index + 1, name=name)
    (applied,) = log.append(kind(session, 1, 0, call.encode()))
    return call.value(applied.result)


@pytest.mark.parametrize("key", ["1001", "receipt:1001", "order#1001", "checkout:1001"])
@pytest.mark.parametrize("limits", [{}, {"keys_max": 5}])
def test_second_credential_is_told_that_the_first_command_is_booked(
    key: str, limits: dict[str, Any], tmp_path: Path
) -> None:
    sale = calls.ship({"MUG": 1}, idempotency_key=key, note="cash")
    with TillLog(tmp_path / "store", **limits) as log:
        log.stock(MUG=5)
        first = send(log, TILL_1, sale)
        log.reopen()
        with pytest.raises(
            IdempotencyKeyReused, match=r"'till-1'.*first command is booked"
        ) as used:
            send(log, TILL_2, sale)
        assert used.value.original_seq == first.seq
        assert log.machine.problems() == []


@pytest.mark.parametrize("senders", [(TILL_1, TILL_1), (TILL_1, OPERATOR), (OPERATOR, TILL_1)])
def test_key_replays_unless_two_credentials_use_it(senders: Any) -> None:
    sale = calls.ship({"MUG": 1}, idempotency_key="1001")
    with TillLog() as log:
        log.stock(MUG=5)
        assert [send(log, sender, sale).replayed for sender in senders] == [False, True]


@pytest.mark.parametrize(
    "key",
    [
        Order("1001", {}).next_key,
        Trace().next_key("till-1/1001"),
        Trace().next_correction_key("till-1/1001"),
        order_key("1001"),
        undone_key("march"),
        share_key("1001"),
        "march:2a",
    ],
)
def test_key_that_distinv_derives_replays_for_any_credential(key: str) -> None:
    sale = calls.ship({"MUG": 1}, idempotency_key=key, note=note_of_import("march"))
    with TillLog() as log:
        log.stock(MUG=5)
        send(log, TILL_1, sale)
        assert send(log, TILL_2, sale).replayed


@pytest.mark.anyio
async def test_second_till_does_not_get_the_first_tills_receipt() -> None:
    key = new_key()
    async with (
        MemoryCluster(1, key=key) as shop,
        shop.client() as operator,
        shop.client(
            name="till-1", key=make_credential(key, make_claims("till-1", "till"))
        ) as first,
        shop.client(
            name="till-2", key=make_credential(key, make_claims("till-2", "till"))
        ) as second,
    ):
        await operator.put_item("MUG")
        await operator.receive({"MUG": 5})
        await first.ship({"MUG": 1}, idempotency_key="1001")
        with pytest.raises(IdempotencyKeyReused):
            await second.ship({"MUG": 1}, idempotency_key="1001")
        assert (await operator.ship({"MUG": 1}, idempotency_key="1001")).replayed


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("text", ["sku,quantity\nMUG,5\n", "sku,quantity,note\nMUG,5,pallet\n"])
async def test_import_replays_for_another_credential(text: str, tmp_path: Path) -> None:
    key = new_key()
    path = tmp_path / "delivery.csv"
    path.write_text(text)
    async with MemoryCluster(1, key=key) as shop, shop.client() as operator:
        await operator.put_item("MUG")
        for name, replayed in ("anna", 0), ("ben", 1):
            credential = make_credential(key, make_claims(name, "read,receive"))
            async with shop.client(name=name, key=credential) as clerk:
                report = await clerk.import_file(path, kind="receive")
            assert (report.replayed, report.errors) == (replayed, ())
        assert await operator.available("MUG") == 5
