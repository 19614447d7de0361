"""Limits that affect outcomes come from the log, regardless of a server's configuration."""

import math

import pytest
from attrs import evolve, fields
from support.inventory.inventory_kit import Log, outcome

from distinv import InventoryStore
from distinv.api import calls
from distinv.config import Limits, SharedLimits
from distinv.errors import ConfigError, TooManyKeys, UpgradeNeeded
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.commands import PutItem
from distinv.inventory.protocol.outcomes import Accepted, DecodedRejection, TextRejection
from distinv.wire.batch import ClusterSettings, LimitChange, LogCommand, SessionCommand
from distinv.wire.shared_limits import Limit, encode_limits, named_limits

FEW = Limits(keys_max=1, session_window=2, sessions_max=2)
SHORT_SKUS = encode_limits(Limits(sku_chars=4))
MANY = Limits(levels_cached=7)


def keyed(sku: str) -> bytes:
    return calls.put_item(sku, idempotency_key=sku).encode()


def code(log: Log, session: int, number: int) -> str:
    result = outcome(log.send(session, number, keyed(f"item {number}")))
    assert isinstance(result, Accepted | TextRejection)
    return result.code if isinstance(result, TextRejection) else ""


def test_differently_configured_servers_reach_the_same_state() -> None:
    log, other = Log(limits=MANY), StateMachine(limits=FEW)
    log.append(ClusterSettings(2))
    session = log.open()
    assert [code(log, session, number) for number in (1, 2, 3)] == ["", "", ""]
    log.append(ClusterSettings(2, encode_limits(FEW)))
    assert code(log, session, 4) == "too_many_keys"
    log.append(ClusterSettings(2))
    assert code(log, session, 5) == ""
    log.replay(other)
    assert other.state_digest() == log.machine.state_digest()
    assert (other.limits, log.machine.limits) == (Limits(), MANY), (
        "other limits stay local to each server"
    )


@pytest.mark.slow
@pytest.mark.parametrize("change", [LimitChange(SHORT_SKUS), ClusterSettings(4, SHORT_SKUS)])
def test_validated_command_obeys_limits_lowered_earlier_in_its_entry(change: LogCommand) -> None:
    log, follower = Log(), StateMachine()
    log.append(ClusterSettings(4))
    session = log.open()
    log.replay(follower)
    first, second = [SessionCommand(session, at, 0, keyed(f"item {at}")) for at in (1, 2)]
    expected = log.append(first, change, second)
    assert [type(outcome(each)) for each in expected] == [Accepted, DecodedRejection]
    assert follower.was_routine
    assert follower.apply(log.entries[-1], validated=True) == expected
    assert not follower.was_routine
    assert follower.state_digest() == log.machine.state_digest()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "validated", "checks"), [(4, True, 0), (4, False, 1), (3, True, 1)]
)
def test_validation_is_skipped_only_after_a_leader_of_protocol_4(
    monkeypatch: pytest.MonkeyPatch, protocol: int, validated: bool, checks: int
) -> None:
    log, follower, checked = Log(), StateMachine(), []
    log.append(ClusterSettings(protocol))
    log.send(log.open(), 1, keyed("A"))
    monkeypatch.setattr(PutItem, "check", lambda operation, limits: checked.append(operation))
    for entry in log.entries:
        follower.apply(entry, validated=validated)
    assert (len(checked), follower.state_digest()) == (checks, log.machine.state_digest())


def test_lower_limits_apply_from_their_log_position() -> None:
    log = Log()
    log.append(ClusterSettings(2))
    sessions = [log.open(nonce) for nonce in range(1, 5)]
    for session in sessions:
        for number in (1, 2, 3, 4):
            log.send(session, number, keyed(f"{session} {number}"))
    log.append(
        ClusterSettings(2, encode_limits(FEW)), SessionCommand(sessions[3], 5, 1, keyed("one more"))
    )
    machine = log.machine
    assert [machine.last_number(session) for session in sessions] == [None, None, 4, 5]
    assert [machine.result(sessions[2], number) is None for number in (1, 2, 3, 4)] == [
        *(True, True, False, False)
    ]
    assert machine.problems() == []
    again = StateMachine()
    log.replay(again)
    assert again.state_digest() == machine.state_digest()


def test_local_limits_apply_without_cluster_settings() -> None:
    log = Log(limits=FEW)
    session = log.open()
    assert [code(log, session, number) for number in (1, 2)] == ["", "too_many_keys"]


def test_limits_from_a_later_release_stop_the_server() -> None:
    with pytest.raises(UpgradeNeeded):
        Log().append(ClusterSettings(2, (Limit(99, 1),)))


def test_limit_change_from_a_later_release_stops_the_server() -> None:
    with pytest.raises(UpgradeNeeded):
        Log().append(ClusterSettings(4), LimitChange((Limit(99, 1),)))


def test_settings_proposed_before_a_limit_change_do_not_undo_it() -> None:
    log = Log()
    log.append(ClusterSettings(4), LimitChange(named_limits({"keys_kept_us": math.inf})))
    log.append(ClusterSettings(4, encode_limits(Limits(counts_max=7))))
    assert log.machine.limits == Limits(keys_kept_us=math.inf, counts_max=7)
    assert log.machine.has_client_data, "a cluster with a change must not be dissolved"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("limits", "is_kept"),
    [
        (None, True),
        (Limits(), True),
        (evolve(MANY, counts_max=7), True),
        (Limits(keys_kept_us=7 * 86_400_000_000), False),
    ],
)
def test_store_keeps_the_limits_that_are_omitted(tmp_path, limits, is_kept) -> None:
    path, day = tmp_path / "store.db", 86_400_000_000
    with InventoryStore(path, limits=Limits(keys_kept_us=90 * day), clock=lambda: day) as store:
        store.put_item("A", idempotency_key="a")
    with InventoryStore(path, limits=limits, clock=lambda: 11 * day) as store:
        store.put_item("B")
        assert store.put_item("A", idempotency_key="a").replayed is is_kept


def test_standalone_store_uses_the_limits_it_is_opened_with(tmp_path: object) -> None:
    path = f"{tmp_path}/store.db"
    with InventoryStore(path, limits=FEW) as store:
        store.put_item("A", idempotency_key="a")
        with pytest.raises(TooManyKeys):
            store.put_item("B", idempotency_key="b")
    with InventoryStore(path, limits=evolve(FEW, keys_max=2)) as store:
        store.put_item("B", idempotency_key="b")
        assert store.machine.problems() == []


@pytest.mark.slow
@pytest.mark.parametrize("name", [field.name for field in fields(SharedLimits)])
@pytest.mark.parametrize("value", [1e9, 1e9 + 0.5, math.inf, 2**70])
def test_shared_limit_accepts_any_large_number(name: str, value: float) -> None:
    """A huge or fractional limit in the log must not look like a command from a later release."""
    with InventoryStore(":memory:", limits=Limits(**{name: value})) as store:
        store.put_item("MUG")
        store.receive({"MUG": 3}, idempotency_key="first")
        store.reserve({"MUG": 1}, ttl=60)
        assert store.available("MUG") == 2


@pytest.mark.parametrize(
    ("name", "value"),
    [("keys_max", -1), ("keys_max", None), ("keys_max", math.nan), ("sessions_max", 0)],
)
def test_limits_reject_values_that_cannot_be_replicated(name: str, value: object) -> None:
    with pytest.raises(ConfigError, match=f"Limits.{name} must be a number of at least"):
        Limits(**{name: value})


def test_session_limit_of_zero_still_allows_one_session() -> None:
    """Regression test from fuzzing: opening a session must not raise StopIteration."""
    log = Log()
    number = [field.name for field in fields(SharedLimits)].index("sessions_max")
    log.append(ClusterSettings(2, (Limit(number, 0),)))
    assert code(log, log.open(), 1) == ""
