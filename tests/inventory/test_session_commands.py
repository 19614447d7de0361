"""Session commands apply exactly once and in order, and only executed commands get a seq."""

import msgspec
import pytest
from support.inventory.inventory_kit import DAY_US, Log, outcome

from distinv.api import calls, query_builders
from distinv.config import Limits
from distinv.entry import ORIGIN, EntryKind, make_entry
from distinv.errors import StorageError, UpgradeNeeded
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.outcomes import (
    Accepted,
    Cancelled,
    TextRejection,
    Trimmed,
    decode_outcome,
    encode_outcome,
)
from distinv.wire.batch import OpenCommand, SessionCommand, session_id

RECEIVE = calls.receive({"A": 1})


@pytest.fixture
def log() -> Log:
    return Log()


@pytest.fixture
def session(log: Log) -> int:
    opened = log.open()
    log.send(opened, 1, calls.put_item("A"))
    return opened


def on_hand(log: Log) -> int:
    ask = query_builders.level("A")
    return ask.value(log.machine.query(ask.encode())).on_hand


def test_session_id_is_derived_from_its_log_position(log: Log) -> None:
    log.append_payload(b"", EntryKind.NOOP)
    applied = log.append(OpenCommand(7, "a"), OpenCommand(8, "b"), OpenCommand(7, "a"))
    assert [each.session for each in applied] == [
        session_id(2, 0),
        session_id(2, 1),
        session_id(2, 0),
    ]
    assert [each.kind for each in applied] == ["opened"] * 3
    assert [each.nonce for each in applied] == [7, 8, 7]
    assert log.machine.session_of_nonce(8) == session_id(2, 1)
    assert log.machine.session_count == 2
    assert log.machine.seq == 0


def test_duplicate_command_only_returns_the_recorded_result(log: Log, session: int) -> None:
    first = log.send(session, 2, RECEIVE)
    log.now_us += 5
    again = log.send(session, 2, calls.receive({"A": 100}))
    assert again == first
    assert on_hand(log) == 1
    assert log.machine.seq == 2
    assert log.machine.result(session, 2) == first.result
    assert log.machine.last_number(session) == 2


def test_command_that_arrives_out_of_order_is_skipped(log: Log, session: int) -> None:
    assert log.send(session, 3, RECEIVE).kind == "gap"
    assert on_hand(log) == 0
    log.send(session, 2, RECEIVE)
    assert log.send(session, 3, RECEIVE).kind == "result"
    assert (on_hand(log), log.machine.seq) == (2, 3)


def test_one_log_entry_can_contain_commands_from_several_sessions(log: Log) -> None:
    one, two = log.open(1), log.open(2)
    put = calls.put_item("A").encode()
    applied = log.append(
        SessionCommand(one, 1, 0, put),
        SessionCommand(two, 1, 0, RECEIVE.encode()),
        SessionCommand(one, 2, 0, RECEIVE.encode()),
        SessionCommand(two, 3, 0, RECEIVE.encode()),
        SessionCommand(two, 1, 0, RECEIVE.encode()),
    )
    assert [each.kind for each in applied] == ["result", "result", "result", "gap", "result"]
    assert applied[4].result == applied[1].result
    assert on_hand(log) == 2


def test_cancelled_command_is_never_applied_and_gets_no_seq(log: Log, session: int) -> None:
    log.now_us += 9
    assert outcome(log.send(session, 2, b"")) == Cancelled(log.now_us)
    late = log.send(session, 2, RECEIVE)
    assert isinstance(outcome(late), Cancelled)
    assert (on_hand(log), log.machine.seq) == (0, 1)


def test_cancelling_an_applied_command_returns_its_result(log: Log, session: int) -> None:
    first = log.send(session, 2, RECEIVE)
    assert log.send(session, 2, b"").result == first.result


@pytest.mark.parametrize("data", [b"\xc1", b"\x92\x91", b"\xd9", bytes(3_000_000)])
def test_malformed_command_is_rejected_with_a_seq(log: Log, session: int, data: bytes) -> None:
    result = outcome(log.send(session, 2, data))
    assert isinstance(result, TextRejection)
    assert result.code in ("invalid_request", "too_many_lines")
    assert (result.seq, result.time_us, log.machine.seq) == (2, log.now_us, 2)
    assert log.send(session, 3, RECEIVE).kind == "result"


OF_LATER_RELEASES = {
    "new operation": [[[99, "A"]], ""],
    "new operation field": [[[2, "A", None, ["", "", "", None], "new"]], ""],
    "new command field": [[[2, "A"]], "", "new"],
    "new command format": [],
}


@pytest.mark.parametrize("what", OF_LATER_RELEASES)
def test_committed_command_from_a_later_release_stops_the_server(
    log: Log, session: int, what: str
) -> None:
    """Other servers apply the command, so skipping it would make this store diverge."""
    before = log.machine.position
    command = msgspec.msgpack.encode(OF_LATER_RELEASES[what])
    with pytest.raises(UpgradeNeeded) as caught:
        log.send(session, 2, command)
    assert str(caught.value) == (
        f"entry {before.index + 1} contains a command from a later release; upgrade this server"
    )
    assert log.machine.position == before
    with pytest.raises(StorageError):
        log.send(session, 2, RECEIVE)


def test_committed_batch_from_a_later_release_stops_the_server(log: Log) -> None:
    with pytest.raises(UpgradeNeeded, match="entry 1 contains a command from a later release"):
        log.append_payload(msgspec.msgpack.encode([[250, 1]]), EntryKind.COMMANDS)


def test_seq_counts_only_accepted_and_rejected_commands(log: Log, session: int) -> None:
    log.append_payload(b"", EntryKind.NOOP)
    log.append_payload(b"anything", EntryKind.VOTERS)
    log.append_payload(b"\xc1 not a batch", EntryKind.COMMANDS)
    log.send(session, 2, b"")
    log.send(session, 2, RECEIVE)
    log.send(session, 9, RECEIVE)
    log.send(12345, 1, RECEIVE)
    log.close(log.open(5))
    assert log.machine.seq == 1
    rejected = outcome(log.send(session, 3, calls.ship({"A": 1})))
    accepted = outcome(log.send(session, 4, calls.receive({"A": 1}, idempotency_key="k")))
    assert isinstance(rejected, TextRejection)
    assert isinstance(accepted, Accepted)
    assert (rejected.seq, accepted.seq) == (2, 3)
    log.send(session, 5, calls.receive({"A": 1}, idempotency_key="k"))
    assert log.machine.seq == 3
    assert log.machine.position == log.entries[-1].position


def test_unknown_or_closed_session_is_reported_as_expired(log: Log, session: int) -> None:
    assert log.send(999, 1, RECEIVE).kind == "expired"
    first = log.send(session, 2, RECEIVE)
    closed = log.close(session)
    assert (closed.kind, closed.session) == ("closed", session)
    assert log.close(999).kind == "closed"
    assert log.send(session, 3, RECEIVE).kind == "expired"
    assert log.send(session, 2, RECEIVE).result == first.result
    assert log.machine.last_number(session) == 2
    assert log.machine.last_number(999) is None
    assert log.machine.result(999, 1) is None
    assert log.open(1) != session


def test_sessions_expire_on_entries_without_commands(log: Log) -> None:
    session = log.open()
    log.now_us += DAY_US
    log.append_payload(b"", EntryKind.NOOP)
    assert log.machine.last_number(session) is None
    assert log.send(session, 1, RECEIVE).kind == "expired"
    assert log.machine.problems() == []


def test_duplicate_without_a_stored_result_is_reported_as_dropped(log: Log, session: int) -> None:
    log.send(session, 2, RECEIVE)
    log.send(session, 3, RECEIVE, lowest=3)
    applied = log.send(session, 2, RECEIVE, lowest=3)
    assert (applied.kind, applied.result) == ("dropped", b"")
    assert on_hand(log) == 2


# --- oversized results ------------------------------------------------------------------------


def test_result_too_large_to_store_is_rebuilt_from_the_ledger() -> None:
    log = Log(limits=Limits(session_results_bytes=150))
    session = log.open()
    log.send(session, 1, calls.execute([calls.put_item(sku) for sku in "ABCDEF"]), lowest=1)
    first = log.send(session, 2, calls.receive(dict.fromkeys("ABCDEF", 1)), lowest=2)
    second = log.send(session, 3, calls.receive(dict.fromkeys("ABCDEF", 1)), lowest=2)
    stored = log.machine._sessions.result(session, 3)
    assert stored is not None
    assert isinstance(decode_outcome(stored), Trimmed)
    assert log.machine.result(session, 2) == first.result
    assert log.machine.result(session, 3) == second.result
    assert log.send(session, 3, RECEIVE).result == second.result


def test_trimmed_rejection_keeps_seq_and_code() -> None:
    log = Log(limits=Limits(session_results_bytes=500))
    session = log.open()
    log.send(session, 1, calls.put_item("A" * 100), lowest=2)
    call = calls.ship({"A" * 100: 1})
    whole = log.send(session, 2, call, lowest=2)
    assert log.machine.result(session, 2) == whole.result
    log.send(session, 3, call, lowest=2)
    kept = log.machine.result(session, 3)
    assert kept == encode_outcome(Trimmed(3, log.now_us, "insufficient_stock"))
    with pytest.raises(Exception, match="Not enough stock") as caught:
        call.value(kept)
    assert getattr(caught.value, "seq", None) == 3


def test_result_too_large_to_send_is_trimmed_immediately() -> None:
    log = Log(limits=Limits(session_results_bytes=100))
    session = log.open()
    result = outcome(
        log.send(session, 1, calls.execute([calls.put_item(f"{n:09}") for n in range(50)]))
    )
    assert result == Trimmed(1, log.now_us, "")
    assert isinstance(decode_outcome(log.machine.result(session, 1) or b""), Trimmed)


# --- the log ----------------------------------------------------------------------------------


def test_entries_must_be_applied_in_order(log: Log) -> None:
    machine = StateMachine()
    first = make_entry(ORIGIN, log.machine.position.ballot, 1, EntryKind.NOOP, b"")
    second = make_entry(first.position, first.ballot, 1, EntryKind.NOOP, b"")
    with pytest.raises(StorageError):
        machine.apply(second)
    machine.apply(first)
    with pytest.raises(StorageError):
        machine.apply(first)
    machine.apply(second)
    assert machine.position == second.position


def test_sessions_and_keys_do_not_expire_when_the_log_clock_starts(log: Log) -> None:
    log.now_us, real_us = 0, log.now_us
    session = log.open()
    keyed = calls.receive({"A": 1}, idempotency_key="k")
    log.send(session, 1, calls.put_item("A"))
    first = outcome(log.send(session, 2, keyed))
    log.machine.flush()
    log.send(session, 3, calls.receive({"A": 1}, idempotency_key="l"))
    log.now_us = real_us
    again = outcome(log.send(session, 4, keyed))
    assert isinstance(first, Accepted)
    assert isinstance(again, Accepted)
    assert again.replayed
    assert again.seq == first.seq
    assert log.machine.problems() == []
    log.now_us += DAY_US
    log.append_payload(b"", EntryKind.NOOP)
    assert log.machine.last_number(session) is None
    log.now_us += 6 * DAY_US
    other = log.open(2)
    assert not outcome(log.send(other, 1, keyed)).replayed  # type: ignore[union-attr]
    assert log.machine.problems() == []


def test_entry_is_not_routine_if_its_size_does_not_bound_its_work() -> None:
    log = Log()
    session, routine = log.open(), []
    log.send(session, 1, calls.put_item("A"))
    log.send(session, 2, calls.receive({"A": 9}))
    log.send(session, 3, calls.reserve({"A": 1}, ttl=3))
    sale = calls.ship({"A": 1})
    for number, call in enumerate([sale, calls.reverse(4), sale, sale], 4):
        log.now_us += 1_000_000  # The reservation expires before the third call.
        log.send(session, number, call)
        routine.append(log.machine.was_routine)
    assert routine == [True, False, False, True]
