"""Rights and location restrictions of credentials, and revocation of their names."""

from pathlib import Path
from typing import Any

import pytest
from support.inventory.inventory_kit import BALLOT, START_US, Log

from distinv.api import calls, query_builders
from distinv.api.calls import Call
from distinv.credentials import RIGHTS, make_claims
from distinv.entry import EntryKind, make_entry
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.commands import (
    OPERATION_SINCE,
    decode_command_untrusted,
    session_key,
)
from distinv.model import Line
from distinv.wire.batch import ClusterSettings, OpenCommand, Revocation, Revoked, SessionCommand


def machine() -> StateMachine:
    """Return a machine with two shops, each with two mugs reserved and an open stocktake."""
    log = Log()
    session = log.open()
    setting_up: list[Call[Any]] = [calls.put_item("MUG")]
    for location in ("shop-1", "shop-2"):
        setting_up += [
            calls.put_location(location),
            calls.receive({"MUG": 9}, location=location),
            calls.reserve({"MUG": 2}, location=location, ttl=60),
            calls.open_count(location=location),
        ]
    for number, call in enumerate(setting_up, 1):
        log.send(session, number, call)
    return log.machine


NEEDS: list[tuple[str, Call[Any]]] = [
    ("sell", calls.ship({"MUG": 1}, location="shop-1")),
    ("sell", calls.reserve({"MUG": 1}, location="shop-1", ttl=9)),
    ("sell", calls.fulfill(1)),
    ("sell", calls.release(1)),
    ("receive", calls.receive({"MUG": 1}, location="shop-1")),
    ("count", calls.adjust({"MUG": -1}, location="shop-1")),
    ("count", calls.set_on_hand("MUG", 5, location="shop-1", force=True)),
    ("count", calls.record_count(1, {"MUG": 3})),
    ("count", calls.apply_count(1)),
    ("count", calls.reverse(3)),
    ("catalogue", calls.put_item("CUP")),
    ("catalogue", calls.set_reorder_point("MUG", reorder_point=3)),
]
ELSEWHERE: list[Call[Any]] = [
    calls.ship({"MUG": 1}, location="shop-2"),
    calls.ship([Line("MUG", 1), Line("MUG", 1, "shop-2")], location="shop-1"),
    calls.transfer({"MUG": 1}, source="shop-1", destination="shop-2"),
    calls.transfer({"MUG": 1}, source="shop-2", destination="shop-1"),
    calls.fulfill(2),
    calls.fulfill(99),
    calls.apply_count(2),
    calls.apply_count(99),
    calls.reverse(7),
    calls.reverse(99),
    calls.set_on_hand("MUG", 5, location="shop-2", force=True),
]


def test_every_operation_requires_a_permission() -> None:
    assert {each.right for each in OPERATION_SINCE} == RIGHTS.keys() - {"read"}


@pytest.mark.parametrize(("right", "call"), NEEDS)
def test_command_requires_the_matching_permission(right: str, call: Call[Any]) -> None:
    shop, command = machine(), call.encode()
    assert (
        shop.check_command_access(decode_command_untrusted(command), make_claims("till-7", right))
        == ""
    )
    others = [each for each in RIGHTS if each != right]
    denial = shop.check_command_access(
        decode_command_untrusted(command), make_claims("till-7", others)
    )
    assert f"till-7 may not do this: it needs the {right!r} right" in denial
    if right != "catalogue":
        assert (
            shop.check_command_access(
                decode_command_untrusted(command),
                make_claims("till-7", right, locations=["shop-1"]),
            )
            == ""
        )


@pytest.mark.parametrize("call", ELSEWHERE)
def test_stock_change_at_another_location_is_denied(call: Call[Any]) -> None:
    """This includes locations implied by an id or seq, even one that has not been issued yet."""
    shop = machine()
    rights = ["sell", "receive", "count"]
    assert (
        shop.check_command_access(
            decode_command_untrusted(call.encode()), make_claims("boss", rights)
        )
        == ""
    )
    denial = shop.check_command_access(
        decode_command_untrusted(call.encode()), make_claims("till-7", rights, locations=["shop-1"])
    )
    assert denial.startswith("till-7 may change stock only at shop-1, ")


def test_read_permission_is_needed_except_to_look_up_own_commands() -> None:
    shop, seller, reader = machine(), make_claims("a", "sell"), make_claims("b", "read")
    query = query_builders.get_item("MUG").encode()
    assert "needs the 'read' right" in shop.check_query_access(query, seller)
    assert shop.check_query_access(query, reader) == ""
    assert shop.check_query_access(query_builders.resolve("my-key").encode(), seller) == ""
    (session,) = shop._sessions._sessions
    theirs = query_builders.resolve(session_key(session, 1)).encode()
    assert "needs the 'read' right" in shop.check_query_access(theirs, seller)
    assert shop.check_query_access(theirs, make_claims("till", "sell")) == "", (
        "the session's owner may resolve it"
    )


def test_permission_check_ignores_malformed_queries() -> None:
    shop, seller = machine(), make_claims("a", "sell")
    assert shop.check_query_access(b"nonsense", seller) == ""


def test_reversing_a_rejected_command_passes_the_location_check() -> None:
    """The reversal should fail because nothing was accepted, not because of a location."""
    log = Log(machine())
    log.entries = [make_entry(log.machine.position, BALLOT, START_US, EntryKind.NOOP, b"")]
    log.machine.apply(log.entries[0])
    session = log.open(9, "till-7")
    log.send(session, 1, calls.ship({"MUG": 999}, location="shop-1"))
    counter = make_claims("till-7", "count", locations=["shop-1"])
    assert (
        log.machine.check_command_access(
            decode_command_untrusted(calls.reverse(log.machine.seq).encode()), counter
        )
        == ""
    )


# --- revoked names ----------------------------------------------------------------------------


def test_revocation_closes_the_sessions_of_the_revoked_credential() -> None:
    log = Log()
    till, other = log.open(1, "till-7"), log.open(2, "till-8")
    log.append(ClusterSettings(2))
    revoke = Revocation("till-7", True, "boss")
    command = SessionCommand(till, 1, 1, calls.put_item("MUG").encode())
    results = log.append(revoke, command)
    assert [each.kind for each in results] == ["expired"], (
        "the revocation also affects later commands in its entry"
    )
    assert log.machine.revoked == {"till-7": Revoked(START_US, "boss")}
    assert log.send(other, 1, calls.put_item("MUG")).kind == "result"
    log.append(revoke, Revocation("nobody", False, ""))
    assert list(log.machine.revoked) == ["till-7"]
    log.append(Revocation("till-7", False, ""))
    assert log.machine.revoked == {}
    assert log.machine.problems() == []


def test_revocation_survives_a_restart(tmp_path: Path) -> None:
    path = str(tmp_path / "store.sqlite3")
    log = Log(StateMachine(path))
    log.append(ClusterSettings(2), Revocation("till-7", True, "boss"))
    digest = log.machine.state_digest()
    log.machine.close()
    with_it, without = StateMachine(path), Log()
    assert list(with_it.revoked) == ["till-7"]
    assert with_it.state_digest() == digest
    without.append(ClusterSettings(2), OpenCommand(1, "x"))
    assert digest != without.machine.state_digest()
    with_it.close()
